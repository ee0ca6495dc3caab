import java.io.FileReader;
import java.util.ArrayList;
import java.util.Base64;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * With each codec, sends text to an encrypted topic with the wrong serializer: alone, and in one
 * request with a record for another topic. Then it sends an encrypted value. Prints each outcome.
 *
 * <p>Arguments: client.properties, the encrypted topic, the other topic, the text, and the
 * encrypted value in base64.
 */
public final class ProduceValues {
    public static void main(String[] arguments) throws Exception {
        Properties settings = new Properties();
        settings.load(new FileReader(arguments[0]));
        settings.put("linger.ms", "60000"); // flush() sends
        settings.put("delivery.timeout.ms", "600000");
        String topic = arguments[1];
        var text = new ProducerRecord<String, Object>(topic, arguments[3]);
        var other = new ProducerRecord<String, Object>(arguments[2], "other");
        byte[] value = Base64.getDecoder().decode(arguments[4]);
        var encrypted = new ProducerRecord<String, Object>(topic, value);
        for (String codec : List.of("none", "gzip", "snappy", "lz4", "zstd")) {
            settings.put("compression.type", codec);
            try (var producer = new KafkaProducer<>(settings, new StringSerializer(), Values::of)) {
                send(producer, codec + " alone", List.of(text));
                send(producer, codec + " together", List.of(text, other));
                send(producer, codec + " encrypted", List.of(encrypted));
            }
        }
    }

    private static final class Values {
        static byte[] of(String topic, Object value) {
            return value instanceof String text
                    ? new StringSerializer().serialize(topic, text)
                    : new ByteArraySerializer().serialize(topic, (byte[]) value);
        }
    }

    private static void send(
            KafkaProducer<String, Object> producer,
            String label,
            List<ProducerRecord<String, Object>> records)
            throws InterruptedException {
        List<Future<?>> results = new ArrayList<>();
        records.forEach(record -> results.add(producer.send(record)));
        producer.flush();
        for (Future<?> result : results) {
            try {
                result.get();
                System.out.println(label + ": stored");
            } catch (ExecutionException failed) {
                System.out.println(label + ": " + failed.getCause());
            }
        }
    }
}

import java.io.FileReader;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.stream.Collectors;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerInterceptor;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.Deserializer;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import strongbox.messages.DecryptingDeserializer;
import strongbox.messages.EncryptingSerde;

/** Applications with Kafka 4's own clients: PROPERTIES KIND TOPIC [MESSAGE] */
public class PlainClients {
    private static final Duration SECOND = Duration.ofSeconds(1);

    public static class OwnInterceptor implements ProducerInterceptor<String, String> {
        public void configure(Map<String, ?> properties) {}

        public ProducerRecord<String, String> onSend(ProducerRecord<String, String> record) {
            return record;
        }

        public void close() {}
    }

    public static void main(String[] arguments) throws Exception {
        Properties properties = new Properties();
        properties.load(new FileReader(arguments[0]));
        String topic = arguments[2];
        switch (arguments[1]) {
            case "class" -> consume(properties, null, topic);
            case "object" -> consume(properties, configured(properties), topic);
            case "serde" -> {
                var serde = new EncryptingSerde<>(Serdes.String(), properties);
                consume(properties, serde.deserializer(), topic);
            }
            case "share" -> share(properties, null, topic);
            case "share-object" -> {
                Deserializer<String> values = configured(properties);
                // Kafka refuses both for a share consumer.
                properties.remove("enable.auto.commit");
                properties.remove("auto.offset.reset");
                share(properties, values, topic);
            }
            case "produce" -> produce(properties, topic, arguments[3]);
            default -> throw new IllegalArgumentException(arguments[1]);
        }
    }

    private static Deserializer<String> configured(Properties properties) {
        Deserializer<String> values = new DecryptingDeserializer<>();
        values.configure(
                properties.stringPropertyNames().stream()
                        .collect(Collectors.toMap(name -> name, properties::get)),
                false);
        return values;
    }

    /** The loop of KafkaConsumer's documentation, which closes the consumer at shutdown. */
    private static void consume(Properties properties, Deserializer<String> values, String topic) {
        try (var consumer = new KafkaConsumer<>(properties, new StringDeserializer(), values)) {
            Thread main = Thread.currentThread();
            Runtime.getRuntime().addShutdownHook(new Thread(() -> stop(consumer, main)));
            consumer.subscribe(List.of(topic));
            while (true) {
                consumer.poll(SECOND).forEach(record -> System.out.println(record.value()));
                consumer.commitSync();
            }
        }
    }

    private static void stop(KafkaConsumer<?, ?> consumer, Thread main) {
        consumer.wakeup();
        try {
            main.join();
        } catch (InterruptedException e) {
            throw new IllegalStateException(e);
        }
    }

    private static void share(Properties properties, Deserializer<String> values, String topic) {
        try (var consumer = new KafkaShareConsumer<>(properties, new StringDeserializer(), values)) {
            consumer.subscribe(List.of(topic));
            while (true) {
                consumer.poll(SECOND).forEach(record -> System.out.println(record.value()));
            }
        }
    }

    private static void produce(Properties properties, String topic, String message)
            throws Exception {
        var text = new StringSerializer();
        try (var producer = new KafkaProducer<>(properties, text, text)) {
            producer.send(new ProducerRecord<>(topic, message)).get();
        }
    }
}

import java.util.Properties;
import java.util.concurrent.Semaphore;
import java.util.concurrent.ThreadLocalRandom;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Sends records of 1 KiB to random partitions, with a limited number unacknowledged, and prints the
 * records per second. Arguments: TOPIC SECONDS PROPERTY=VALUE...
 */
public final class SpreadRecords {
    private static final int UNACKNOWLEDGED = 2000;
    private static final double WARM_UP_S = 2;

    public static void main(String[] arguments) throws Exception {
        Properties settings = new Properties();
        for (int index = 2; index < arguments.length; index++) {
            String[] pair = arguments[index].split("=", 2);
            settings.put(pair[0], pair[1]);
        }
        var bytes = new ByteArraySerializer();
        try (var producer = new KafkaProducer<>(settings, bytes, bytes)) {
            send(producer, arguments[0], WARM_UP_S);
            System.out.println(send(producer, arguments[0], Double.parseDouble(arguments[1])));
        }
    }

    private static double send(KafkaProducer<byte[], byte[]> producer, String topic, double seconds)
            throws InterruptedException {
        int partitions = producer.partitionsFor(topic).size();
        Semaphore room = new Semaphore(UNACKNOWLEDGED);
        byte[] value = new byte[1024];
        long start = System.nanoTime();
        long count = 0;
        for (; System.nanoTime() - start < seconds * 1e9; count++) {
            room.acquire();
            int partition = ThreadLocalRandom.current().nextInt(partitions);
            producer.send(new ProducerRecord<>(topic, partition, null, value), (stored, error) -> {
                if (error != null) {
                    error.printStackTrace();
                    Runtime.getRuntime().halt(1);
                }
                room.release();
            });
        }
        producer.flush();
        return count * 1e9 / (System.nanoTime() - start);
    }
}

import java.util.Properties;
import java.util.Scanner;
import java.util.concurrent.Semaphore;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.stream.Collectors;
import java.util.stream.DoubleStream;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Sends records of 1 KiB to random partitions. Each line of input is a run: TOPIC SECONDS RATE
 * PROPERTY=VALUE... One JVM serves all runs, as a new one spends more time compiling than sending.
 *
 * <p>With a rate, it prints each record's milliseconds from its scheduled time to its
 * acknowledgement. With 0, it keeps a limited number unacknowledged, and prints the records per second.
 */
public final class SpreadRecords {
    private static final int UNACKNOWLEDGED = 2000;
    private static final byte[] VALUE = new byte[1024];

    private final KafkaProducer<byte[], byte[]> producer;
    private final String topic;
    private final int partitions;

    private SpreadRecords(KafkaProducer<byte[], byte[]> producer, String topic) {
        this.producer = producer;
        this.topic = topic;
        partitions = producer.partitionsFor(topic).size();
    }

    public static void main(String[] arguments) throws InterruptedException {
        Scanner input = new Scanner(System.in);
        while (input.hasNextLine()) {
            var figures = DoubleStream.of(run(input.nextLine().split(" "))).mapToObj(Double::toString);
            System.out.println("result " + figures.collect(Collectors.joining(" ")));
        }
    }

    private static double[] run(String[] words) throws InterruptedException {
        int seconds = Integer.parseInt(words[1]);
        int rate = Integer.parseInt(words[2]);
        Properties settings = new Properties();
        for (int index = 3; index < words.length; index++) {
            String[] pair = words[index].split("=", 2);
            settings.put(pair[0], pair[1]);
        }
        var bytes = new ByteArraySerializer();
        try (var producer = new KafkaProducer<>(settings, bytes, bytes)) {
            SpreadRecords sender = new SpreadRecords(producer, words[0]);
            sender.timeRecords(1, 1); // connects
            return rate > 0 ? sender.timeRecords(rate, seconds) : new double[] {sender.measureRate(seconds)};
        }
    }

    private double[] timeRecords(int rate, int seconds) throws InterruptedException {
        double[] latencies = new double[rate * seconds];
        long start = System.nanoTime();
        for (int index = 0; index < latencies.length; index++) {
            int number = index;
            long scheduled = start + TimeUnit.SECONDS.toNanos(number) / rate;
            TimeUnit.NANOSECONDS.sleep(scheduled - System.nanoTime());
            send(() -> latencies[number] = (System.nanoTime() - scheduled) / 1e6);
        }
        producer.flush();
        return latencies;
    }

    private double measureRate(int seconds) throws InterruptedException {
        Semaphore room = new Semaphore(UNACKNOWLEDGED);
        long start = System.nanoTime();
        long count = 0;
        for (; System.nanoTime() - start < seconds * 1e9; count++) {
            room.acquire();
            send(room::release);
        }
        producer.flush();
        return count * 1e9 / (System.nanoTime() - start);
    }

    private void send(Runnable onAcknowledgement) {
        int partition = ThreadLocalRandom.current().nextInt(partitions);
        producer.send(new ProducerRecord<>(topic, partition, null, VALUE), (stored, error) -> {
            if (error != null) {
                error.printStackTrace();
                Runtime.getRuntime().halt(1);
            }
            onAcknowledgement.run();
        });
    }
}

import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Properties;
import java.util.Random;
import java.util.Scanner;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.LongAdder;
import java.util.stream.Collectors;
import org.apache.kafka.clients.consumer.CloseOptions;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.Callback;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Java's clients for bench/durability_load.py, which describes the load. Each line of input is a
 * command, with tabs between its words, and gets a line that starts with "result" or "error". One
 * JVM serves all turns, as a new one spends more time compiling than sending.
 *
 * <pre>
 * consume TOPIC PROPERTY=VALUE...
 * produce TOPIC PRODUCERS RATE MESSAGES PROPERTY=VALUE...   with a RATE of 0, at full speed
 * count                 prints the messages acknowledged, consumed and failed, and the last error
 * finish SECONDS        waits for the messages at a rate, and prints their latencies
 * stop                  discards what is unacknowledged, and closes all clients
 * </pre>
 */
public final class SpreadRecords {
    private static final int BROKERS = 3;

    private final byte[] value = new byte[1024];
    private final List<KafkaProducer<byte[], byte[]>> producers = new ArrayList<>();
    private final List<Thread> threads = new ArrayList<>();
    private final LongAdder acknowledged = new LongAdder();
    private final LongAdder consumed = new LongAdder();
    private final LongAdder failed = new LongAdder();
    private volatile String lastError = "";
    private volatile boolean isStopped;
    private double[] latencies;
    private String topic;
    private int partitions;

    public static void main(String[] arguments) {
        Scanner input = new Scanner(System.in);
        SpreadRecords turn = new SpreadRecords();
        while (input.hasNextLine()) {
            String[] words = input.nextLine().split("\t");
            try {
                System.out.println("result " + turn.run(words));
            } catch (Exception error) {
                System.out.println("error " + describe(error));
            }
            if (words[0].equals("stop")) {
                turn = new SpreadRecords();
                System.gc();
            }
        }
        Runtime.getRuntime().halt(0);
    }

    private String run(String[] words) throws Exception {
        switch (words[0]) {
            case "consume" -> consume(words[1], parse(words, 2));
            case "produce" -> {
                connect(words[1], Integer.parseInt(words[2]), parse(words, 5));
                produce(Integer.parseInt(words[3]), Integer.parseInt(words[4]));
            }
            case "count" -> {
                return acknowledged + " " + consumed + " " + failed + " " + lastError;
            }
            case "finish" -> {
                return finish(Integer.parseInt(words[1]));
            }
            case "stop" -> stop();
            default -> throw new IllegalArgumentException(words[0]);
        }
        return "";
    }

    private static Properties parse(String[] words, int first) {
        Properties settings = new Properties();
        for (int index = first; index < words.length; index++) {
            String[] pair = words[index].split("=", 2);
            settings.put(pair[0], pair[1]);
        }
        return settings;
    }

    private void consume(String name, Properties settings) {
        var bytes = new ByteArrayDeserializer();
        var consumer = new KafkaConsumer<>(settings, bytes, bytes);
        var all = consumer.partitionsFor(name).stream().map(it -> new TopicPartition(name, it.partition())).toList();
        consumer.assign(all);
        consumer.endOffsets(all).forEach(consumer::seek);
        start(() -> {
            try {
                while (!isStopped) {
                    consumed.add(consumer.poll(Duration.ofMillis(100)).count());
                }
            } finally {
                consumer.close(CloseOptions.timeout(Duration.ofMillis(200)));
            }
        });
    }

    private void connect(String name, int count, Properties settings) throws Exception {
        topic = name;
        new Random(1).nextBytes(value);
        var bytes = new ByteArraySerializer();
        for (int number = 0; number < count; number++) {
            var producer = new KafkaProducer<>(settings, bytes, bytes);
            producers.add(producer);
            partitions = producer.partitionsFor(topic).size();
            for (int partition = 0; partition < Math.min(BROKERS, partitions); partition++) {
                producer.send(new ProducerRecord<>(topic, partition, null, value));
            }
        }
        producers.forEach(KafkaProducer::flush);
    }

    private void produce(int rate, int messages) {
        latencies = new double[messages];
        Arrays.fill(latencies, Double.POSITIVE_INFINITY);
        if (rate > 0) {
            start(() -> sendOnSchedule(rate));
            return;
        }
        Callback callback = (stored, error) -> count(error);
        for (var producer : producers) {
            start(() -> {
                while (!isStopped) {
                    send(producer, callback);
                }
            });
        }
    }

    private void sendOnSchedule(int rate) throws InterruptedException {
        long start = System.nanoTime();
        for (int index = 0; index < latencies.length && !isStopped; index++) {
            int number = index;
            long scheduled = start + TimeUnit.SECONDS.toNanos(number) / rate;
            TimeUnit.NANOSECONDS.sleep(scheduled - System.nanoTime());
            send(producers.get(number % producers.size()), (stored, error) -> {
                if (error == null) {
                    latencies[number] = (System.nanoTime() - scheduled) / 1e6;
                }
                count(error);
            });
        }
    }

    private void send(KafkaProducer<byte[], byte[]> producer, Callback callback) {
        int partition = ThreadLocalRandom.current().nextInt(partitions);
        producer.send(new ProducerRecord<>(topic, partition, null, value), callback);
    }

    private void count(Exception error) {
        if (error == null) {
            acknowledged.increment();
        } else if (!isStopped) {
            lastError = describe(error);
            failed.increment();
        }
    }

    private String finish(int seconds) throws InterruptedException {
        long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(seconds);
        while (acknowledged.sum() + failed.sum() < latencies.length && System.nanoTime() < deadline) {
            Thread.sleep(10);
        }
        return Arrays.stream(latencies).mapToObj(Double::toString).collect(Collectors.joining(" "));
    }

    private void stop() throws InterruptedException {
        isStopped = true;
        producers.forEach(producer -> producer.close(Duration.ZERO));
        for (Thread thread : threads) {
            thread.join();
        }
    }

    private interface Work {
        void run() throws Exception;
    }

    private void start(Work work) {
        Thread thread = new Thread(() -> {
            try {
                work.run();
            } catch (Exception error) {
                count(error);
            }
        });
        threads.add(thread);
        thread.start();
    }

    private static String describe(Exception error) {
        return error.toString().replace('\n', ' ');
    }
}

import java.io.Reader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorCompletionService;
import java.util.concurrent.Executors;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.TopicExistsException;
import org.apache.kafka.common.errors.UnknownTopicOrPartitionException;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;

/** Runs typical clients; any error is fatal. Usage: java Clients.java PROPERTIES PREFIX SECONDS */
public class Clients {
    private static Properties to;
    private static String orders;
    private static String bills;
    private static long ends;

    /** Pauses briefly, and returns whether the clients should keep running. */
    private static boolean shouldContinue() throws InterruptedException {
        Thread.sleep(100);
        return System.nanoTime() < ends;
    }

    private static Properties with(Object... more) {
        Properties found = new Properties();
        found.putAll(to);
        for (int at = 0; at < more.length; at += 2) {
            found.put(more[at], String.valueOf(more[at + 1]));
        }
        return found;
    }

    private static KafkaProducer<String, String> producer(Object... more) {
        return new KafkaProducer<>(with(more), new StringSerializer(), new StringSerializer());
    }

    private static KafkaConsumer<String, String> consumer(String group) {
        Properties of = with("group.id", group, "auto.offset.reset", "earliest");
        return new KafkaConsumer<>(of, new StringDeserializer(), new StringDeserializer());
    }

    private static void create() throws Exception {
        try (Admin admin = Admin.create(to)) {
            for (String topic : List.of(orders, bills)) {
                try {
                    admin.createTopics(List.of(new NewTopic(topic, 1, (short) 1))).all().get();
                } catch (ExecutionException error) {
                    if (!(error.getCause() instanceof TopicExistsException)) {
                        throw error;
                    }
                }
            }
            while (!hasTopic(admin, orders)) {
                Thread.sleep(100);
            }
        }
    }

    /** The broker learns of a new topic only after the controller has confirmed it. */
    private static boolean hasTopic(Admin admin, String topic) throws Exception {
        try {
            admin.describeTopics(List.of(topic)).allTopicNames().get();
            return true;
        } catch (ExecutionException error) {
            if (error.getCause() instanceof UnknownTopicOrPartitionException) {
                return false;
            }
            throw error;
        }
    }

    private static void describeRepeatedly() throws Exception {
        try (Admin admin = Admin.create(to)) {
            do {
                admin.describeTopics(List.of(orders)).allTopicNames().get();
                ConfigResource topic = new ConfigResource(ConfigResource.Type.TOPIC, orders);
                admin.describeConfigs(List.of(topic)).all().get();
            } while (shouldContinue());
        }
    }

    private static void send() throws Exception {
        try (var producer = producer()) {
            do {
                for (int at = 0; at < 10; at++) {
                    producer.send(new ProducerRecord<>(orders, "k" + at % 2, "v" + at)).get();
                }
            } while (shouldContinue());
        }
    }

    private static void bill(String prefix) throws Exception {
        try (var consumer = consumer(prefix + "billing");
                var producer = producer("transactional.id", prefix + "billing")) {
            consumer.subscribe(List.of(orders));
            producer.initTransactions();
            while (consumer.poll(Duration.ofMillis(200)).isEmpty()) {}
            do {
                producer.beginTransaction();
                producer.send(new ProducerRecord<>(bills, "k", "v"));
                Map<TopicPartition, OffsetAndMetadata> done = new HashMap<>();
                consumer.assignment().forEach(
                        one -> done.put(one, new OffsetAndMetadata(consumer.position(one))));
                producer.sendOffsetsToTransaction(done, consumer.groupMetadata());
                producer.commitTransaction();
                consumer.poll(Duration.ofMillis(200));
            } while (shouldContinue());
            consumer.commitSync();
        }
    }

    private static void count(String prefix, Path state) throws Exception {
        var builder = new StreamsBuilder();
        builder.<String, String>stream(orders).groupBy((key, value) -> value).count().toStream()
                .foreach((key, value) -> counted = true);
        Properties of = with("application.id", prefix + "totals", "state.dir", state,
                "commit.interval.ms", 100, "repartition.purge.interval.ms", 100,
                "default.key.serde", Serdes.StringSerde.class.getName(),
                "default.value.serde", Serdes.StringSerde.class.getName(), "auto.offset.reset", "earliest");
        try (var streams = new KafkaStreams(builder.build(), of)) {
            streams.start();
            // Streams does not leave its group, so a second run waits up to 45 s to join it.
            for (int left = 9000; !counted || streams.state() != KafkaStreams.State.RUNNING; left--) {
                if (left == 0 || streams.state() == KafkaStreams.State.ERROR) {
                    throw new IllegalStateException("Streams is " + streams.state());
                }
                Thread.sleep(100);
            }
            Thread.sleep(2000); // lets Streams purge its repartition topic
            while (shouldContinue()) {
                if (streams.state() != KafkaStreams.State.RUNNING) {
                    throw new IllegalStateException("Streams is " + streams.state());
                }
            }
        }
    }

    private static volatile boolean counted;

    public static void main(String[] words) throws Exception {
        to = new Properties();
        try (Reader from = Files.newBufferedReader(Path.of(words[0]))) {
            to.load(from);
        }
        orders = words[1] + "orders";
        bills = words[1] + "bills";
        ends = System.nanoTime() + Duration.ofSeconds(Long.parseLong(words[2])).toNanos();
        create();
        Path state = Files.createTempDirectory("streams");
        List<Callable<Void>> clients = List.of(() -> { describeRepeatedly(); return null; },
                () -> { send(); return null; }, () -> { bill(words[1]); return null; },
                () -> { count(words[1], state); return null; });
        var all = new ExecutorCompletionService<Void>(Executors.newCachedThreadPool());
        clients.forEach(all::submit);
        for (var each : clients) {
            all.take().get();
        }
        System.exit(0);
    }
}

package strongbox.messages;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.common.utils.Bytes;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.TestInputTopic;
import org.apache.kafka.streams.TestOutputTopic;
import org.apache.kafka.streams.TopologyTestDriver;
import org.apache.kafka.streams.errors.LogAndContinueExceptionHandler;
import org.apache.kafka.streams.kstream.GlobalKTable;
import org.apache.kafka.streams.kstream.JoinWindows;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.kstream.KTable;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.state.KeyValueStore;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import strongbox.messages.custody.KeyProviderException.Kind;

/** Kafka Streams with {@code default.value.serde}, set up by properties alone. */
class StreamsTest {
    @TempDir Path folder;
    private final TestService service = new TestService();
    private final Properties properties = new Properties();
    private final StreamsBuilder builder = new StreamsBuilder();
    private TopologyTestDriver driver;

    @BeforeEach
    void settings() {
        TestService.Factory.service = service;
        Map<String, Object> settings = TestSettings.in(folder);
        properties.putAll(settings);
        String writers = settings.get("strongbox.writers.orders").toString();
        for (String topic : new String[] {"shop-*", "customers", "joined"}) {
            properties.put("strongbox.keys." + topic, "vault:transit/orders");
            properties.put("strongbox.writers." + topic, writers);
        }
        properties.put("strongbox.serializer", StringSerializer.class.getName());
        properties.put("strongbox.deserializer", StringDeserializer.class.getName());
        properties.put(StreamsConfig.APPLICATION_ID_CONFIG, "shop");
        properties.put(StreamsConfig.BOOTSTRAP_SERVERS_CONFIG, "127.0.0.1:1");
        properties.put(StreamsConfig.STATE_DIR_CONFIG, folder.resolve("state").toString());
        properties.put(StreamsConfig.DEFAULT_KEY_SERDE_CLASS_CONFIG, Serdes.StringSerde.class);
        properties.put(StreamsConfig.DEFAULT_VALUE_SERDE_CLASS_CONFIG, EncryptingSerde.class);
        properties.put(
                "default.deserialization.exception.handler", // has another constant in 4.0
                LogAndContinueExceptionHandler.class);
    }

    @AfterEach
    void close() {
        if (driver != null) {
            driver.close();
        }
    }

    private TestInputTopic<String, String> input(String topic) {
        return driver.createInputTopic(topic, new StringSerializer(), serde().serializer());
    }

    private Map<String, String> joined() {
        TestOutputTopic<String, String> topic =
                driver.createOutputTopic(
                        "joined", new StringDeserializer(), serde().deserializer());
        return topic.readKeyValuesToMap();
    }

    private EncryptingSerde<String> serde() {
        return new EncryptingSerde<>(Serdes.String(), properties);
    }

    private void run() {
        driver = new TopologyTestDriver(builder.build(properties), properties);
    }

    private void addJoinSecret() throws IOException {
        Path secret = folder.resolve("joins");
        NewSigningKeyTest.owned(secret, "0123456789012345678901234567890123456789");
        properties.put("strongbox.join.secret.file", secret.toString());
    }

    @Test
    void joinsByForeignKey() throws IOException {
        addJoinSecret();
        KTable<String, String> orders = builder.table("orders");
        KTable<String, String> customers = builder.table("customers");
        orders.join(customers, order -> order.split(":")[0], (order, name) -> order + " " + name)
                .toStream()
                .to("joined");
        run();
        input("customers").pipeInput("c1", "Ann");
        input("orders").pipeInput("o1", "c1:12");
        input("orders").pipeInput("o2", "c2:13");
        assertEquals(Map.of("o1", "c1:12 Ann"), joined());
        input("customers").pipeInput("c2", "Bob");
        input("orders").pipeInput("o1", "c1:14");
        assertEquals(Map.of("o1", "c1:14 Ann", "o2", "c2:13 Bob"), joined());
    }

    @Test
    void aForeignKeyJoinWithoutItsSecretStopsAndSaysWhy() {
        KTable<String, String> orders = builder.table("orders");
        orders.join(builder.<String, String>table("customers"), order -> order, String::concat)
                .toStream()
                .to("joined");
        run();
        TestInputTopic<String, String> input = input("orders");
        Throwable error = assertThrows(Throwable.class, () -> input.pipeInput("o1", "c1"));
        while (error.getCause() != null) {
            error = error.getCause();
        }
        assertTrue(error.getMessage().startsWith("strongbox.join.secret.file is missing"));
    }

    @Test
    void joinsStreamsAfterRepartitioning() {
        KStream<String, String> orders =
                builder.<String, String>stream("orders")
                        .selectKey((key, order) -> order.split(":")[0]);
        KStream<String, String> customers = builder.stream("customers");
        orders.outerJoin(
                        customers,
                        (order, name) -> order + " " + name,
                        JoinWindows.ofTimeDifferenceWithNoGrace(Duration.ofMinutes(1)))
                .to("joined");
        run();
        input("orders").pipeInput("o1", "c1:12");
        input("customers").pipeInput("c1", "Ann");
        assertEquals(Map.of("c1", "c1:12 Ann"), joined());
    }

    @Test
    void aggregatesAndKeepsStateEncrypted() {
        builder.<String, String>stream("orders")
                .groupByKey()
                .reduce(String::concat, Materialized.as("all"))
                .toStream()
                .to("joined");
        run();
        input("orders").pipeInput("c1", "canary1");
        input("orders").pipeInput("c1", "canary2");
        assertEquals(Map.of("c1", "canary1canary2"), joined());
        assertTrue(driver.producedTopicNames().contains("shop-all-changelog"));
        TestOutputTopic<String, Bytes> changes =
                driver.createOutputTopic(
                        "shop-all-changelog",
                        new StringDeserializer(),
                        Serdes.Bytes().deserializer());
        for (Bytes change : changes.readValuesToList()) {
            assertFalse(new String(change.get()).contains("canary"));
        }
        KeyValueStore<String, String> store = driver.getKeyValueStore("all");
        assertEquals("canary1canary2", store.get("c1"));
    }

    /**
     * Global tables, and all tables of an optimised topology, are restored from their source topic.
     * So their stored values must be encrypted for that topic: no other has settings here.
     */
    @Test
    void tablesBackedBySourceTopicsNeedNoKeyForInternalTopics() {
        properties.remove("strongbox.keys.shop-*");
        properties.remove("strongbox.writers.shop-*");
        GlobalKTable<String, String> customers = builder.globalTable("customers");
        builder.<String, String>stream("orders")
                .join(customers, (key, order) -> order, (order, name) -> order + " " + name)
                .to("joined");
        run();
        input("customers").pipeInput("c1", "Ann");
        input("orders").pipeInput("o1", "c1");
        assertEquals(Map.of("o1", "c1 Ann"), joined());
        driver.close();

        properties.put(StreamsConfig.TOPOLOGY_OPTIMIZATION_CONFIG, StreamsConfig.OPTIMIZE);
        StreamsBuilder optimised = new StreamsBuilder();
        optimised.table("orders", Materialized.as("kept"));
        driver = new TopologyTestDriver(optimised.build(properties), properties);
        input("orders").pipeInput("o1", "c1");
        assertEquals("c1", driver.getKeyValueStore("kept").get("o1"));
    }

    /** This runs with an error handler that skips bad records. */
    @Test
    void skipsNoRecordDuringAKeyServiceOutage() {
        builder.stream("orders").to("joined");
        run();
        byte[] value = Encryptor.of(properties).encrypt("kept".getBytes(), "orders");
        AtomicInteger requests = new AtomicInteger();
        service.failure = () -> requests.getAndIncrement() == 0 ? Kind.UNAVAILABLE : null;
        driver.createInputTopic("orders", new StringSerializer(), Serdes.ByteArray().serializer())
                .pipeInput("o1", value);
        assertEquals(Map.of("o1", "kept"), joined());
        assertTrue(requests.get() > 1);
    }
}

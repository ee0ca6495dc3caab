package strongbox.messages;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.Base64;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.serialization.ByteBufferSerializer;
import org.apache.kafka.common.serialization.BytesSerializer;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.Serializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.common.utils.Bytes;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;

/** Kafka's own producer with a bundle's properties. Its broker refuses connections. */
class PlaintextGuardTest {
    private static final Path STREAMS_VALUES = Path.of("../../../tests/data/streams/values.txt");
    private static final String THREAD = "shop-1-StreamThread-1";
    private static final byte[] PLAINTEXT = "canary".getBytes(UTF_8);

    @TempDir Path folder;
    private final Socket broker = new Socket();
    private Map<String, Object> properties;
    private byte[] ciphertext;

    @BeforeEach
    void settings() throws IOException {
        TestService.Factory.service = new TestService();
        broker.bind(new InetSocketAddress("127.0.0.1", 0));
        properties = TestSettings.in(folder);
        properties.put("bootstrap.servers", "127.0.0.1:" + broker.getLocalPort());
        properties.put("max.block.ms", 0);
        properties.put("enable.idempotence", false); // or close() waits for the broker
        properties.put("value.serializer", EncryptingSerializer.class.getName());
        properties.put("interceptor.classes", PlaintextGuard.class.getName());
        properties.put("metric.reporters", PlaintextGuardCheck.class.getName());
        ciphertext = Encryptor.of(properties).encrypt(PLAINTEXT, "orders");
    }

    @AfterEach
    void close() throws IOException {
        broker.close();
    }

    /** Returns if the record got as far as waiting for the broker. */
    private <V> void send(Serializer<V> serializer, String topic, V value) {
        var producer = new KafkaProducer<>(properties, new StringSerializer(), serializer);
        try {
            Future<?> sent = producer.send(new ProducerRecord<>(topic, value));
            Throwable failure = assertThrows(ExecutionException.class, sent::get).getCause();
            assertInstanceOf(TimeoutException.class, failure);
        } finally {
            producer.close(Duration.ZERO);
        }
    }

    private void sendBytes(String topic, byte[] value) {
        send(new ByteArraySerializer(), topic, value);
    }

    private static void assertStopped(String expected, Executable call) {
        String message = assertThrows(StoppedError.class, call).getMessage();
        assertTrue(message.contains(expected), message);
        assertFalse(message.contains("canary"), message);
    }

    private void actAsStreams() {
        properties.put("client.id", THREAD + "-producer");
        Decryptor.of(properties).decrypt(ciphertext, "orders");
    }

    @Test
    void plaintextForAnEncryptedTopicIsNotSent() {
        properties.put("strongbox.keys.shop-*", "vault:transit/orders");
        properties.put("strongbox.renamed.eu.orders", "orders");
        for (String topic : List.of("orders", "shop-cards", "eu.orders")) {
            assertStopped(
                    "strongbox.serializer", () -> send(new StringSerializer(), topic, "canary"));
        }
        for (byte[] value : List.of(PLAINTEXT, new byte[0], Arrays.copyOf(ciphertext, 100))) {
            assertStopped("topic orders", () -> sendBytes("orders", value));
        }
    }

    @Test
    void ciphertextAndTombstonesAreSent() {
        send(null, "orders", PLAINTEXT);
        send(new EncryptingSerializer<>(new StringSerializer()), "orders", "canary");
        sendBytes("orders", ciphertext);
        send(new BytesSerializer(), "orders", Bytes.wrap(ciphertext));
        send(new ByteBufferSerializer(), "orders", ByteBuffer.wrap(ciphertext).position(9));
        send(new StringSerializer(), "orders", null);
    }

    @Test
    void plaintextForOtherTopicsIsSent() {
        Decryptor.of(properties).decrypt(ciphertext, "orders");
        sendBytes("clicks", PLAINTEXT);
        sendBytes("product-changelog", PLAINTEXT);
    }

    @Test
    void plaintextIsSentOnlyWhileTheDeclarationAllowsIt() {
        properties.put("strongbox.clear.until.orders", "2099-12-31");
        sendBytes("orders", PLAINTEXT);
        properties.put("strongbox.clear.until.orders", "2020-12-31");
        assertStopped("topic orders", () -> sendBytes("orders", PLAINTEXT));
    }

    @Test
    void producerWithoutTheGuardNeedsTheEncryptingSerializer() {
        properties.put("interceptor.classes", "");
        send(null, "orders", PLAINTEXT);
        Throwable refusal =
                assertThrows(KafkaException.class, () -> sendBytes("orders", PLAINTEXT)).getCause();
        assertTrue(refusal.getMessage().endsWith(PlaintextGuard.ADD_GUARD), refusal.getMessage());
        properties.put("interceptor.classes", List.of(PlaintextGuard.class.getName()));
        sendBytes("clicks", PLAINTEXT);
    }

    @Test
    void consumerAcceptsTheSameProperties() {
        var bytes = new ByteArrayDeserializer();
        properties.put("value.serializer", StringSerializer.class);
        new KafkaConsumer<>(properties, bytes, bytes).close();
        properties.remove("interceptor.classes");
        new KafkaConsumer<>(properties, bytes, bytes).close();
    }

    @Test
    void internalTopicsOfStreamsMustBeEncryptedUnlessTheyAreExcluded() {
        actAsStreams();
        byte[] count = Serdes.Long().serializer().serialize("", 1L);
        List<String> topics =
                List.of("shop-counts-changelog", "a-repartition", "a-subscription-store-changelog");
        for (String topic : topics) {
            assertStopped("strongbox.keys." + topic + " = none", () -> sendBytes(topic, count));
            sendBytes(topic, ciphertext);
        }
        sendBytes("shop-totals", count);
        properties.put("strongbox.keys.shop-counts-*", "none");
        sendBytes("shop-counts-changelog", count);
    }

    @Test
    void topicThatIsOnlyNamedLikeAJoinsGetsNoPlaintext() {
        String topic = "news-subscription-registration-topic";
        byte[] subscription = {(byte) 0x81, 2, 'k', 0, 0, 0, 0};
        properties.put("strongbox.keys.news-*", "vault:transit/orders");
        actAsStreams();
        sendBytes(topic, subscription);
        for (String text : List.of("canary", "\0\0\0\0\7canary@example.com")) {
            assertStopped("wrap its value serde", () -> sendBytes(topic, text.getBytes(UTF_8)));
        }
        properties.put("strongbox.keys." + topic, "vault:transit/orders");
        assertStopped("such as " + topic + "*", () -> sendBytes(topic, subscription));
    }

    /** The file has values of each kind of internal topic, from several releases. */
    @Test
    void valuesThatStreamsBuildsPassIfTheirSerdeEncrypts() throws IOException {
        actAsStreams();
        int refused = 0;
        try (PlaintextGuard guard = new PlaintextGuard()) {
            properties.put("value.serializer", ByteArraySerializer.class);
            guard.configure(properties);
            for (String line : Files.readAllLines(STREAMS_VALUES)) {
                String[] words = line.split(" ");
                byte[] value = Base64.getDecoder().decode(words[2]);
                String text = new String(value, ISO_8859_1);
                ProducerRecord<Object, Object> record = new ProducerRecord<>(words[1], value);
                if (!text.contains("canary")) {
                    assertEquals(record, guard.onSend(record));
                } else if (!text.contains("\u00F8SB")) {
                    assertStopped(words[1], () -> guard.onSend(record));
                    refused++;
                }
            }
        }
        assertTrue(refused > 20, refused + " values with plaintext");
    }

    private FutureTask<String> decryptInStreamsThread() throws InterruptedException {
        var deserializer = new EncryptingSerde<>(Serdes.String(), properties).deserializer();
        var task = new FutureTask<>(() -> deserializer.deserialize("orders", ciphertext));
        Thread thread = new Thread(task, THREAD);
        thread.start();
        thread.join();
        return task;
    }

    @Test
    void streamsDecryptsOnlyIfItsOwnProducerHasTheGuard() throws Exception {
        properties.put("value.serializer", ByteArraySerializer.class);
        for (String client : List.of("-producer", "-consumer", "0-producer")) {
            properties.put("client.id", THREAD + client);
            try (PlaintextGuard guard = new PlaintextGuard()) {
                guard.configure(properties);
                FutureTask<String> task = decryptInStreamsThread();
                if (client.equals("-producer")) {
                    assertEquals("canary", task.get());
                } else {
                    Throwable error = assertThrows(ExecutionException.class, task::get).getCause();
                    assertTrue(error.getMessage().contains(PlaintextGuard.ADD_GUARD));
                }
            }
        }
    }
}

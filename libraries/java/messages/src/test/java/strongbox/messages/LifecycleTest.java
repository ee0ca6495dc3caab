package strongbox.messages;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.io.IOException;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.kafka.common.ClusterResource;
import org.apache.kafka.common.ClusterResourceListener;
import org.apache.kafka.common.serialization.Deserializer;
import org.apache.kafka.common.serialization.Serializer;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.storage.StringConverter;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import strongbox.messages.custody.KeyProviderException.Kind;

/** Configures, shares, closes and reuses the classes as Spring, Streams and Connect do. */
class LifecycleTest {
    private static final byte[] MESSAGE = "order".getBytes(UTF_8);
    private static final List<String> CALLS = new ArrayList<>();

    /** Like a schema registry's class, it does not work once it is closed. */
    public static final class Registry
            implements Serializer<byte[]>, Deserializer<byte[]>, ClusterResourceListener {
        private boolean isClosed;

        @Override
        public void configure(Map<String, ?> properties, boolean isKey) {
            CALLS.add("configure");
        }

        @Override
        public byte[] serialize(String topic, byte[] data) {
            assertFalse(isClosed);
            return data;
        }

        @Override
        public byte[] deserialize(String topic, byte[] data) {
            return serialize(topic, data);
        }

        @Override
        public void onUpdate(ClusterResource cluster) {
            CALLS.add(cluster.clusterId());
        }

        @Override
        public void close() {
            CALLS.add("close");
            isClosed = true;
        }
    }

    @TempDir Path folder;
    private final TestService service = new TestService();
    private final DecryptingDeserializer<byte[]> deserializer = new DecryptingDeserializer<>();
    private Map<String, Object> properties;
    private byte[] value;

    @BeforeEach
    void settings() {
        CALLS.clear();
        TestService.Factory.service = service;
        properties = TestSettings.in(folder);
        value = Encryptor.of(properties).encrypt(MESSAGE, "orders");
    }

    private void failOnce() {
        AtomicBoolean hasFailed = new AtomicBoolean();
        service.failure = () -> hasFailed.getAndSet(true) ? null : Kind.UNAVAILABLE;
    }

    /** Starts an outage, and returns once the call waits in another thread. */
    private <T> FutureTask<T> startWaiting(Callable<T> call) throws InterruptedException {
        service.failWith(Kind.UNAVAILABLE);
        FutureTask<T> task = new FutureTask<>(call);
        Thread thread = new Thread(task);
        thread.setDaemon(true);
        thread.start();
        while (thread.getState() != Thread.State.TIMED_WAITING) {
            assertFalse(task.isDone());
            Thread.sleep(1);
        }
        return task;
    }

    private static void assertStopped(FutureTask<?> task) {
        assertInstanceOf(
                StoppedError.class, assertThrows(ExecutionException.class, task::get).getCause());
    }

    @Test
    void deserializerThatIsClosedAndConfiguredAgainWaitsOutAnOutage() {
        deserializer.configure(properties, false);
        deserializer.close();
        deserializer.configure(properties, false);
        failOnce();
        assertArrayEquals(MESSAGE, deserializer.deserialize("orders", value));
    }

    @Test
    void deserializerThatIsReusedWithoutConfigureWaitsOutAnOutage() {
        deserializer.configure(properties, false);
        deserializer.close();
        failOnce();
        assertArrayEquals(MESSAGE, deserializer.deserialize("orders", value));
    }

    @Test
    void closeOfOneConsumerDoesNotStopAnotherWithTheSameDeserializer() throws Exception {
        properties.put("strongbox.deserializer", Registry.class);
        deserializer.configure(properties, false);
        deserializer.configure(properties, false);
        FutureTask<byte[]> other = startWaiting(() -> deserializer.deserialize("orders", value));
        deserializer.close();
        synchronized (service) {
            service.failWith(null);
        }
        assertArrayEquals(MESSAGE, other.get());
    }

    @Test
    void lastCloseEndsAWait() throws Exception {
        deserializer.configure(properties, false);
        FutureTask<byte[]> read = startWaiting(() -> deserializer.deserialize("orders", value));
        deserializer.close();
        assertStopped(read);
    }

    @Test
    void closedInnerSerializerAndDeserializerAreReplaced() {
        properties.put("strongbox.serializer", Registry.class);
        properties.put("strongbox.deserializer", Registry.class);
        EncryptingSerializer<byte[]> serializer = new EncryptingSerializer<>();
        for (int round = 0; round < 2; round++) {
            CALLS.clear();
            serializer.configure(properties, false);
            deserializer.configure(properties, false);
            serializer.onUpdate(new ClusterResource("id"));
            deserializer.onUpdate(new ClusterResource("id"));
            byte[] sent = serializer.serialize("orders", MESSAGE);
            assertArrayEquals(MESSAGE, deserializer.deserialize("orders", sent));
            serializer.close();
            deserializer.close();
            assertEquals(List.of("configure", "configure", "id", "id", "close", "close"), CALLS);
        }
    }

    @Test
    void serdeThatWasClosedWaitsForAKeyUntilItIsClosedAgain() throws Exception {
        properties.put("strongbox.keys.other", "vault:transit/orders");
        EncryptingSerde<byte[]> serde = new EncryptingSerde<>();
        serde.configure(properties, false);
        serde.close();
        serde.configure(properties, false);
        FutureTask<?> write = startWaiting(() -> serde.serializer().serialize("other", MESSAGE));
        serde.close();
        assertStopped(write);
    }

    /** A converter that a worker of Kafka 4.1 or later closes. */
    public static final class ClosingConverter extends StringConverter
            implements java.io.Closeable {
        @Override
        public void close() {
            CALLS.add("close");
        }
    }

    @Test
    void closeOfAConverterEndsItsWaitAndClosesTheInnerOne() throws Exception {
        properties.put("strongbox.converter", ClosingConverter.class);
        EncryptingConverter converter = new EncryptingConverter();
        converter.configure(properties, false);
        FutureTask<?> read = startWaiting(() -> converter.toConnectData("orders", value));
        converter.close();
        assertStopped(read);
        assertEquals(List.of("close"), CALLS);
    }

    @Test
    void converterThatIsConfiguredAgainForgetsItsWriter() throws IOException {
        properties.put("strongbox.converter", StringConverter.class);
        EncryptingConverter converter = new EncryptingConverter();
        converter.configure(properties, false);
        converter.close();
        properties.remove("strongbox.writer");
        converter.configure(properties, false);
        assertThrows(
                StoppedError.class,
                () -> converter.fromConnectData("orders", Schema.STRING_SCHEMA, "order"));
    }
}

package strongbox.messages;

import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Path;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.InConsumer;
import org.apache.kafka.common.ClusterResource;
import org.apache.kafka.common.ClusterResourceListener;
import org.apache.kafka.common.config.ConfigException;
import org.apache.kafka.common.header.internals.RecordHeaders;
import org.apache.kafka.common.serialization.Deserializer;
import org.apache.kafka.common.serialization.Serdes;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;

/** Which consumers are refused. Real ones are in tests/machine. */
class ConsumerSafetyTest {
    @TempDir Path folder;
    private final DecryptingDeserializer<byte[]> deserializer = new DecryptingDeserializer<>();
    private Map<String, Object> properties;

    @BeforeEach
    void settings() {
        TestService.Factory.service = new TestService();
        properties = TestSettings.in(folder);
        properties.put("auto.offset.reset", "earliest");
    }

    private void configure() {
        deserializer.configure(properties, false);
    }

    private static void assertRefused(String expected, Executable call) {
        String message = assertThrows(ConfigException.class, call).getMessage();
        assertTrue(message.contains(expected), message);
    }

    private static void readUnknownTopic(Deserializer<?> deserializer) {
        InConsumer.run(() -> deserializer.deserialize("unknown", new byte[1]));
    }

    @Test
    void objectWithOnlyTheLibrarysSettingsIsRefused() {
        properties.remove("bootstrap.servers");
        assertRefused("all of the consumer's properties", this::configure);
    }

    @Test
    void groupRefusesAutoCommit() {
        properties.put("group.id", "billing");
        properties.remove("enable.auto.commit");
        assertRefused("set enable.auto.commit=false", () -> InConsumer.run(this::configure));
        properties.put("enable.auto.commit", true);
        assertRefused("set enable.auto.commit=false", () -> InConsumer.run(this::configure));
        assertRefused("set enable.auto.commit=false", this::configure);
        properties.put("enable.auto.commit", " False ");
        configure();
        assertThrows(StoppedError.class, () -> readUnknownTopic(deserializer));
    }

    @Test
    void groupMustSayWhereItStarts() {
        properties.remove("auto.offset.reset");
        properties.put("enable.auto.commit", false);
        configure();
        properties.put("group.id", "billing");
        assertRefused("auto.offset.reset is missing", this::configure);
        properties.put("auto.offset.reset", "latest");
        configure();
    }

    @Test
    void onlyAConsumerItselfCanShowThatItHasNoGroup() {
        properties.remove("enable.auto.commit");
        assertRefused("set enable.auto.commit=false", this::configure);
        InConsumer.run(this::configure);
    }

    @Test
    void deserializerOfASerdeStopsAConsumerUnlessItsPropertiesAreSafe() {
        byte[] value = Encryptor.of(properties).encrypt(new byte[8], "orders");
        var safe = new EncryptingSerde<>(Serdes.Long(), properties).deserializer();
        InConsumer.run(() -> safe.deserialize("orders", value));
        for (String missing : List.of("enable.auto.commit", "auto.offset.reset")) {
            Map<String, Object> unsafe = new HashMap<>(properties);
            unsafe.remove(missing);
            var ofSerde = new EncryptingSerde<>(Serdes.Long(), unsafe).deserializer();
            Executable poll = () -> InConsumer.run(() -> ofSerde.deserialize("orders", value));
            assertThrows(StoppedError.class, poll);
            String message = assertThrows(StoppedError.class, poll).getMessage();
            assertTrue(message.contains("use DecryptingDeserializer"), message);
            ofSerde.deserialize("orders", value); // as Streams does, after its poll
            ((ClusterResourceListener) ofSerde).onUpdate(new ClusterResource("a"));
            assertThrows(StoppedError.class, poll);
        }
    }

    private void assertBlocksAfterAnError(Runnable nextPoll) throws InterruptedException {
        Executable poll = () -> InConsumer.deserialize(deserializer, "unknown", new byte[1]);
        Thread consumer =
                new Thread(
                        () -> {
                            assertThrows(StoppedError.class, poll);
                            nextPoll.run();
                        });
        consumer.setDaemon(true);
        consumer.start();
        for (int interrupts = 0; interrupts < 2; interrupts++) {
            while (consumer.getState() != Thread.State.WAITING) {
                assertTrue(consumer.isAlive());
                Thread.sleep(1);
            }
            consumer.interrupt();
        }
        consumer.join(100);
        assertTrue(consumer.isAlive());
    }

    @Test
    void pollAfterAnErrorBlocksUnlessTheConsumerWasClosed() throws InterruptedException {
        configure();
        byte[] value = Encryptor.of(properties).encrypt(new byte[8], "orders");
        assertBlocksAfterAnError(() -> InConsumer.deserialize(deserializer, "orders", value));
        assertBlocksAfterAnError(() -> new PlaintextGuard().onConsume(ConsumerRecords.empty()));
        assertThrows(
                StoppedError.class, () -> InConsumer.deserialize(deserializer, "unknown", value));
        deserializer.close();
        configure();
        InConsumer.deserialize(deserializer, "orders", value);
        new PlaintextGuard().onConsume(ConsumerRecords.empty());
    }

    /** A wrapper could catch an exception, and report the record as unreadable. */
    @Test
    void errorStaysAnErrorIfTheConsumerIsNotTheDirectCaller() {
        properties.put("interceptor.classes", PlaintextGuard.class.getName());
        configure();
        byte[] value = Encryptor.of(properties).encrypt(new byte[8], "orders");
        Runnable poll =
                () -> {
                    deserializer.deserialize("orders", new RecordHeaders(), value);
                    deserializer.deserialize("unknown", new RecordHeaders(), value);
                };
        assertThrows(StoppedError.class, () -> InConsumer.run(poll));
    }
}

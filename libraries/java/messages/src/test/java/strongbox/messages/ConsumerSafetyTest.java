package strongbox.messages;

import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Path;
import java.util.Map;
import org.apache.kafka.clients.consumer.InConsumer;
import org.apache.kafka.common.config.ConfigException;
import org.apache.kafka.common.serialization.Deserializer;
import org.apache.kafka.common.serialization.Serdes;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;

/** Which consumers are refused, and which block. Real ones are in tests/machine. */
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

    private static void assertBlocks(Deserializer<?> deserializer) throws InterruptedException {
        Thread consumer = new Thread(() -> readUnknownTopic(deserializer));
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
    void objectWithOnlyTheLibrarysSettingsIsRefused() {
        properties.remove("bootstrap.servers");
        assertRefused("all of the consumer's properties", this::configure);
    }

    @Test
    void objectRefusesAutoCommit() {
        properties.put("group.id", "billing");
        assertRefused("set enable.auto.commit=false", this::configure);
        properties.put("enable.auto.commit", true);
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
    void autoCommitInTheBackgroundIsRefused() {
        properties.put("group.id", "billing");
        properties.put("group.protocol", "CONSUMER");
        assertRefused("group.protocol=consumer", () -> InConsumer.run(this::configure));
        properties.put("enable.auto.commit", false);
        InConsumer.run(this::configure);
    }

    @Test
    void autoCommittingConsumerBlocksInsteadOfThrowing() throws InterruptedException {
        properties.put("group.id", "billing");
        InConsumer.run(this::configure);
        assertBlocks(deserializer);
    }

    @Test
    void consumerWithoutAGroupThrows() {
        InConsumer.run(this::configure);
        assertThrows(StoppedError.class, () -> readUnknownTopic(deserializer));
    }

    @Test
    void objectBlocksAConsumerThatMayHaveGotItsGroupLater() throws InterruptedException {
        configure();
        assertBlocks(deserializer);
    }

    @Test
    void deserializerOfASerdeBlocksOnlyInAConsumer() throws InterruptedException {
        properties.remove("bootstrap.servers");
        var ofSerde = new EncryptingSerde<>(Serdes.Long(), properties).deserializer();
        assertThrows(StoppedError.class, () -> ofSerde.deserialize("unknown", new byte[1]));
        assertBlocks(ofSerde);
    }
}

package strongbox.messages;

import java.util.Map;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.common.config.ConfigException;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Keeps a consumer from giving up records that it did not deliver.
 *
 * <p>A consumer advances its position in one partition before it deserializes the records of the
 * next. So while decryption waits, and after a {@link StoppedError}, its position is ahead of what
 * the application has received, and must not be committed.
 */
final class ConsumerSafety {
    private static final Logger LOG = LoggerFactory.getLogger(DecryptingDeserializer.class);
    private static final String SHARE_CONSUMERS =
            "a share consumer cannot read encrypted topics: brokers discard a record after a few "
                    + "deliveries, also if it only waited for its key or for corrected settings. "
                    + "Use a KafkaConsumer with a consumer group";
    private static final String TURN_OFF =
            "set enable.auto.commit=false, and commit after processing the records of each poll";

    private ConsumerSafety() {}

    /**
     * Checks the properties that a deserializer is configured with.
     *
     * @throws ConfigException unless they are a consumer's, and no record can be lost with them.
     */
    static void requireSafeProperties(Map<String, ?> properties) {
        if (Callers.isShareConsumer()) {
            throw new ConfigException(SHARE_CONSUMERS);
        }
        if (properties.get("bootstrap.servers") == null) {
            throw new ConfigException(
                    "DecryptingDeserializer cannot see whether its consumer commits records that "
                            + "were never delivered: call configure() with all of the consumer's "
                            + "properties, including bootstrap.servers");
        }
        if (properties.get("group.id") == null) {
            return;
        }
        if (!isAutoCommitOff(properties)) {
            requireSafeAutoCommit(properties);
        }
        if (properties.get("auto.offset.reset") == null) {
            throw new ConfigException(
                    "auto.offset.reset is missing, so a restart before a partition's first commit "
                            + "would skip the records that waited for their key: set it to "
                            + "earliest");
        }
    }

    private static void requireSafeAutoCommit(Map<String, ?> properties) {
        if (hasValue(properties, "group.protocol", "consumer")) {
            throw new ConfigException(
                    "with group.protocol=consumer, a background thread auto-commits records that "
                            + "are still waiting for their key: "
                            + TURN_OFF);
        }
        if (!Callers.isConsumer()) {
            throw new ConfigException(
                    "a DecryptingDeserializer that is passed as an object refuses auto-commit, "
                            + "which can commit records that were never delivered: "
                            + TURN_OFF);
        }
    }

    /** Whether these properties leave it open that a consumer auto-commits. */
    static boolean mayAutoCommit(Map<String, ?> properties) {
        // Only a consumer passes its final properties. An application can still add a group.
        boolean hasNoGroup = properties.get("group.id") == null && Callers.isConsumer();
        return !hasNoGroup && !isAutoCommitOff(properties);
    }

    private static boolean isAutoCommitOff(Map<String, ?> properties) {
        return hasValue(properties, "enable.auto.commit", "false");
    }

    private static boolean hasValue(Map<String, ?> properties, String name, String value) {
        return String.valueOf(properties.get(name)).strip().equalsIgnoreCase(value);
    }

    /** Stops a share consumer that got its deserializer as an object. */
    static void refuseShareConsumer() {
        if (Callers.isShareConsumer()) {
            throw new StoppedError(SHARE_CONSUMERS);
        }
    }

    /** Reports the error and never returns, as closing the consumer would commit its position. */
    static void blockForever(StoppedError cause) {
        String message =
                cause.getMessage()
                        + ". Now this consumer blocks until its process is killed, because closing "
                        + "it would auto-commit records that were never delivered: set "
                        + "enable.auto.commit=false to get an error instead";
        if (LOG.isErrorEnabled()) {
            LOG.error("{}", message);
        } else { // as without an SLF4J binding
            System.err.println(message);
        }
        while (true) {
            LockSupport.park();
            Thread.interrupted(); // or it would not park again
        }
    }
}

package strongbox.messages;

import java.util.Map;
import org.apache.kafka.common.config.ConfigException;

/**
 * Refuses consumers that could give up a record which the application has not finished.
 *
 * <p>A record is finished once the application has committed it, or has sought past it. Auto-commit
 * cannot know that: {@code close()} commits all of the last poll, also after an exception at its
 * first record, and records that were collected while another waited for its key.
 */
final class ConsumerSafety {
    private static final String SHARE_CONSUMERS =
            "a share consumer cannot read encrypted topics: brokers discard a record after a few "
                    + "deliveries, also if it only waited for its key or for corrected settings. "
                    + "Use a KafkaConsumer with a consumer group";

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
        boolean hasGroup = properties.get("group.id") != null;
        // Only a consumer passes its final properties. An application can still add a group.
        if ((hasGroup || !Callers.isConsumer()) && !isAutoCommitOff(properties)) {
            throw new ConfigException(
                    "auto-commit, which is Kafka's default, commits records that the application "
                            + "has not processed: set enable.auto.commit=false, and commit after "
                            + "processing the records of each poll");
        }
        if (hasGroup && properties.get("auto.offset.reset") == null) {
            throw new ConfigException(
                    "auto.offset.reset is missing, so a restart before a partition's first commit "
                            + "would skip the records that waited for their key: set it to "
                            + "earliest");
        }
    }

    /** Whether a consumer with these properties is safe, whichever group it joins. */
    static boolean isSafeInAnyGroup(Map<String, ?> properties) {
        return isAutoCommitOff(properties) && properties.get("auto.offset.reset") != null;
    }

    private static boolean isAutoCommitOff(Map<String, ?> properties) {
        String value = String.valueOf(properties.get("enable.auto.commit"));
        return value.strip().equalsIgnoreCase("false");
    }

    /** Stops a share consumer that got its deserializer as an object. */
    static void refuseShareConsumer() {
        if (Callers.isShareConsumer()) {
            throw new StoppedError(SHARE_CONSUMERS);
        }
    }

    /** Stops a consumer that got the deserializer of a serde with unsafe properties. */
    static void refuseConsumer() {
        if (Callers.isConsumer()) {
            throw new StoppedError(
                    "a consumer could lose records with the deserializer of this EncryptingSerde: "
                            + "use DecryptingDeserializer, or give the consumer and the serde the "
                            + "same properties, with enable.auto.commit=false and "
                            + "auto.offset.reset=earliest");
        }
    }
}

package strongbox.messages;

import org.apache.kafka.common.errors.SerializationException;

/**
 * Thrown for a record that is not encrypted, was modified, or that the settings do not accept.
 *
 * <p>Kafka's consumer wraps it in an exception with the partition and offset:
 *
 * <pre>{@code
 * try {
 *     consumer.poll(timeout);
 * } catch (RecordDeserializationException e) {
 *     consumer.seek(e.topicPartition(), e.offset() + 1); // skips the record
 * }
 * }</pre>
 */
public final class RefusedException extends SerializationException {
    private final String reason;

    RefusedException(String reason, String topic, String detail) {
        super("topic " + topic + ": refused (" + reason + "): " + detail);
        this.reason = reason;
    }

    /**
     * Returns the check that failed.
     *
     * <ul>
     *   <li>{@code clear}: the record is plaintext.
     *   <li>{@code topic}, {@code domain}, {@code key}, {@code writer}, {@code signature},
     *       {@code skipped}: the settings do not accept it.
     *   <li>{@code unwrap}: its key is disabled, or its data key damaged.
     *   <li>{@code version}, {@code flags}: it has a newer format.
     *   <li>{@code malformed}, {@code commitment}, {@code content}: it was modified.
     * </ul>
     */
    public String reason() {
        return reason;
    }
}

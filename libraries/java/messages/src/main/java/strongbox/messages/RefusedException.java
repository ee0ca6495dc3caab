package strongbox.messages;

import org.apache.kafka.common.errors.SerializationException;

/**
 * Thrown for a record that this reader must not accept, now or later. Kafka's consumer adds
 * partition and offset: see {@link org.apache.kafka.common.errors.RecordDeserializationException}.
 */
public final class RefusedException extends SerializationException {
    private final String reason;

    RefusedException(String reason, String topic, String detail) {
        super("topic " + topic + ": refused (" + reason + "): " + detail);
        this.reason = reason;
    }

    /** Returns the name of the check that failed, as in docs/message-format.md. */
    public String reason() {
        return reason;
    }
}

package strongbox.messages;

import org.apache.kafka.common.KafkaException;

/**
 * Thrown when a writer has no usable data key, so nothing is sent. A later retry may succeed.
 *
 * <pre>{@code
 * try {
 *     producer.send(record);
 * } catch (NoKeyException e) {
 *     unsent.add(record);
 * }
 * }</pre>
 */
public final class NoKeyException extends KafkaException {
    NoKeyException(String message) {
        super(message);
    }
}

package strongbox.messages;

import java.nio.ByteBuffer;
import java.util.regex.Pattern;

/** Recognises the internal topics of Kafka Streams, and the values that it builds for them. */
final class StreamsTopics {
    // Streams numbers the foreign-key joins that have no name.
    private static final Pattern REGISTRATION = suffix("-subscription-registration(-\\d+)?-topic");
    private static final Pattern RESPONSE = suffix("-subscription-response(-\\d+)?-topic");
    private static final Pattern SUBSCRIPTIONS =
            suffix("-subscription-(store|state-store-\\d+)-changelog");

    private static final int HAS_NO_HASH = 0x80;
    private static final int HASH_BYTES = 16;
    // Of a subscription's instructions, 0 and 1 delete it.
    private static final int MIN_STORED = 2;
    private static final int MAX_INSTRUCTION = 3;

    private StreamsTopics() {}

    private static Pattern suffix(String pattern) {
        return Pattern.compile(".*" + pattern, Pattern.CASE_INSENSITIVE);
    }

    static boolean isInternal(String topic) {
        return topic.endsWith("-changelog")
                || topic.endsWith("-repartition")
                || REGISTRATION.matcher(topic).matches()
                || RESPONSE.matcher(topic).matches();
    }

    /**
     * Whether the value belongs to an internal topic, and has an encrypted message or none at all.
     *
     * <p>Streams wraps messages in formats that change between releases. One encrypted message
     * shows that the serde encrypts, wherever it is in the value.
     */
    static boolean hasNoPlaintext(String topic, byte[] value) {
        if (!isInternal(topic)) {
            return false;
        }
        for (int at = 0; at < value.length; at++) {
            if (SessionHeader.beginsAt(value, at)) {
                return true;
            }
        }
        if (REGISTRATION.matcher(topic).matches()) {
            return isSubscription(value, 0);
        }
        if (RESPONSE.matcher(topic).matches()) {
            return isEmptyResponse(value);
        }
        return SUBSCRIPTIONS.matcher(topic).matches() && isSubscription(value, MIN_STORED)
                || isBufferedTombstone(value);
    }

    /** {@code SubscriptionResponseWrapperSerde}, without a message of the foreign table. */
    private static boolean isEmptyResponse(byte[] value) {
        return value.length > 0
                && value.length == ((value[0] & HAS_NO_HASH) != 0 ? 1 : 1 + HASH_BYTES);
    }

    /**
     * {@code SubscriptionWrapperSerde}: a version, an instruction, perhaps a hash, a record key and,
     * since version 1, its partition. An application's own topic or store can have the same name.
     */
    private static boolean isSubscription(byte[] value, int minInstruction) {
        if (value.length < 2 || value[1] < minInstruction || value[1] > MAX_INSTRUCTION) {
            return false;
        }
        int version = value[0] & 0xFF & ~HAS_NO_HASH;
        int keyAt = (value[0] & HAS_NO_HASH) == 0 ? 2 + HASH_BYTES : 2;
        if (version == 0) {
            // A value with a schema registry's ID begins with two zeros.
            return value.length >= keyAt && (value[0] != 0 || value[1] != 0);
        }
        int partitionAt = value.length - Integer.BYTES;
        return version == 1 && partitionAt >= keyAt && value[partitionAt] == 0;
    }

    /**
     * {@code BufferValue} of {@code suppress()}, which ends with the lengths of three messages and
     * a time. Each length is -1 for null, or -2 for "the same as before".
     */
    private static boolean isBufferedTombstone(byte[] value) {
        int lengthsAt = value.length - 3 * Integer.BYTES - Long.BYTES;
        if (lengthsAt <= 0) {
            return false;
        }
        ByteBuffer lengths = ByteBuffer.wrap(value).position(lengthsAt);
        for (int count = 0; count < 3; count++) {
            int length = lengths.getInt();
            if (length != -1 && length != -2) {
                return false;
            }
        }
        return true;
    }
}

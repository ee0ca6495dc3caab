package strongbox;

import java.io.IOException;
import java.util.Locale;
import java.util.regex.Pattern;

/**
 * Finds and checks the messages in a topic's values. A value is one message, except in Kafka
 * Streams' internal topics, where Streams may wrap several or none. Those are declared by a pattern:
 * a topic that is declared by its full name is an ordinary one, however that name ends.
 *
 * <p>Each method for a format names the class of Streams that writes it. The checks are those of
 * roles/messages/streams_framing.py.
 */
final class ValueFormat {
    private static final int NULL = -1;
    private static final int SAME_AS_PRIOR = -2;
    private static final int HAS_NO_HASH = 0x80;
    private static final int HASH_BYTES = 16;
    /** Instructions 0 and 1 delete a subscription. */
    private static final int MIN_STORED_INSTRUCTION = 2;
    private static final int MAX_INSTRUCTION = 3;
    private static final int SIZE_PER_ELEMENT = 1;
    private static final int MAX_TOPIC_BYTES = 249;

    /** By the end of the topic's name. Streams numbers the joins that have no name. */
    private enum Kind {
        SUBSCRIPTION("-subscription-registration(-\\d+)?-topic"),
        STORED_SUBSCRIPTION("-subscription-(store|state-store-\\d+)-changelog"),
        RESPONSE("-subscription-response(-\\d+)?-topic"),
        CHANGELOG("-changelog"),
        REPARTITION("-repartition"),
        ORDINARY("");

        private final Pattern name;

        Kind(String suffix) {
            name = Pattern.compile(".*" + suffix);
        }

        static Kind of(String topic) {
            String lower = topic.toLowerCase(Locale.ROOT);
            if (lower.endsWith("-topic")
                    || lower.endsWith("-changelog")
                    || lower.endsWith("-repartition")) {
                for (Kind kind : values()) {
                    if (kind.name.matcher(lower).matches()) {
                        return kind;
                    }
                }
            }
            return ORDINARY;
        }
    }

    private final Kind kind;
    private final MessageFormat message;

    /**
     * @param source the topic for which the messages must be encrypted
     * @param isInPattern whether a pattern declares the topic
     */
    ValueFormat(String topic, String source, boolean isInPattern) {
        kind = isInPattern ? Kind.of(topic) : Kind.ORDINARY;
        // For a join's buffer, Streams gives the serializer the join's name in place of a topic.
        boolean isBuffer = isInPattern && topic.endsWith("-Buffer-changelog");
        message = new MessageFormat(isBuffer ? null : source);
    }

    /** Checks the value that follows, which is not null, and moves past it. */
    void check(RecordInput input, long length) throws IOException {
        if (kind == Kind.ORDINARY || length == 0 || MessageFormat.hasMagic(input, length)) {
            message.check(input, length);
            return;
        }
        long end = input.offset() + length;
        switch (kind) {
            case SUBSCRIPTION -> checkSubscription(input, end, 0);
            case STORED_SUBSCRIPTION -> checkSubscription(input, end, MIN_STORED_INSTRUCTION);
            case RESPONSE -> checkResponse(input, end);
            case REPARTITION -> checkChange(input, end);
            default -> {
                if (input.peek(0) == SIZE_PER_ELEMENT) {
                    checkUnjoinedRecords(input, end);
                } else {
                    checkBufferedRecord(input, end);
                }
            }
        }
        Refusal.PLAINTEXT.unless(input.offset() == end);
    }

    /** {@code SubscriptionWrapperSerde}, of a foreign-key join: a hash and a key, no message. */
    private void checkSubscription(RecordInput input, long end, int minInstruction)
            throws IOException {
        int first = readByte(input, end);
        int instruction = readByte(input, end);
        int version = first & ~HAS_NO_HASH;
        Refusal.PLAINTEXT.unless(version <= 1);
        Refusal.PLAINTEXT.unless(minInstruction <= instruction && instruction <= MAX_INSTRUCTION);
        // A value with a schema registry's ID begins with two zeros. So does one kind of deletion,
        // but only before Streams 3.3.
        Refusal.PLAINTEXT.unless(first != 0 || instruction != 0);
        skip(input, (first & HAS_NO_HASH) == 0 ? HASH_BYTES : 0, end);
        if (version == 1) {
            skip(input, end - input.offset() - Integer.BYTES, end); // the key
            Refusal.PLAINTEXT.unless(readByte(input, end) == 0); // the high byte of its partition
        }
        input.skipTo(end);
    }

    /** {@code SubscriptionResponseWrapperSerde}: a hash, and the foreign table's message if any. */
    private void checkResponse(RecordInput input, long end) throws IOException {
        int first = readByte(input, end);
        Refusal.PLAINTEXT.unless(first == 0 || first == HAS_NO_HASH);
        skip(input, first == 0 ? HASH_BYTES : 0, end);
        if (input.offset() < end) {
            checkMessage(input, end - input.offset(), end);
        }
    }

    /** {@code ChangedSerializer}, of a table's groupBy: the new and the old message, then flags. */
    private void checkChange(RecordInput input, long end) throws IOException {
        checkMessage(input, input.readVarlong(), end);
        checkMessage(input, end - input.offset(), end);
    }

    /** {@code ListSerializer} of {@code LeftOrRightValue}, of a left or outer join of streams. */
    private void checkUnjoinedRecords(RecordInput input, long end) throws IOException {
        skip(input, 1, end);
        int count = readInt(input, end);
        Refusal.PLAINTEXT.unless(count > 0);
        for (; count > 0; count--) {
            long length = readInt(input, end);
            Refusal.PLAINTEXT.unless(readByte(input, end) <= 1); // the side of the join
            checkMessage(input, length - 1, end);
        }
    }

    /** {@code BufferValue}, of suppress() and of a stream-table join with a grace period. */
    private void checkBufferedRecord(RecordInput input, long end) throws IOException {
        skip(input, 2 * Long.BYTES, end); // timestamp and offset
        checkTopicName(input, end); // the source topic
        skip(input, Integer.BYTES, end); // its partition
        // Record headers, which are never encrypted.
        for (int count = readInt(input, end); count > 0; count--) {
            skip(input, readInt(input, end), end);
            int length = readInt(input, end);
            skip(input, length == NULL ? 0 : length, end);
        }
        for (int index = 0; index < 3; index++) { // the prior, old and new message
            int length = readInt(input, end);
            if (length != NULL && length != SAME_AS_PRIOR) {
                checkMessage(input, length, end);
            }
        }
        skip(input, Long.BYTES, end); // the time of buffering
    }

    private static void checkTopicName(RecordInput input, long end) throws IOException {
        int length = readInt(input, end);
        Refusal.PLAINTEXT.unless(length >= 1 && length <= MAX_TOPIC_BYTES);
        for (; length > 0; length--) {
            Refusal.PLAINTEXT.unless(MessageFormat.isInName((byte) readByte(input, end)));
        }
    }

    private void checkMessage(RecordInput input, long length, long end) throws IOException {
        requireWithin(input, length, end);
        message.check(input, length);
    }

    private static int readByte(RecordInput input, long end) throws IOException {
        requireWithin(input, 1, end);
        return input.readByte();
    }

    private static int readInt(RecordInput input, long end) throws IOException {
        requireWithin(input, Integer.BYTES, end);
        return input.readInt();
    }

    private static void skip(RecordInput input, long length, long end) throws IOException {
        requireWithin(input, length, end);
        input.skipTo(input.offset() + length);
    }

    private static void requireWithin(RecordInput input, long length, long end) {
        Refusal.PLAINTEXT.unless(length >= 0 && length <= end - input.offset());
    }
}

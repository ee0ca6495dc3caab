package strongbox;

import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;

/**
 * Makes a reader's checks 1 to 6 of libraries/message-format.md, which need no key and no settings, on
 * the messages of one topic.
 */
final class MessageFormat {
    private static final int MAGIC_BYTES = 3;
    private static final int VERSION = 1;
    private static final int FLAGS_AT = 6;
    private static final int TEXTS_AT = 23;
    private static final int MAX_WRAPPED_KEY_BYTES = 16384;
    private static final int COMMITMENT_AND_SIGNATURE_BYTES = 96;
    private static final int NONCE_AND_TAG_BYTES = 28;

    /** Null if messages may be for any topic. */
    private final byte[] topic;
    /** The header that passed last. The records of a session all have the same. */
    private byte[] accepted = {};

    MessageFormat(String topic) {
        this.topic = topic == null ? null : topic.getBytes(StandardCharsets.US_ASCII);
    }

    static boolean hasMagic(RecordInput input, long length) throws IOException {
        return length >= MAGIC_BYTES
                && input.peek(0) == 0xf8
                && input.peek(1) == 'S'
                && input.peek(2) == 'B';
    }

    /** Checks the message that follows, and moves past it. */
    void check(RecordInput input, long length) throws IOException {
        long end = input.offset() + length;
        if (!hasAcceptedHeader(input, length)) {
            Refusal.PLAINTEXT.unless(hasMagic(input, length));
            Refusal.MALFORMED.unless(length > FLAGS_AT && input.peek(MAGIC_BYTES) == VERSION);
            int size = input.peek(4) << 8 | input.peek(5);
            Refusal.MALFORMED.unless(size > TEXTS_AT && size + NONCE_AND_TAG_BYTES <= length);
            Refusal.UNREADABLE.unless(input.has(size));
            byte[] header = Arrays.copyOfRange(input.bytes, input.position, input.position + size);
            checkHeader(header);
            accepted = header;
        }
        input.skipTo(end);
    }

    private boolean hasAcceptedHeader(RecordInput input, long length) throws IOException {
        int size = accepted.length;
        return size > 0
                && size + NONCE_AND_TAG_BYTES <= length
                && input.has(size)
                && Arrays.equals(
                        accepted, 0, size, input.bytes, input.position, input.position + size);
    }

    private void checkHeader(byte[] header) {
        Refusal.MALFORMED.unless(header[FLAGS_AT] == 0);
        int topicAt = skipText(header, TEXTS_AT, 1, 64, true); // the domain
        int writerAt = skipText(header, topicAt, 1, 249, true);
        int at = skipText(header, writerAt, 1, 64, true);
        at = skipText(header, at, 1, 16, true); // the scheme
        at = skipText(header, at, 1, 255, false); // the key's ID
        at = skipText(header, at, 0, 128, false); // its version
        Refusal.MALFORMED.unless(at + 2 <= header.length);
        int wrapped = (header[at] & 0xff) << 8 | header[at + 1] & 0xff;
        Refusal.MALFORMED.unless(wrapped >= 1 && wrapped <= MAX_WRAPPED_KEY_BYTES);
        Refusal.MALFORMED.unless(at + 2 + wrapped + COMMITMENT_AND_SIGNATURE_BYTES == header.length);
        Refusal.OTHER_TOPIC.unless(
                topic == null
                        || Arrays.equals(topic, 0, topic.length, header, topicAt + 1, writerAt));
    }

    /** Checks a text that follows its length, and returns the position after it. */
    private static int skipText(byte[] header, int at, int min, int max, boolean isName) {
        Refusal.MALFORMED.unless(at < header.length);
        int length = header[at] & 0xff;
        int end = at + 1 + length;
        Refusal.MALFORMED.unless(length >= min && length <= max && end <= header.length);
        for (int index = at + 1; index < end; index++) {
            byte next = header[index];
            Refusal.MALFORMED.unless(isName ? isInName(next) : isInText(next));
        }
        return end;
    }

    private static boolean isInText(byte next) {
        return next >= '!' && next <= '~' && next != ',';
    }

    static boolean isInName(byte next) {
        return next > 0 && Character.isLetterOrDigit(next)
                || next == '.'
                || next == '_'
                || next == '-';
    }
}

package strongbox.messages;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.nio.ByteBuffer;
import java.util.Arrays;
import java.util.regex.Pattern;
import strongbox.messages.custody.WrappedKey;

/**
 * Encodes and parses a session header: the part of an encrypted value that is readable without a
 * key.
 *
 * <p>None of it can be trusted before its signature and commitment are verified.
 */
final class SessionHeader {
    static final int NONCE = 12;
    static final int TAG = 16;
    static final int SALT = 16;
    static final int COMMITMENT = 32;
    static final int SIGNATURE = 64;

    static final Pattern NAME = Pattern.compile("[A-Za-z0-9._-]{1,64}");
    static final Pattern TOPIC = Pattern.compile("[A-Za-z0-9._-]{1,249}");
    private static final Pattern SCHEME = Pattern.compile("[A-Za-z0-9._-]{1,16}");
    // ASCII without space, comma and controls.
    static final Pattern KEY_ID = Pattern.compile("[!-+\\--~]{1,255}");
    private static final Pattern KEY_VERSION = Pattern.compile("[!-+\\--~]{0,128}");

    private static final byte[] MAGIC = {(byte) 0xF8, 'S', 'B', 1}; // magic and format version
    private static final int LENGTH_AT = 4;
    private static final int FLAGS_AT = 6;
    private static final int SALT_AT = 7;
    private static final int MAX_WRAPPED_BYTES = 16_384;
    private static final int MAX_HEADER_BYTES = 18_000;

    final byte[] salt;
    final String writer;
    final String scheme;
    final WrappedKey key;

    SessionHeader(byte[] salt, String writer, String scheme, WrappedKey key) {
        this.salt = salt;
        this.writer = writer;
        this.scheme = scheme;
        this.key = key;
    }

    /**
     * Returns all bytes of the session header before the commitment.
     *
     * @throws IllegalArgumentException when a field violates the format.
     */
    byte[] pack() {
        ByteBuffer bytes = ByteBuffer.allocate(MAX_HEADER_BYTES);
        bytes.put(MAGIC).putShort((short) 0).put((byte) 0).put(salt);
        putText(bytes, NAME, key.domain);
        putText(bytes, TOPIC, key.topic);
        putText(bytes, NAME, writer);
        putText(bytes, SCHEME, scheme);
        putText(bytes, KEY_ID, key.keyId);
        putText(bytes, KEY_VERSION, key.version);
        if (key.wrapped.length < 1 || key.wrapped.length > MAX_WRAPPED_BYTES) {
            throw new IllegalArgumentException(
                    "a wrapped key has at most "
                            + MAX_WRAPPED_BYTES
                            + " bytes: list fewer age recipients");
        }
        bytes.putShort((short) key.wrapped.length).put(key.wrapped);
        bytes.putShort(LENGTH_AT, (short) (bytes.position() + COMMITMENT + SIGNATURE));
        return Arrays.copyOf(bytes.array(), bytes.position());
    }

    private static void putText(ByteBuffer bytes, Pattern pattern, String text) {
        if (!pattern.matcher(text).matches()) {
            throw new IllegalArgumentException(
                    text
                            + " is too long for the record format, or has characters that it does "
                            + "not allow");
        }
        bytes.put((byte) text.length()).put(text.getBytes(ISO_8859_1));
    }

    /** Returns the bytes of the session header in a record's value, without parsing its fields. */
    static byte[] split(byte[] value, int from, int length) throws Refusal {
        if (!startsWith(value, from, length, MAGIC.length - 1)) {
            throw new Refusal(
                    "clear",
                    "the record is not encrypted: make its producer encrypt or, during a "
                            + "migration, set strongbox.clear.until.TOPIC");
        }
        if (!startsWith(value, from, length, MAGIC.length)) {
            throw new Refusal(
                    "version",
                    "the record is damaged, or has a newer format than version 1: upgrade "
                            + "kafka-strongbox-messages");
        }
        int headerLength = length < SALT_AT ? length : readHeaderLength(value, from);
        if (headerLength + NONCE + TAG > length) {
            throw new Refusal(
                    "malformed", "the record's value is truncated, and cannot be decrypted");
        }
        return Arrays.copyOfRange(value, from, from + headerLength);
    }

    /** Whether an encrypted message begins at this index, by its magic and its length. */
    static boolean beginsAt(byte[] value, int from) {
        int length = value.length - from;
        if (length < SALT_AT || !startsWith(value, from, length, MAGIC.length)) {
            return false;
        }
        int headerLength = readHeaderLength(value, from);
        return headerLength > SALT_AT + SALT + COMMITMENT + SIGNATURE
                && headerLength + NONCE + TAG <= length;
    }

    private static int readHeaderLength(byte[] value, int from) {
        return (value[from + LENGTH_AT] & 0xFF) << 8 | value[from + LENGTH_AT + 1] & 0xFF;
    }

    private static boolean startsWith(byte[] value, int from, int length, int count) {
        return length >= count && Arrays.equals(value, from, from + count, MAGIC, 0, count);
    }

    /** A parsed session header, with all of its bytes. */
    static final class Parsed {
        final SessionHeader header;
        final byte[] all;

        private Parsed(SessionHeader header, byte[] all) {
            this.header = header;
            this.all = all;
        }

        /** Returns the bytes before the commitment, to which the message key is bound. */
        byte[] bound() {
            return Arrays.copyOf(all, all.length - SIGNATURE - COMMITMENT);
        }

        byte[] commitment() {
            int end = all.length - SIGNATURE;
            return Arrays.copyOfRange(all, end - COMMITMENT, end);
        }
    }

    /** Parses the bytes that {@link #split} returned. */
    static Parsed parse(byte[] data) throws Refusal {
        if (data.length <= FLAGS_AT) {
            throw damaged();
        }
        if (data[FLAGS_AT] != 0) {
            throw new Refusal(
                    "flags",
                    "the record is damaged, or uses a newer feature of the format: upgrade "
                            + "kafka-strongbox-messages");
        }
        if (data.length < SALT_AT + SALT + COMMITMENT + SIGNATURE) {
            throw damaged();
        }
        ByteBuffer fields = ByteBuffer.wrap(data, 0, data.length - COMMITMENT - SIGNATURE);
        fields.position(SALT_AT);
        byte[] salt = readBytes(fields, SALT);
        String domain = readText(fields, NAME);
        String topic = readText(fields, TOPIC);
        String writer = readText(fields, NAME);
        String scheme = readText(fields, SCHEME);
        String keyId = readText(fields, KEY_ID);
        String version = readText(fields, KEY_VERSION);
        byte[] wrapped =
                readBytes(fields, fields.remaining() < 2 ? -1 : fields.getShort() & 0xFFFF);
        if (fields.hasRemaining() || wrapped.length < 1 || wrapped.length > MAX_WRAPPED_BYTES) {
            throw damaged();
        }
        WrappedKey key = new WrappedKey(domain, topic, keyId, version, wrapped);
        return new Parsed(new SessionHeader(salt, writer, scheme, key), data);
    }

    private static String readText(ByteBuffer fields, Pattern pattern) throws Refusal {
        byte[] data = readBytes(fields, fields.hasRemaining() ? fields.get() & 0xFF : -1);
        String text = new String(data, ISO_8859_1);
        if (!pattern.matcher(text).matches()) {
            throw damaged();
        }
        return text;
    }

    /**
     * Reads the next {@code length} bytes. A negative length means that the length field itself is
     * missing.
     */
    private static byte[] readBytes(ByteBuffer fields, int length) throws Refusal {
        if (length < 0 || length > fields.remaining()) {
            throw damaged();
        }
        byte[] data = new byte[length];
        fields.get(data);
        return data;
    }

    private static Refusal damaged() {
        return new Refusal(
                "malformed",
                "the encryption metadata in the record's value is damaged, so it cannot be "
                        + "decrypted");
    }
}

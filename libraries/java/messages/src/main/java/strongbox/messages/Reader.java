package strongbox.messages;

import java.util.Map;

/** Decrypts messages. This is the former name of {@link Decryptor}. */
public final class Reader extends Decryptor {
    Reader(Settings settings) {
        super(settings);
    }

    /** Returns the same instance as {@link Decryptor#of}. */
    public static Reader of(Map<?, ?> properties) {
        return (Reader) Decryptor.of(properties);
    }

    /** The former name of {@link #plaintextCounts}. */
    public Map<String, Long> clearTaken() {
        return plaintextCounts();
    }
}

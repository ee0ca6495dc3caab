package strongbox.messages;

import java.util.Map;

/** Encrypts messages. This is the former name of {@link Encryptor}. */
public final class Writer extends Encryptor {
    Writer(Settings settings) {
        super(settings);
    }

    /** Returns the same instance as {@link Encryptor#of}. */
    public static Writer of(Map<?, ?> properties) {
        return (Writer) Encryptor.of(properties);
    }
}

package strongbox.messages;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.nio.file.Path;
import org.apache.kafka.common.config.ConfigException;
import strongbox.messages.custody.SavedText;
import strongbox.messages.custody.SecretFile;

/**
 * Computes the keyed hash that replaces ciphertext in Kafka Streams' foreign-key joins.
 *
 * <p>For those joins, Streams compares hashes of a serializer's output for a topic that does not
 * exist. Ciphertext of the same message always differs, so Streams gets a keyed hash instead;
 * brokers see a hash of that.
 */
final class JoinHash {
    private static final String TOPIC_SUFFIX = "-topic-vh";
    private static final int MIN_SECRET_BYTES = 32;

    private final byte[] secret; // or null

    JoinHash(Settings settings) {
        String file = settings.all.get(PropertyNames.JOIN_SECRET_FILE);
        secret = file == null ? null : readSecret(Path.of(file));
        if (secret != null && secret.length < MIN_SECRET_BYTES) {
            throw new ConfigException(
                    "join secret "
                            + file
                            + " is shorter than 32 bytes: run openssl rand -base64 32 > "
                            + file);
        }
    }

    /**
     * Reads the secret without surrounding whitespace: not every instance's file may end in a line
     * feed.
     */
    private static byte[] readSecret(Path file) {
        String text = new String(SecretFile.readBytes(file, "join secret"), ISO_8859_1);
        // In UTF-16 the same text would be another secret, and joins would silently lose results.
        if (text.startsWith("\u00FF\u00FE") || text.startsWith("\u00FE\u00FF")) {
            throw new ConfigException("join secret " + file + SavedText.NOT_UTF_8);
        }
        return text.strip().getBytes(ISO_8859_1);
    }

    /**
     * Whether the topic is Streams' pseudo-topic for join hashes. A topic with settings of its own
     * is a real one.
     */
    static boolean isHashTopic(String topic, Settings settings) {
        return topic.endsWith(TOPIC_SUFFIX) && !settings.keys.hasEntry(topic);
    }

    byte[] hash(byte[] message) {
        if (secret == null) {
            throw new ConfigException(
                    PropertyNames.JOIN_SECRET_FILE
                            + " is missing: foreign-key joins need a secret that all instances "
                            + "share");
        }
        return Session.hmac(secret, message);
    }
}

package strongbox.messages;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.util.Iterator;
import java.util.Map;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.config.ConfigException;
import org.apache.kafka.tools.api.RecordReader;

/**
 * Encrypts each line that Kafka's console producer reads, as one message.
 *
 * <pre>
 * kafka-console-producer.sh ... --line-reader strongbox.messages.EncryptingLineReader \
 *   --reader-config messages.properties
 * </pre>
 *
 * <p>{@code parse.key}, {@code key.separator} and {@code null.marker} work as in Kafka's own
 * reader.
 */
public final class EncryptingLineReader implements RecordReader {
    private Encryptor encryptor;
    private String topic;
    private boolean hasKeys;
    private String separator;
    private String nullMarker;

    @Override
    public void configure(Map<String, ?> properties) {
        encryptor = Encryptor.of(properties);
        topic = getString(properties, "topic", null);
        hasKeys = Boolean.parseBoolean(getString(properties, "parse.key", "false"));
        separator = getString(properties, "key.separator", "\t");
        nullMarker = getString(properties, "null.marker", null);
        for (String unsupported : new String[] {"parse.headers", "ignore.error"}) {
            if (Boolean.parseBoolean(getString(properties, unsupported, "false"))) {
                throw new ConfigException(
                        unsupported + " is not supported by EncryptingLineReader: remove it");
            }
        }
    }

    private static String getString(Map<String, ?> properties, String name, String fallback) {
        Object value = properties.get(name);
        return value == null ? fallback : value.toString();
    }

    @Override
    public Iterator<ProducerRecord<byte[], byte[]>> readRecords(InputStream input) {
        InnerSerde.requireConfigured(encryptor, this);
        return new BufferedReader(new InputStreamReader(input, UTF_8))
                .lines()
                .map(this::toRecord)
                .iterator();
    }

    private ProducerRecord<byte[], byte[]> toRecord(String line) {
        if (!hasKeys) {
            return new ProducerRecord<>(topic, encrypt(line));
        }
        int end = line.indexOf(separator);
        if (end < 0) {
            throw new ConfigException(
                    "an input line has no key.separator, which parse.key=true requires");
        }
        return new ProducerRecord<>(
                topic,
                bytes(line.substring(0, end)),
                encrypt(line.substring(end + separator.length())));
    }

    private byte[] encrypt(String message) {
        return encryptor.encrypt(bytes(message), topic);
    }

    private byte[] bytes(String text) {
        return text.equals(nullMarker) ? null : text.getBytes(UTF_8);
    }
}

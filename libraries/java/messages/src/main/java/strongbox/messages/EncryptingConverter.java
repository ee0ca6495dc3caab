package strongbox.messages;

import static strongbox.messages.PropertyNames.CONVERTER;

import java.io.Closeable;
import java.io.IOException;
import java.util.Map;
import java.util.function.Supplier;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.config.ConfigException;
import org.apache.kafka.common.header.Headers;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.data.SchemaAndValue;
import org.apache.kafka.connect.storage.Converter;

/**
 * Encrypts and decrypts record values in Kafka Connect, around an inner converter.
 *
 * <pre>
 * value.converter = strongbox.messages.EncryptingConverter
 * value.converter.strongbox.settings.file = /etc/kafka/messages.properties
 * value.converter.strongbox.converter = org.apache.kafka.connect.json.JsonConverter
 * </pre>
 *
 * <p>{@code strongbox.converter} names the inner one, which gets all properties too. Without a key
 * this converter waits for one, as {@code errors.tolerance} might skip the record.
 */
public final class EncryptingConverter implements Converter, Closeable {
    private final Lifecycle lifecycle = new Lifecycle();
    private Converter inner;
    private Encryptor encryptor; // null for a connector that only reads
    private Decryptor decryptor; // null for one that only writes

    @Override
    public void configure(Map<String, ?> properties, boolean isKey) {
        InnerSerde.refuseKeys(isKey);
        Settings settings = new Settings(properties);
        boolean writes = settings.all.containsKey(PropertyNames.WRITER);
        encryptor = writes ? Encryptor.of(properties) : null;
        decryptor = settings.readsAnyTopic() ? Decryptor.of(properties) : null;
        if (encryptor == null && decryptor == null) {
            throw new ConfigException(
                    "EncryptingConverter needs strongbox.writer for a source connector, or "
                            + "strongbox.writers.TOPIC for a sink connector: set one of them");
        }
        inner = InnerSerde.instantiate(properties, CONVERTER, Converter.class, null);
        inner.configure(properties, false);
        lifecycle.open();
    }

    /** Closes the inner converter, and ends any wait for the key service. */
    @Override
    public void close() throws IOException {
        if (lifecycle.close() && inner instanceof Closeable) {
            ((Closeable) inner).close();
        }
    }

    @Override
    public ConfigDef config() {
        return new ConfigDef();
    }

    @Override
    public byte[] fromConnectData(String topic, Schema schema, Object value) {
        return encrypt(topic, value, () -> inner.fromConnectData(topic, schema, value));
    }

    @Override
    public byte[] fromConnectData(String topic, Headers headers, Schema schema, Object value) {
        return encrypt(topic, value, () -> inner.fromConnectData(topic, headers, schema, value));
    }

    @Override
    public SchemaAndValue toConnectData(String topic, byte[] value) {
        byte[] message = decrypt(topic, value);
        return InnerFailure.guard(topic, inner, () -> inner.toConnectData(topic, message));
    }

    @Override
    public SchemaAndValue toConnectData(String topic, Headers headers, byte[] value) {
        byte[] message = decrypt(topic, value);
        Headers visible = decryptor.filterHeaders(topic, headers);
        return InnerFailure.guard(
                topic,
                inner,
                () -> inner.toConnectData(topic, visible, message),
                failure -> decryptor.describeRemovedHeaders(topic, headers));
    }

    private byte[] encrypt(String topic, Object value, Supplier<byte[]> convert) {
        InnerSerde.requireConfigured(inner, this);
        if (encryptor == null) {
            throw new StoppedError(
                    PropertyNames.WRITER + " is missing: " + Encryptor.READERS_SETTINGS);
        }
        byte[] message = InnerFailure.guard(topic, inner, convert);
        if (value != null) {
            InnerFailure.requireBytes(message, topic, inner);
        }
        return encryptor.encrypt(message, topic, lifecycle.waiter());
    }

    private byte[] decrypt(String topic, byte[] value) {
        InnerSerde.requireConfigured(inner, this);
        if (decryptor == null) {
            String setting = PropertyNames.WRITERS + TopicNames.quotable(topic);
            throw new StoppedError(setting + " is missing: " + Decryptor.WRITERS_SETTINGS);
        }
        return decryptor.decrypt(value, topic, lifecycle.waiter());
    }
}

package strongbox.messages;

import static strongbox.messages.PropertyNames.SERIALIZER;

import java.util.Map;
import java.util.function.Supplier;
import org.apache.kafka.common.ClusterResource;
import org.apache.kafka.common.ClusterResourceListener;
import org.apache.kafka.common.header.Headers;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.serialization.Serializer;

/**
 * Encrypts the record values that an inner serializer returns, by default one for byte arrays.
 *
 * <pre>{@code
 * properties.put("value.serializer", EncryptingSerializer.class);
 * properties.put("strongbox.serializer", StringSerializer.class);
 * properties.put("strongbox.settings.file", "messages.properties");
 * }</pre>
 *
 * <p>{@code strongbox.serializer} names the inner one, which gets all properties too. It never sees
 * null: a tombstone stays null. Its exceptions lose their text, which may quote the message.
 */
public final class EncryptingSerializer<T> implements Serializer<T>, ClusterResourceListener {
    private final Lifecycle lifecycle = new Lifecycle();
    private final boolean createsInner;
    private final boolean waitsForKey; // otherwise it throws NoKeyException
    private volatile Serializer<T> inner;
    private volatile Encryptor encryptor;

    /** Creates a serializer whose inner one is named by {@code strongbox.serializer}. */
    public EncryptingSerializer() {
        this(null, false);
    }

    /** Wraps a serializer that is already configured. Call {@link #configure} before use. */
    public EncryptingSerializer(Serializer<T> inner) {
        this(inner, false);
    }

    EncryptingSerializer(Serializer<T> inner, boolean waitsForKey) {
        this.inner = inner;
        this.waitsForKey = waitsForKey;
        createsInner = inner == null;
    }

    @Override
    @SuppressWarnings("unchecked")
    public synchronized void configure(Map<String, ?> properties, boolean isKey) {
        InnerSerde.refuseKeys(isKey);
        Encryptor configured = Encryptor.of(properties);
        if (createsInner && !lifecycle.isOpen()) {
            Serializer<T> created =
                    InnerSerde.instantiate(
                            properties, SERIALIZER, Serializer.class, ByteArraySerializer.class);
            created.configure(properties, false);
            inner = created;
        }
        encryptor = configured;
        lifecycle.open();
    }

    @Override
    public byte[] serialize(String topic, T data) {
        return encrypt(topic, data, () -> inner.serialize(topic, data));
    }

    @Override
    public byte[] serialize(String topic, Headers headers, T data) {
        InnerFailure.withholdExceptionHeaders(headers);
        return encrypt(topic, data, () -> inner.serialize(topic, headers, data));
    }

    private byte[] encrypt(String topic, T data, Supplier<byte[]> serialize) {
        if (data == null) {
            return null;
        }
        InnerSerde.requireConfigured(encryptor, this);
        byte[] message =
                InnerFailure.guard(topic, inner, serialize, failure -> adviseOn(failure, data));
        InnerFailure.requireBytes(message, topic, inner);
        return waitsForKey
                ? encryptor.encrypt(message, topic, lifecycle.waiter())
                : encryptor.encrypt(message, topic);
    }

    private static String adviseOn(Throwable failure, Object data) {
        if (!(failure instanceof ClassCastException)) {
            return "";
        }
        return String.format(
                ". The message is a %s: check that %s names a serializer for that class",
                data.getClass().getTypeName(), SERIALIZER);
    }

    /** Passes the cluster's ID on to the inner serializer, if that asks for it. */
    @Override
    public void onUpdate(ClusterResource cluster) {
        if (inner instanceof ClusterResourceListener) {
            ((ClusterResourceListener) inner).onUpdate(cluster);
        }
    }

    /**
     * Closes the inner serializer, once there was a close for each {@link #configure}. Another
     * producer can use this object afterwards.
     */
    @Override
    public synchronized void close() {
        if (lifecycle.close() && inner != null) {
            inner.close();
        }
    }
}

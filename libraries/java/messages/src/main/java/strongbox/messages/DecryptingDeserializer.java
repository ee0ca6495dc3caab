package strongbox.messages;

import static strongbox.messages.PropertyNames.DESERIALIZER;

import java.nio.ByteBuffer;
import java.util.Map;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Supplier;
import org.apache.kafka.common.ClusterResource;
import org.apache.kafka.common.ClusterResourceListener;
import org.apache.kafka.common.header.Header;
import org.apache.kafka.common.header.Headers;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.Deserializer;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Decrypts record values and passes them to an inner deserializer, by default one for byte arrays.
 *
 * <pre>{@code
 * properties.put("value.deserializer", DecryptingDeserializer.class);
 * properties.put("strongbox.deserializer", StringDeserializer.class);
 * properties.put("strongbox.settings.file", "messages.properties");
 * properties.put("enable.auto.commit", false);
 * }</pre>
 *
 * <p>{@code strongbox.deserializer} names the inner one. It gets all properties, but only the
 * record headers that {@code strongbox.headers} lists: some deserializers choose a class by a
 * header, and brokers can change headers. Its exceptions lose their text, which may quote the
 * message.
 */
public final class DecryptingDeserializer<T> implements Deserializer<T>, ClusterResourceListener {
    private static final Logger LOG = LoggerFactory.getLogger(DecryptingDeserializer.class);

    private final Lifecycle lifecycle = new Lifecycle();
    private final boolean createsInner;
    private volatile Deserializer<T> inner;
    private volatile Decryptor decryptor;
    private volatile boolean autoCommits;

    /** Creates a deserializer whose inner one is named by {@code strongbox.deserializer}. */
    public DecryptingDeserializer() {
        this(null);
    }

    /** Wraps a deserializer that is already configured. Call {@link #configure} before use. */
    public DecryptingDeserializer(Deserializer<T> inner) {
        this.inner = inner;
        createsInner = inner == null;
    }

    @Override
    @SuppressWarnings("unchecked")
    public synchronized void configure(Map<String, ?> properties, boolean isKey) {
        InnerSerde.refuseKeys(isKey);
        Decryptor configured = Decryptor.of(properties);
        if (createsInner && !lifecycle.isOpen()) {
            Deserializer<T> created =
                    InnerSerde.instantiate(
                            properties,
                            DESERIALIZER,
                            Deserializer.class,
                            ByteArrayDeserializer.class);
            created.configure(properties, false);
            inner = created;
        }
        decryptor = configured;
        // Clients that share this object may differ, and any that auto-commits must be protected.
        autoCommits = isAutoCommitting(properties) || autoCommits && lifecycle.isOpen();
        lifecycle.open();
    }

    private static boolean isAutoCommitting(Map<String, ?> properties) {
        String setting = String.valueOf(properties.get("enable.auto.commit"));
        return properties.get("group.id") != null && !setting.strip().equalsIgnoreCase("false");
    }

    @Override
    public T deserialize(String topic, byte[] data) {
        if (data == null) {
            return null;
        }
        byte[] message = decrypt(data, 0, data.length, topic);
        T value = InnerFailure.guard(topic, inner, () -> inner.deserialize(topic, message));
        return InnerFailure.requireValue(value, message, topic, inner, () -> "");
    }

    @Override
    public T deserialize(String topic, Headers headers, byte[] data) {
        return data == null ? null : deserialize(topic, headers, ByteBuffer.wrap(data));
    }

    /** The variant that newer consumers call; the buffer is a slice of a whole batch. */
    @Override
    public T deserialize(String topic, Headers headers, ByteBuffer data) {
        if (data == null) {
            return null;
        }
        if (!data.hasArray()) {
            byte[] value = new byte[data.remaining()];
            data.duplicate().get(value);
            return deserialize(topic, headers, value);
        }
        int from = data.arrayOffset() + data.position();
        byte[] message = decrypt(data.array(), from, data.remaining(), topic);
        Headers visible = decryptor.filterHeaders(topic, headers);
        Header[] given = visible.toArray();
        Supplier<String> advice = () -> decryptor.describeRemovedHeaders(topic, headers);
        T value =
                InnerFailure.guard(
                        topic,
                        inner,
                        () -> inner.deserialize(topic, visible, message),
                        failure -> advice.get());
        InnerFailure.requireValue(value, message, topic, inner, advice);
        InnerFailure.requireNoErrorHeader(given, visible, topic, inner);
        return value;
    }

    /**
     * Decrypts a value. With auto-commit, it blocks forever instead of throwing
     * {@link StoppedError}.
     *
     * <p>The error leaves the consumer after it has advanced in other partitions, so auto-commit
     * would commit records that were never delivered.
     */
    private byte[] decrypt(byte[] data, int from, int length, String topic) {
        InnerSerde.requireConfigured(decryptor, this);
        try {
            return decryptor.decrypt(data, from, length, topic, lifecycle.waiter());
        } catch (StoppedError e) {
            if (autoCommits) {
                blockForever(e);
            }
            throw e;
        }
    }

    private static void blockForever(StoppedError cause) {
        String message =
                cause.getMessage()
                        + ". Now this consumer blocks until its process is killed, because closing "
                        + "it would auto-commit records that were never delivered: set "
                        + "enable.auto.commit=false to get an error instead";
        if (LOG.isErrorEnabled()) {
            LOG.error("{}", message);
        } else { // as without an SLF4J binding
            System.err.println(message);
        }
        while (true) {
            LockSupport.park();
            Thread.interrupted(); // or it would not park again
        }
    }

    /** Passes the cluster's ID on to the inner deserializer, if that asks for it. */
    @Override
    public void onUpdate(ClusterResource cluster) {
        if (inner instanceof ClusterResourceListener) {
            ((ClusterResourceListener) inner).onUpdate(cluster);
        }
    }

    /**
     * Closes the inner deserializer and ends any wait for the key service, once there was a close
     * for each {@link #configure}. Another consumer can use this object afterwards.
     */
    @Override
    public synchronized void close() {
        if (lifecycle.close() && inner != null) {
            inner.close();
        }
    }
}

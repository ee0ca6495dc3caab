package strongbox.messages;

import static strongbox.messages.PropertyNames.DESERIALIZER;

import java.nio.ByteBuffer;
import java.util.Map;
import java.util.function.Supplier;
import org.apache.kafka.common.ClusterResource;
import org.apache.kafka.common.ClusterResourceListener;
import org.apache.kafka.common.header.Header;
import org.apache.kafka.common.header.Headers;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.Deserializer;

/**
 * Decrypts record values and passes them to an inner deserializer, by default one for byte arrays.
 *
 * <pre>{@code
 * properties.put("value.deserializer", DecryptingDeserializer.class);
 * properties.put("strongbox.deserializer", StringDeserializer.class);
 * properties.put("strongbox.settings.file", "messages.properties");
 * properties.put("enable.auto.commit", false);
 * properties.put("auto.offset.reset", "earliest");
 * }</pre>
 *
 * <p>{@code strongbox.deserializer} names the inner one. It gets all properties, but only the
 * record headers that {@code strongbox.headers} lists: some deserializers choose a class by a
 * header, and brokers can change headers. Its exceptions lose their text, which may quote the
 * message.
 *
 * <p>To pass it to a consumer as an object, first call {@link #configure} with all of that
 * consumer's properties. Share consumers are refused.
 */
public final class DecryptingDeserializer<T> implements Deserializer<T>, ClusterResourceListener {
    private final Lifecycle lifecycle = new Lifecycle();
    private final ThreadLocal<Boolean> isThreadChecked = new ThreadLocal<>();
    private final boolean createsInner;
    private volatile Deserializer<T> inner;
    private volatile Decryptor decryptor;
    private volatile boolean mayAutoCommit;

    /** Creates a deserializer whose inner one is named by {@code strongbox.deserializer}. */
    public DecryptingDeserializer() {
        this(null);
    }

    /** Wraps a deserializer that is already configured. Call {@link #configure} before use. */
    public DecryptingDeserializer(Deserializer<T> inner) {
        this.inner = inner;
        createsInner = inner == null;
    }

    /**
     * Configures this deserializer with all properties of its consumer.
     *
     * @throws org.apache.kafka.common.config.ConfigException when a setting is invalid, or the
     *     consumer could lose records.
     */
    @Override
    public void configure(Map<String, ?> properties, boolean isKey) {
        InnerSerde.refuseKeys(isKey);
        ConsumerSafety.requireSafeProperties(properties);
        configureWithoutConsumer(properties, isKey);
    }

    /** Configures it for Kafka Streams and the console, which deserialize after their poll. */
    @SuppressWarnings("unchecked")
    synchronized void configureWithoutConsumer(Map<String, ?> properties, boolean isKey) {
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
        mayAutoCommit =
                ConsumerSafety.mayAutoCommit(properties) || mayAutoCommit && lifecycle.isOpen();
        lifecycle.open();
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

    /** Decrypts a value. A consumer that may auto-commit blocks in place of a StoppedError. */
    private byte[] decrypt(byte[] data, int from, int length, String topic) {
        InnerSerde.requireConfigured(decryptor, this);
        if (isThreadChecked.get() == null) {
            ConsumerSafety.refuseShareConsumer();
            PlaintextGuard.requireInStreamsThread();
            isThreadChecked.set(true);
        }
        try {
            return decryptor.decrypt(data, from, length, topic, lifecycle.waiter());
        } catch (StoppedError e) {
            if (mayAutoCommit && Callers.isConsumer()) {
                ConsumerSafety.blockForever(e);
            }
            throw e;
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

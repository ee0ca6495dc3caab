package strongbox.messages;

import static strongbox.messages.PropertyNames.DESERIALIZER;

import java.nio.ByteBuffer;
import java.util.Map;
import java.util.function.Supplier;
import org.apache.kafka.common.ClusterResource;
import org.apache.kafka.common.ClusterResourceListener;
import org.apache.kafka.common.errors.SerializationException;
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
 * properties.put("interceptor.classes", PlaintextGuard.class.getName());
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
 * consumer's properties. Share consumers and auto-commit are refused.
 */
public final class DecryptingDeserializer<T> implements Deserializer<T>, ClusterResourceListener {
    private final Lifecycle lifecycle = new Lifecycle();
    private final boolean createsInner;
    private volatile Deserializer<T> inner;
    private volatile Decryptor decryptor;
    /** Has a value in each thread whose caller has been checked. */
    private volatile ThreadLocal<CurrentPoll> polls = new ThreadLocal<>();
    private volatile boolean refusesConsumers;
    private volatile boolean seesEndOfPoll;
    private volatile int closes;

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
        open(properties, true);
    }

    /** Configures it for Kafka Streams and the console, which deserialize after their poll. */
    void configureWithoutConsumer(Map<String, ?> properties, boolean isKey) {
        InnerSerde.refuseKeys(isKey);
        open(properties, ConsumerSafety.isSafeInAnyGroup(properties));
    }

    @SuppressWarnings("unchecked")
    private synchronized void open(Map<String, ?> properties, boolean isSafeInConsumer) {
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
        refusesConsumers = !isSafeInConsumer;
        boolean hasGuard =
                PlaintextGuard.namesClass(
                        properties.get("interceptor.classes"), PlaintextGuard.class);
        // Clients that share this object may differ.
        seesEndOfPoll = hasGuard && (seesEndOfPoll || !lifecycle.isOpen());
        lifecycle.open();
    }

    @Override
    public T deserialize(String topic, byte[] data) {
        if (data == null) {
            return null;
        }
        checkCaller();
        byte[] message = decryptor.decrypt(data, 0, data.length, topic, lifecycle.waiter());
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
        CurrentPoll poll = polls.get();
        if (poll != null && poll.hasFailedIn(this) && isCalledByConsumer()) {
            poll.blockForever();
        }
        try {
            poll = poll == null ? checkCaller() : poll;
            T value = read(topic, headers, data);
            if (seesEndOfPoll) {
                poll.noteValueOf(this);
            }
            return value;
        } catch (Error e) {
            if (isCalledByConsumer()) {
                protectRecordsFrom(e);
            }
            throw e;
        }
    }

    private static boolean isCalledByConsumer() {
        return Callers.isConsumerDirectlyAbove(DecryptingDeserializer.class);
    }

    /** Throws an exception in place of the Error if the poll has records. See {@link CurrentPoll}. */
    private void protectRecordsFrom(Error error) {
        CurrentPoll poll = CurrentPoll.ofThisThread();
        if (poll.hasFailedIn(this)) { // the caller was refused, and has polled again
            poll.blockForever();
        }
        if (seesEndOfPoll && poll.canDeferFailureOf(this)) {
            throw new SerializationException("this record is read again in the next poll", error);
        }
        int closesBefore = closes;
        poll.fail(this, error, () -> closes == closesBefore);
    }

    private T read(String topic, Headers headers, ByteBuffer data) {
        int from = data.arrayOffset() + data.position();
        byte[] message =
                decryptor.decrypt(data.array(), from, data.remaining(), topic, lifecycle.waiter());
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

    /** Refuses an unsafe caller at a thread's first record, and returns that thread's poll. */
    private CurrentPoll checkCaller() {
        InnerSerde.requireConfigured(decryptor, this);
        CurrentPoll poll = polls.get();
        if (poll == null) {
            ConsumerSafety.refuseShareConsumer();
            if (refusesConsumers) {
                ConsumerSafety.refuseConsumer();
            }
            PlaintextGuard.requireInStreamsThread();
            poll = CurrentPoll.ofThisThread();
            polls.set(poll);
        }
        return poll;
    }

    /** Passes the cluster's ID on to the inner deserializer, if that asks for it. */
    @Override
    public void onUpdate(ClusterResource cluster) {
        if (refusesConsumers) {
            polls = new ThreadLocal<>(); // a consumer has taken this object, so check again
        }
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
        closes++;
        if (lifecycle.close() && inner != null) {
            inner.close();
        }
    }
}

package strongbox.messages;

import java.util.HashMap;
import java.util.Map;
import org.apache.kafka.common.serialization.Deserializer;
import org.apache.kafka.common.serialization.Serde;
import org.apache.kafka.common.serialization.Serializer;

/**
 * Encrypts and decrypts record values in Kafka Streams, with {@link EncryptingSerializer} and
 * {@link DecryptingDeserializer}.
 *
 * <pre>{@code
 * Serde<Long> amounts = new EncryptingSerde<>(Serdes.Long(), properties);
 * builder.stream("orders", Consumed.with(Serdes.String(), amounts));
 * }</pre>
 *
 * <p>Without a key it waits for one, as Streams' error handlers might skip the record. The
 * application needs {@link PlaintextGuard}, which its bundle's properties name.
 *
 * <p>A plain consumer that uses its deserializer is stopped, unless the serde's properties have
 * {@code enable.auto.commit=false} and an {@code auto.offset.reset}.
 */
public final class EncryptingSerde<T> implements Serde<T> {
    private final EncryptingSerializer<T> serializer;
    private final DecryptingDeserializer<T> deserializer;

    /** For {@code default.value.serde}. */
    public EncryptingSerde() {
        serializer = new EncryptingSerializer<>(null, true);
        deserializer = new DecryptingDeserializer<>();
    }

    /**
     * For {@code Consumed.with} and similar methods.
     *
     * @param inner converts messages to and from bytes; already configured.
     * @param properties the application's, as a {@link java.util.Properties} or another map.
     */
    public EncryptingSerde(Serde<T> inner, Map<?, ?> properties) {
        serializer = new EncryptingSerializer<>(inner.serializer(), true);
        deserializer = new DecryptingDeserializer<>(inner.deserializer());
        Map<String, Object> byName = new HashMap<>();
        properties.forEach((name, value) -> byName.put(String.valueOf(name), value));
        configure(byName, false);
    }

    @Override
    public void configure(Map<String, ?> properties, boolean isKey) {
        serializer.configure(properties, isKey);
        deserializer.configureWithoutConsumer(properties, isKey);
    }

    @Override
    public Serializer<T> serializer() {
        return serializer;
    }

    @Override
    public Deserializer<T> deserializer() {
        return deserializer;
    }

    @Override
    public void close() {
        serializer.close();
        deserializer.close();
    }
}

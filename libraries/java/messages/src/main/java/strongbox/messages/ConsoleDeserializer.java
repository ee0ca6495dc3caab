package strongbox.messages;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.Arrays;
import java.util.HashMap;
import java.util.Map;
import org.apache.kafka.common.header.Headers;
import org.apache.kafka.common.serialization.Deserializer;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * Decrypts record values for Kafka's console consumer, which passes the text {@code null} when a
 * record has no value. In the file of {@code --formatter-config}:
 *
 * <pre>
 * value.deserializer = strongbox.messages.ConsoleDeserializer
 * value.deserializer.strongbox.settings.file = messages.properties
 * </pre>
 *
 * <p>It returns strings unless {@code strongbox.deserializer} says otherwise.
 */
public final class ConsoleDeserializer implements Deserializer<Object> {
    private static final String NULL = "null";

    private final DecryptingDeserializer<Object> inner = new DecryptingDeserializer<>();

    @Override
    public void configure(Map<String, ?> properties, boolean isKey) {
        Map<String, Object> withDefaults = new HashMap<>(properties);
        withDefaults.putIfAbsent(PropertyNames.DESERIALIZER, StringDeserializer.class);
        inner.configure(withDefaults, isKey);
    }

    @Override
    public Object deserialize(String topic, byte[] data) {
        return isNull(data) ? NULL : inner.deserialize(topic, data);
    }

    @Override
    public Object deserialize(String topic, Headers headers, byte[] data) {
        return isNull(data) ? NULL : inner.deserialize(topic, headers, data);
    }

    private static boolean isNull(byte[] data) {
        return data == null || Arrays.equals(data, NULL.getBytes(UTF_8));
    }

    @Override
    public void close() {
        inner.close();
    }
}

package strongbox.messages;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.Arrays;
import java.util.HashMap;
import java.util.Map;
import java.util.function.Supplier;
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
 * <p>It returns strings unless {@code strongbox.deserializer} says otherwise. At a record that it
 * cannot read, it ends the process: after an exception, the tool would commit that record.
 */
public final class ConsoleDeserializer implements Deserializer<Object> {
    private static final String NULL = "null";
    private static final String SKIP_OPTION = "--skip-message-on-error";

    private final DecryptingDeserializer<Object> inner = new DecryptingDeserializer<>();
    private boolean isInConsole;

    @Override
    public void configure(Map<String, ?> properties, boolean isKey) {
        Map<String, Object> withDefaults = new HashMap<>(properties);
        withDefaults.putIfAbsent(PropertyNames.DESERIALIZER, StringDeserializer.class);
        isInConsole = Callers.isConsoleConsumer();
        if (!isInConsole) {
            inner.configure(withDefaults, isKey);
            return;
        }
        try {
            ConsumerSafety.refuseShareConsumer();
            inner.configureWithoutConsumer(withDefaults, isKey);
        } catch (RuntimeException | StoppedError e) {
            // The tool would go on without a deserializer, and commit the ciphertext as read.
            exitWithoutCommit(e.getMessage());
        }
    }

    @Override
    public Object deserialize(String topic, byte[] data) {
        return read(data, () -> inner.deserialize(topic, data));
    }

    @Override
    public Object deserialize(String topic, Headers headers, byte[] data) {
        return read(data, () -> inner.deserialize(topic, headers, data));
    }

    private Object read(byte[] data, Supplier<Object> deserialize) {
        if (data == null || Arrays.equals(data, NULL.getBytes(UTF_8))) {
            return NULL;
        }
        try {
            return deserialize.get();
        } catch (Error e) {
            if (isInConsole) {
                exitWithoutCommit(e.getMessage());
            }
            throw e;
        } catch (RuntimeException e) {
            if (isInConsole && !System.getProperty("sun.java.command", "").contains(SKIP_OPTION)) {
                exitWithoutCommit(e.getMessage() + ". To skip such records, add " + SKIP_OPTION);
            }
            throw e;
        }
    }

    private static void exitWithoutCommit(String message) {
        System.out.flush();
        System.err.println(message);
        Runtime.getRuntime().halt(1); // exit() would wait for the tool to close its consumer
    }

    @Override
    public void close() {
        inner.close();
    }
}

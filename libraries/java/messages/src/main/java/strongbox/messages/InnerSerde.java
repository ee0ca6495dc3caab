package strongbox.messages;

import java.util.Map;
import org.apache.kafka.common.config.ConfigException;

/** Instantiates the inner serializer, deserializer or converter that an encrypting one wraps. */
final class InnerSerde {
    private InnerSerde() {}

    /**
     * Returns a new instance of the class that a setting names.
     *
     * @param setting the property whose value is the class or its name.
     * @param fallback the class if the setting is absent; null if the setting is required.
     */
    static <T> T instantiate(
            Map<String, ?> properties, String setting, Class<T> type, Class<?> fallback) {
        Object value = properties.get(setting);
        if (value == null && fallback == null) {
            throw new ConfigException(
                    setting
                            + " is missing: set it to the class that converts messages to and from "
                            + "bytes");
        }
        try {
            Class<?> innerClass = value == null ? fallback : classOf(value);
            return type.cast(innerClass.getDeclaredConstructor().newInstance());
        } catch (ReflectiveOperationException | ClassCastException | LinkageError e) {
            throw new ConfigException(
                    setting
                            + " = "
                            + value
                            + ": the class is not on the class path, cannot be instantiated, or is "
                            + "not a "
                            + type.getSimpleName());
        }
    }

    private static Class<?> classOf(Object value) throws ClassNotFoundException {
        if (value instanceof Class) {
            return (Class<?>) value;
        }
        String name = value.toString().strip();
        ClassLoader contextLoader = Thread.currentThread().getContextClassLoader();
        if (contextLoader != null) {
            try {
                return Class.forName(name, true, contextLoader);
            } catch (ClassNotFoundException e) {
                // Fall back to this library's class loader.
            }
        }
        return Class.forName(name);
    }

    /**
     * Rejects the use of an instance that was never configured. Kafka's clients configure only
     * those that they create themselves.
     *
     * @param state a field that {@code configure} sets.
     */
    static void requireConfigured(Object state, Object instance) {
        if (state == null) {
            throw new ConfigException(
                    instance.getClass().getSimpleName()
                            + " has no settings: call configure() with the client's properties "
                            + "on an instance that you create with new");
        }
    }

    /**
     * Rejects use for record keys: they decide partitioning and compaction, which ciphertext would
     * break.
     */
    static void refuseKeys(boolean isKey) {
        if (isKey) {
            throw new ConfigException(
                    "record keys cannot be encrypted: configure this class for values only, and "
                            + "keep secrets out of keys");
        }
    }
}

package strongbox.messages;

import java.lang.ref.WeakReference;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.function.Function;

/**
 * Caches one encryptor or decryptor for each set of settings, while it is in use.
 *
 * <p>Kafka creates many serializers in a process; if each had its own data keys, they would flood
 * the key service.
 */
final class InstanceCache<T> {
    private final Function<Settings, T> factory;
    private final Map<Map<String, String>, WeakReference<T>> instances = new HashMap<>();

    InstanceCache(Function<Settings, T> factory) {
        this.factory = factory;
    }

    synchronized T of(Map<?, ?> properties) {
        Objects.requireNonNull(properties, "properties is null: pass the strongbox.* settings");
        instances.values().removeIf(reference -> reference.get() == null);
        Map<String, String> identity = Settings.identity(properties);
        WeakReference<T> cached = instances.get(identity);
        T instance = cached == null ? null : cached.get();
        if (instance == null) {
            instance = factory.apply(new Settings(properties));
            instances.put(identity, new WeakReference<>(instance));
        }
        return instance;
    }

    synchronized List<T> all() {
        List<T> all = new ArrayList<>();
        for (WeakReference<T> reference : instances.values()) {
            T instance = reference.get();
            if (instance != null) {
                all.add(instance);
            }
        }
        return all;
    }
}

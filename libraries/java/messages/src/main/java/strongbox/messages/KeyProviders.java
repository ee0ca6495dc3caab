package strongbox.messages;

import java.util.HashMap;
import java.util.Map;
import java.util.ServiceConfigurationError;
import java.util.ServiceLoader;
import org.apache.kafka.common.config.ConfigException;
import strongbox.messages.custody.KeyProvider;

/** Loads the key providers that the settings need. */
final class KeyProviders {
    private KeyProviders() {}

    /**
     * Returns a provider for each scheme among the keys.
     *
     * @throws ConfigException when a provider's library or one of its settings is missing.
     */
    static Map<String, KeyProvider> create(
            Settings settings, Iterable<KeyName> keys, boolean reading) {
        Map<String, KeyProvider> byScheme = new HashMap<>();
        for (KeyName key : keys) {
            byScheme.computeIfAbsent(key.scheme, scheme -> create(settings, scheme, reading));
        }
        return byScheme;
    }

    private static KeyProvider create(Settings settings, String scheme, boolean reading) {
        ClassLoader loader = KeyProvider.class.getClassLoader();
        try {
            for (KeyProvider.Factory factory :
                    ServiceLoader.load(KeyProvider.Factory.class, loader)) {
                if (factory.scheme().equals(scheme)) {
                    return new OutageReportingProvider(factory.create(settings.all, reading));
                }
            }
        } catch (LinkageError | ServiceConfigurationError e) {
            // The provider's jar is on the class path, but its dependencies are not.
        }
        throw new ConfigException(
                String.format(
                        "the key provider %s needs kafka-strongbox-messages-%s and its libraries "
                                + "on the class path",
                        scheme, scheme.split("-")[0]));
    }
}

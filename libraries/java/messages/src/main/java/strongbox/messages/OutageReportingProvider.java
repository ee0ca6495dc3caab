package strongbox.messages;

import strongbox.messages.custody.DataKey;
import strongbox.messages.custody.KeyProvider;
import strongbox.messages.custody.KeyProviderException;
import strongbox.messages.custody.WrappedKey;

/**
 * Wraps a key provider and reports its unexpected exceptions as outages.
 *
 * <p>If they propagated, they would look like a bad record, which error handlers skip.
 */
final class OutageReportingProvider implements KeyProvider {
    private final KeyProvider provider;

    OutageReportingProvider(KeyProvider provider) {
        this.provider = provider;
    }

    @Override
    public DataKey newKey(String keyId, String domain, String topic) throws KeyProviderException {
        try {
            return provider.newKey(keyId, domain, topic);
        } catch (RuntimeException e) {
            throw asOutage(e, keyId);
        }
    }

    @Override
    public byte[] unwrap(WrappedKey key) throws KeyProviderException {
        try {
            return provider.unwrap(key);
        } catch (RuntimeException e) {
            throw asOutage(e, key.keyId);
        }
    }

    /**
     * Returns an outage that names the exception's class but omits its message, which comes from
     * other code.
     */
    private static KeyProviderException asOutage(RuntimeException e, String keyId) {
        return new KeyProviderException(
                KeyProviderException.Kind.UNAVAILABLE,
                String.format(
                        "the request for key %s failed with %s: check the key provider's jars on "
                                + "the class path, and its settings",
                        keyId, e.getClass().getName()));
    }
}

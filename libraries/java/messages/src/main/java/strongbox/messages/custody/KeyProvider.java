package strongbox.messages.custody;

import java.util.Map;

/**
 * A key provider, which creates and unwraps data keys. Each call may come from any thread, and may
 * wait some seconds for a key service.
 */
public interface KeyProvider {
    DataKey newKey(String keyId, String domain, String topic) throws KeyProviderException;

    /**
     * Returns the plaintext of a data key. Called only for a key ID that the settings accept, from
     * a session header with a valid signature.
     */
    byte[] unwrap(WrappedKey key) throws KeyProviderException;

    /** Creates the key providers of one scheme. Found by {@link java.util.ServiceLoader}. */
    interface Factory {
        /** Returns the scheme's name, as stored in a record's session header. */
        String scheme();

        /**
         * Creates a key provider.
         *
         * @param settings all properties that begin with {@code strongbox.}
         * @param reading whether it will unwrap data keys rather than create them.
         * @throws org.apache.kafka.common.config.ConfigException when a setting is missing or
         *     invalid.
         */
        KeyProvider create(Map<String, String> settings, boolean reading);
    }
}

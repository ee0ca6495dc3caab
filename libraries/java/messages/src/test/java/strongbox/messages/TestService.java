package strongbox.messages;

import java.util.Arrays;
import java.util.HashMap;
import java.util.Map;
import java.util.function.Supplier;
import strongbox.messages.custody.DataKey;
import strongbox.messages.custody.KeyProvider;
import strongbox.messages.custody.KeyProviderException;
import strongbox.messages.custody.SystemRandom;
import strongbox.messages.custody.WrappedKey;

/** A fake key service whose responses the test chooses. It records what it wrapped. */
final class TestService implements KeyProvider {
    /**
     * The provider for all test settings. It is found before Vault's, as tests come first on the
     * class path.
     */
    public static final class Factory implements KeyProvider.Factory {
        static TestService service;

        @Override
        public String scheme() {
            return "vault";
        }

        @Override
        public KeyProvider create(Map<String, String> settings, boolean reading) {
            return service;
        }
    }

    /** Null while the service is available. */
    Supplier<KeyProviderException.Kind> failure = () -> null;

    String version = "1";
    int createdKeys;
    int opened;
    private final Map<String, byte[]> keys = new HashMap<>();

    @Override
    public synchronized DataKey newKey(String keyId, String domain, String topic)
            throws KeyProviderException {
        createdKeys++;
        answer();
        byte[] key = SystemRandom.bytes(DataKey.LENGTH);
        byte[] wrapped = {(byte) (createdKeys >> 8), (byte) createdKeys};
        keys.put(Arrays.toString(wrapped), key);
        return new DataKey(key, version, wrapped);
    }

    @Override
    public synchronized byte[] unwrap(WrappedKey key) throws KeyProviderException {
        opened++;
        answer();
        return keys.get(Arrays.toString(key.wrapped));
    }

    void failWith(KeyProviderException.Kind kind) {
        failure = () -> kind;
    }

    private void answer() throws KeyProviderException {
        KeyProviderException.Kind kind = failure.get();
        if (kind != null) {
            throw new KeyProviderException(kind, "the service says " + kind);
        }
    }
}

package strongbox.messages;

import java.util.Arrays;
import java.util.HashMap;
import java.util.Map;
import java.util.function.Supplier;
import strongbox.messages.custody.Custodian;
import strongbox.messages.custody.DataKey;
import strongbox.messages.custody.NotServed;
import strongbox.messages.custody.SystemRandom;
import strongbox.messages.custody.WrappedKey;

/** A fake key service whose responses the test chooses. It records what it wrapped. */
final class TestService implements Custodian {
    /**
     * The provider for all test settings. It is found before Vault's, as tests come first on the
     * class path.
     */
    public static final class Provider implements Custodian.Provider {
        static TestService service;

        @Override
        public String scheme() {
            return "vault";
        }

        @Override
        public Custodian custodian(Map<String, String> settings, boolean reading) {
            return service;
        }
    }

    /** Null while the service is available. */
    Supplier<NotServed.Meaning> failure = () -> null;

    String version = "1";
    int createdKeys;
    int opened;
    private final Map<String, byte[]> keys = new HashMap<>();

    @Override
    public synchronized DataKey newKey(String keyId, String domain, String topic) throws NotServed {
        createdKeys++;
        answer();
        byte[] key = SystemRandom.bytes(DataKey.LENGTH);
        byte[] wrapped = {(byte) (createdKeys >> 8), (byte) createdKeys};
        keys.put(Arrays.toString(wrapped), key);
        return new DataKey(key, version, wrapped);
    }

    @Override
    public synchronized byte[] unwrap(WrappedKey key) throws NotServed {
        opened++;
        answer();
        return keys.get(Arrays.toString(key.wrapped));
    }

    void failWith(NotServed.Meaning meaning) {
        failure = () -> meaning;
    }

    private void answer() throws NotServed {
        NotServed.Meaning meaning = failure.get();
        if (meaning != null) {
            throw new NotServed(meaning, "the service says " + meaning);
        }
    }
}

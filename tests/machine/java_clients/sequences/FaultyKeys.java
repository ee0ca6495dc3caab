import java.util.Map;
import strongbox.messages.custody.DataKey;
import strongbox.messages.custody.KeyProvider;
import strongbox.messages.custody.KeyProviderException;
import strongbox.messages.custody.SystemRandom;
import strongbox.messages.custody.WrappedKey;

/** A key service that fails when the sequence of the calling thread draws that. */
public final class FaultyKeys implements KeyProvider.Factory, KeyProvider {
    @Override
    public String scheme() {
        return "vault";
    }

    @Override
    public KeyProvider create(Map<String, String> settings, boolean reading) {
        return this;
    }

    @Override
    public DataKey newKey(String keyId, String domain, String topic) {
        byte[] key = SystemRandom.bytes(DataKey.LENGTH);
        return new DataKey(key, "1", key.clone());
    }

    @Override
    public byte[] unwrap(WrappedKey key) throws KeyProviderException {
        if (Sequence.CURRENT.get().drawOutage()) {
            throw new KeyProviderException(KeyProviderException.Kind.UNAVAILABLE, "it is down");
        }
        return key.wrapped.clone();
    }
}

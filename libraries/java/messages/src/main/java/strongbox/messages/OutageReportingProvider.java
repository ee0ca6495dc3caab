package strongbox.messages;

import strongbox.messages.custody.Custodian;
import strongbox.messages.custody.DataKey;
import strongbox.messages.custody.NotServed;
import strongbox.messages.custody.WrappedKey;

/**
 * Wraps a key provider and reports its unexpected exceptions as outages.
 *
 * <p>If they propagated, they would look like a bad record, which error handlers skip.
 */
final class OutageReportingProvider implements Custodian {
    private final Custodian provider;

    OutageReportingProvider(Custodian provider) {
        this.provider = provider;
    }

    @Override
    public DataKey newKey(String keyId, String domain, String topic) throws NotServed {
        try {
            return provider.newKey(keyId, domain, topic);
        } catch (RuntimeException e) {
            throw asOutage(e, keyId);
        }
    }

    @Override
    public byte[] unwrap(WrappedKey key) throws NotServed {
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
    private static NotServed asOutage(RuntimeException e, String keyId) {
        return new NotServed(
                NotServed.Meaning.UNAVAILABLE,
                String.format(
                        "the request for key %s failed with %s: check the key provider's jars on "
                                + "the class path, and its settings",
                        keyId, e.getClass().getName()));
    }
}

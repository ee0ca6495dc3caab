package strongbox.messages.custody;

/**
 * A wrapped data key as stored in a session header, with the domain, topic and key that
 * it is bound to.
 */
public final class WrappedKey {
    public final String domain;
    public final String topic;
    public final String keyId;
    public final String version;
    public final byte[] wrapped;

    public WrappedKey(String domain, String topic, String keyId, String version, byte[] wrapped) {
        this.domain = domain;
        this.topic = topic;
        this.keyId = keyId;
        this.version = version;
        this.wrapped = wrapped;
    }
}

package strongbox.messages.custody;

/** A new data key, in plaintext ({@code open}) and wrapped. */
public final class DataKey {
    public static final int LENGTH = 32;

    public final byte[] open;
    public final String version;
    public final byte[] wrapped;

    /**
     * Holds both forms of a data key.
     *
     * @param version the version of the wrapping key; may be empty.
     */
    public DataKey(byte[] open, String version, byte[] wrapped) {
        this.open = open;
        this.version = version;
        this.wrapped = wrapped;
    }
}

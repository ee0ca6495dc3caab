package strongbox.messages.custody;

import java.security.NoSuchAlgorithmException;
import java.security.SecureRandom;

/** Random bytes of the operating system, where Java offers them. */
public final class SystemRandom {
    private static final SecureRandom SOURCE = source();

    private SystemRandom() {}

    /**
     * Bytes from Java's buffer, which a snapshot copies. Only for the nonces of records: a restored
     * process begins a new session, and so has another key for them.
     */
    public static byte[] bytes(int count) {
        byte[] bytes = new byte[count];
        SOURCE.nextBytes(bytes);
        return bytes;
    }

    /**
     * Bytes that no other process has, even when both were restored from one snapshot: Java keeps
     * some of those above for a moment, and none of these.
     */
    public static byte[] unbuffered(int count) {
        return SOURCE.generateSeed(count);
    }

    private static SecureRandom source() {
        for (String name : new String[] {"NativePRNGNonBlocking", "Windows-PRNG"}) {
            try {
                return SecureRandom.getInstance(name);
            } catch (NoSuchAlgorithmException e) {
                // Another operating system's.
            }
        }
        return new SecureRandom(); // such as that of a FIPS provider
    }
}

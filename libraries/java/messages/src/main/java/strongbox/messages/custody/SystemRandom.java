package strongbox.messages.custody;

import java.security.NoSuchAlgorithmException;
import java.security.SecureRandom;

/** Provides random bytes from the operating system's generator, where Java offers it. */
public final class SystemRandom {
    private static final SecureRandom SOURCE = source();

    private SystemRandom() {}

    /**
     * Returns bytes from Java's buffer, which a snapshot copies. Only for the nonces of records: a
     * restored process begins a new session, and so uses them with another key.
     */
    public static byte[] bytes(int count) {
        byte[] bytes = new byte[count];
        SOURCE.nextBytes(bytes);
        return bytes;
    }

    /**
     * Returns bytes that no other process has, even one restored from the same snapshot: unlike
     * those of {@link #bytes}, Java never buffers them.
     */
    public static byte[] unbuffered(int count) {
        return SOURCE.generateSeed(count);
    }

    private static SecureRandom source() {
        for (String name : new String[] {"NativePRNGNonBlocking", "Windows-PRNG"}) {
            try {
                return SecureRandom.getInstance(name);
            } catch (NoSuchAlgorithmException e) {
                // This algorithm belongs to another operating system.
            }
        }
        return new SecureRandom(); // such as that of a FIPS provider
    }
}

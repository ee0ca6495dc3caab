package strongbox.messages;

import java.nio.ByteBuffer;
import java.security.PrivateKey;
import java.security.SecureRandom;
import java.security.SecureRandomSpi;
import java.util.Objects;
import strongbox.messages.custody.SystemRandom;

/**
 * A random generator for one ECDSA signature or key, which stays safe when a snapshot is restored
 * twice.
 *
 * <p>Two signatures with the same nonce disclose the private key, and Java's own generators repeat
 * themselves after such a restore.
 *
 * <p>Its bytes are HMAC-SHA256 of a counter, under a seed that is drawn from the operating system
 * for this one use. The private key and the message go into the seed too, so different messages get
 * different nonces even when the snapshot restored the operating system's generator.
 */
final class HedgedRandom extends SecureRandom {
    private static final int SEED_BYTES = 32;

    private HedgedRandom(byte[] seed) {
        super(new Expansion(seed), null);
    }

    static SecureRandom fresh() {
        return new HedgedRandom(SystemRandom.unbuffered(SEED_BYTES));
    }

    static SecureRandom forSignature(PrivateKey key, byte[] message) {
        // A provider that does not export its keys, as for PKCS#11, generates its own nonces.
        byte[] secret = Objects.requireNonNullElse(key.getEncoded(), new byte[0]);
        return new HedgedRandom(Session.hmac(SystemRandom.unbuffered(SEED_BYTES), secret, message));
    }

    /** Expands a seed into a stream of bytes. */
    private static final class Expansion extends SecureRandomSpi {
        private byte[] seed;
        private long counter;

        Expansion(byte[] seed) {
            this.seed = seed;
        }

        @Override
        protected void engineNextBytes(byte[] bytes) {
            for (ByteBuffer rest = ByteBuffer.wrap(bytes); rest.hasRemaining(); ) {
                byte[] number = ByteBuffer.allocate(Long.BYTES).putLong(counter++).array();
                byte[] block = Session.hmac(seed, number);
                rest.put(block, 0, Math.min(block.length, rest.remaining()));
            }
        }

        @Override
        protected void engineSetSeed(byte[] more) {
            seed = Session.hmac(engineGenerateSeed(SEED_BYTES), more);
        }

        @Override
        protected byte[] engineGenerateSeed(int count) {
            byte[] bytes = new byte[count];
            engineNextBytes(bytes);
            return bytes;
        }
    }
}

package strongbox.messages;

import java.math.BigInteger;
import java.nio.ByteBuffer;

/**
 * Converts a P-256 signature between a session header's form, r and s concatenated, and DER: the
 * only form that every security provider has. Each length in it is below 128, so it takes one byte.
 */
final class DerSignature {
    private static final byte SEQUENCE = 0x30;
    private static final byte INTEGER = 0x02;
    private static final int NUMBER_BYTES = SessionHeader.SIGNATURE / 2;

    private DerSignature() {}

    static byte[] encode(BigInteger r, BigInteger s) {
        byte[] first = r.toByteArray();
        byte[] second = s.toByteArray();
        int length = 2 + first.length + 2 + second.length;
        ByteBuffer der = ByteBuffer.allocate(2 + length).put(SEQUENCE).put((byte) length);
        der.put(INTEGER).put((byte) first.length).put(first);
        der.put(INTEGER).put((byte) second.length).put(second);
        return der.array();
    }

    /** Returns r and s of a signature that this JVM has made. It is not for untrusted input. */
    static byte[] decode(byte[] der) {
        byte[] both = new byte[SessionHeader.SIGNATURE];
        int end = 2;
        for (int number = 1; number <= 2; number++) {
            int length = der[end + 1];
            end += 2 + length;
            int kept = Math.min(length, NUMBER_BYTES); // without the byte for the sign
            System.arraycopy(der, end - kept, both, number * NUMBER_BYTES - kept, kept);
        }
        return both;
    }
}

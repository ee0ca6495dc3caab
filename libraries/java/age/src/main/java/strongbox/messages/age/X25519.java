package strongbox.messages.age;

import com.exceptionfactory.jagged.bech32.Bech32;
import com.exceptionfactory.jagged.bech32.Bech32Address;
import java.math.BigInteger;
import java.security.GeneralSecurityException;
import java.security.InvalidKeyException;
import java.security.KeyFactory;
import java.security.spec.NamedParameterSpec;
import java.security.spec.XECPrivateKeySpec;
import java.security.spec.XECPublicKeySpec;
import java.util.Arrays;
import javax.crypto.KeyAgreement;

/** X25519 operations of the JDK, on keys in age's encodings: 32 bytes, or Bech32. */
final class X25519 {
    static final int LENGTH = 32;
    private static final String RECIPIENT = "age";
    private static final byte[] BASE_POINT = Arrays.copyOf(new byte[] {9}, LENGTH);

    private X25519() {}

    /**
     * Returns the result of the key agreement.
     *
     * @throws InvalidKeyException when the public key is a point of low order.
     */
    static byte[] sharedSecret(byte[] privateKey, byte[] publicKey)
            throws GeneralSecurityException {
        byte[] bigEndian = new byte[LENGTH];
        for (int index = 0; index < LENGTH; index++) {
            bigEndian[index] = publicKey[LENGTH - 1 - index];
        }
        BigInteger u = new BigInteger(1, bigEndian).clearBit(255); // as RFC 7748 asks
        NamedParameterSpec curve = NamedParameterSpec.X25519;
        KeyFactory keys = KeyFactory.getInstance("X25519");
        KeyAgreement agreement = KeyAgreement.getInstance("X25519");
        agreement.init(keys.generatePrivate(new XECPrivateKeySpec(curve, privateKey)));
        agreement.doPhase(keys.generatePublic(new XECPublicKeySpec(curve, u)), true);
        return agreement.generateSecret();
    }

    static byte[] publicKey(byte[] privateKey) throws GeneralSecurityException {
        return sharedSecret(privateKey, BASE_POINT);
    }

    /** Returns the public key that a recipient ({@code age1…}) encodes. */
    static byte[] parseRecipient(String text) throws InvalidKeyException {
        Bech32Address address = Bech32.getDecoder().decode(text);
        if (!RECIPIENT.contentEquals(address.getHumanReadablePart())
                || address.getData().length != LENGTH) {
            throw new InvalidKeyException("not an age recipient");
        }
        return address.getData();
    }

    static String recipient(byte[] privateKey) throws GeneralSecurityException {
        return Bech32.getEncoder().encode(RECIPIENT, publicKey(privateKey)).toString();
    }

    static String identity(byte[] privateKey) {
        return Bech32.getEncoder().encode("AGE-SECRET-KEY-", privateKey).toString();
    }
}

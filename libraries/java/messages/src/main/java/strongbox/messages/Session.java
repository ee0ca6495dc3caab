package strongbox.messages;

import static java.nio.charset.StandardCharsets.US_ASCII;

import java.math.BigInteger;
import java.security.GeneralSecurityException;
import java.security.MessageDigest;
import java.security.PrivateKey;
import java.security.ProviderException;
import java.security.Signature;
import java.security.interfaces.ECPublicKey;
import java.util.Arrays;
import javax.crypto.AEADBadTagException;
import javax.crypto.BadPaddingException;
import javax.crypto.Cipher;
import javax.crypto.Mac;
import javax.crypto.spec.GCMParameterSpec;
import javax.crypto.spec.SecretKeySpec;
import strongbox.messages.custody.SystemRandom;

/** Encrypts and decrypts the records that share one session header and message key. */
final class Session {
    private static final byte[] LABEL = "strongbox message 1".getBytes(US_ASCII);
    private static final String SIGNATURE_ALGORITHM = "SHA256withECDSA";
    private static final int TAG_BITS = 8 * SessionHeader.TAG;

    // Creating a Cipher for each record would take longer than encrypting the record.
    private static final ThreadLocal<Cipher> CIPHER = ThreadLocal.withInitial(Session::newCipher);

    final byte[] header;
    private final SecretKeySpec key;

    private Session(byte[] header, byte[] key) {
        this.header = header;
        this.key = new SecretKeySpec(key, "AES");
    }

    /** Creates and signs a new session for a writer. */
    static Session begin(SessionHeader header, byte[] dataKey, PrivateKey signer) {
        byte[] bound = header.pack();
        byte[] derived = derive(dataKey, header.salt, bound);
        byte[] signed = concat(bound, Arrays.copyOfRange(derived, 32, 64));
        try {
            Signature signature = Signature.getInstance(SIGNATURE_ALGORITHM);
            signature.initSign(signer, HedgedRandom.forSignature(signer, signed));
            signature.update(signed);
            byte[] numbers = DerSignature.decode(signature.sign());
            return new Session(concat(signed, numbers), Arrays.copyOf(derived, 32));
        } catch (GeneralSecurityException | ProviderException e) {
            throw providerFailure(e);
        }
    }

    /**
     * Returns the session of a record that was read, or null if the data key does not match the
     * session header's commitment.
     */
    static Session open(SessionHeader.Parsed parsed, byte[] dataKey) {
        byte[] derived = derive(dataKey, parsed.header.salt, parsed.bound());
        byte[] commitment = Arrays.copyOfRange(derived, 32, 64);
        return MessageDigest.isEqual(commitment, parsed.commitment())
                ? new Session(parsed.all, Arrays.copyOf(derived, 32))
                : null;
    }

    /** Whether the session header's signature verifies with this writer's public key. */
    static boolean isSigned(SessionHeader.Parsed parsed, ECPublicKey writer) {
        int end = parsed.all.length - SessionHeader.SIGNATURE;
        int half = SessionHeader.SIGNATURE / 2;
        BigInteger r = new BigInteger(1, parsed.all, end, half);
        BigInteger s = new BigInteger(1, parsed.all, end + half, half);
        // Java 15 to 17.0.2 accept an all-zero signature for any key.
        if (r.min(s).signum() == 0 || r.max(s).compareTo(writer.getParams().getOrder()) >= 0) {
            return false;
        }
        try {
            Signature signature = Signature.getInstance(SIGNATURE_ALGORITHM);
            signature.initVerify(writer);
            signature.update(parsed.all, 0, end);
            return signature.verify(DerSignature.encode(r, s));
        } catch (GeneralSecurityException | ProviderException e) {
            throw providerFailure(e);
        }
    }

    /** Returns a record's value: the session header, a nonce and the encrypted message. */
    byte[] encrypt(byte[] message) {
        byte[] nonce = SystemRandom.bytes(SessionHeader.NONCE);
        int start = header.length + SessionHeader.NONCE;
        byte[] value = new byte[Math.addExact(start + SessionHeader.TAG, message.length)];
        System.arraycopy(header, 0, value, 0, header.length);
        System.arraycopy(nonce, 0, value, header.length, SessionHeader.NONCE);
        try {
            Cipher cipher = CIPHER.get();
            cipher.init(Cipher.ENCRYPT_MODE, key, new GCMParameterSpec(TAG_BITS, nonce));
            cipher.doFinal(message, 0, message.length, value, start);
        } catch (GeneralSecurityException | ProviderException e) {
            throw providerFailure(e);
        }
        return value;
    }

    /** Whether a record's value begins with this session's header and has room for a message. */
    boolean matchesHeader(byte[] value, int from, int length) {
        return length >= header.length + SessionHeader.NONCE + SessionHeader.TAG
                && Arrays.equals(header, 0, header.length, value, from, from + header.length);
    }

    /** Returns the message in a value for which {@link #matchesHeader} is true. */
    byte[] decrypt(byte[] value, int from, int length) throws AEADBadTagException {
        int nonceOffset = from + header.length;
        int sealedLength = length - header.length - SessionHeader.NONCE;
        try {
            Cipher cipher = CIPHER.get();
            cipher.init(
                    Cipher.DECRYPT_MODE,
                    key,
                    new GCMParameterSpec(TAG_BITS, value, nonceOffset, SessionHeader.NONCE));
            // The provider allocates the result, as SunPKCS11 wants room for the tag too.
            return cipher.doFinal(value, nonceOffset + SessionHeader.NONCE, sealedLength);
        } catch (BadPaddingException e) { // providers need not throw its subclass for a wrong tag
            throw new AEADBadTagException();
        } catch (GeneralSecurityException | ProviderException e) {
            throw providerFailure(e);
        }
    }

    /** HKDF-SHA256 (RFC 5869) for 64 bytes: the message key and the commitment. */
    private static byte[] derive(byte[] dataKey, byte[] salt, byte[] bound) {
        byte[] info = concat(LABEL, sha256(bound));
        byte[] extracted = hmac(salt, dataKey);
        byte[] first = hmac(extracted, info, new byte[] {1});
        return concat(first, hmac(extracted, first, info, new byte[] {2}));
    }

    private static byte[] sha256(byte[] data) {
        try {
            return MessageDigest.getInstance("SHA-256").digest(data);
        } catch (GeneralSecurityException | ProviderException e) {
            throw providerFailure(e);
        }
    }

    static byte[] hmac(byte[] key, byte[]... parts) {
        try {
            Mac mac = Mac.getInstance("HmacSHA256");
            mac.init(new SecretKeySpec(key, "HmacSHA256"));
            for (byte[] part : parts) {
                mac.update(part);
            }
            return mac.doFinal();
        } catch (GeneralSecurityException | ProviderException e) {
            throw providerFailure(e);
        }
    }

    private static byte[] concat(byte[] first, byte[] second) {
        byte[] both = Arrays.copyOf(first, first.length + second.length);
        System.arraycopy(second, 0, both, first.length, second.length);
        return both;
    }

    private static Cipher newCipher() {
        try {
            return Cipher.getInstance("AES/GCM/NoPadding");
        } catch (GeneralSecurityException | ProviderException e) {
            throw providerFailure(e);
        }
    }

    /**
     * Wraps a failure of the JVM's provider in an Error: the record is not at fault, so no handler
     * may skip it.
     */
    private static StoppedError providerFailure(Exception e) {
        return new StoppedError(
                "a cryptographic operation failed in this JVM's security provider: " + e);
    }
}

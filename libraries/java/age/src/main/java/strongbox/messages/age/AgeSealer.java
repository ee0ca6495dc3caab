package strongbox.messages.age;

import static java.nio.charset.StandardCharsets.US_ASCII;

import java.io.ByteArrayOutputStream;
import java.security.GeneralSecurityException;
import java.util.Base64;
import java.util.List;
import javax.crypto.Cipher;
import javax.crypto.Mac;
import javax.crypto.spec.IvParameterSpec;
import javax.crypto.spec.SecretKeySpec;
import strongbox.messages.custody.SystemRandom;

/**
 * Writes an age file (version 1, X25519 recipients, one chunk) with the JDK's algorithms.
 *
 * <p>Jagged cannot be given a random generator. Two processes that were restored from one snapshot
 * would get the same file key and nonce from its own, and so encrypt two data keys with one key
 * stream.
 */
final class AgeSealer {
    private static final int FILE_KEY_BYTES = 16;
    private static final int NONCE_BYTES = 16;

    private AgeSealer() {}

    /** Returns an age file with the data key, encrypted to the recipients' public keys. */
    static byte[] seal(byte[] key, List<byte[]> recipients) throws GeneralSecurityException {
        byte[] fileKey = SystemRandom.unbuffered(FILE_KEY_BYTES);
        StringBuilder text = new StringBuilder(AgeFile.VERSION).append('\n');
        for (byte[] recipient : recipients) {
            text.append(stanza(fileKey, recipient));
        }
        byte[] header = ascii(text.append("---").toString());
        // HMAC pads its key with zeros, so this is HKDF's empty salt, which the JDK would refuse.
        byte[] mac = hmac(hkdf(fileKey, new byte[1], "header"), header);
        byte[] nonce = SystemRandom.unbuffered(NONCE_BYTES);
        byte[] payload = encrypt(hkdf(fileKey, nonce, "payload"), true, key);
        return concat(header, ascii(" " + base64(mac) + "\n"), nonce, payload);
    }

    private static String stanza(byte[] fileKey, byte[] recipient) throws GeneralSecurityException {
        byte[] ephemeral = SystemRandom.unbuffered(X25519.LENGTH);
        byte[] share = X25519.publicKey(ephemeral);
        byte[] secret = X25519.sharedSecret(ephemeral, recipient);
        byte[] wrapKey = hkdf(secret, concat(share, recipient), AgeFile.VERSION + "/X25519");
        byte[] body = encrypt(wrapKey, false, fileKey);
        return "-> X25519 " + base64(share) + "\n" + base64(body) + "\n";
    }

    /**
     * Encrypts with ChaCha20-Poly1305. Each key is used once, so the nonce is zero except for the
     * flag of a payload's last chunk.
     */
    private static byte[] encrypt(byte[] key, boolean isLastChunk, byte[] content)
            throws GeneralSecurityException {
        byte[] nonce = new byte[12];
        nonce[11] = (byte) (isLastChunk ? 1 : 0);
        Cipher cipher = Cipher.getInstance("ChaCha20-Poly1305");
        cipher.init(
                Cipher.ENCRYPT_MODE,
                new SecretKeySpec(key, "ChaCha20"),
                new IvParameterSpec(nonce));
        return cipher.doFinal(content);
    }

    /** HKDF-SHA256 (RFC 5869) for 32 bytes. */
    private static byte[] hkdf(byte[] key, byte[] salt, String info)
            throws GeneralSecurityException {
        return hmac(hmac(salt, key), concat(ascii(info), new byte[] {1}));
    }

    private static byte[] hmac(byte[] key, byte[] data) throws GeneralSecurityException {
        Mac mac = Mac.getInstance("HmacSHA256");
        mac.init(new SecretKeySpec(key, "HmacSHA256"));
        return mac.doFinal(data);
    }

    private static String base64(byte[] data) {
        return Base64.getEncoder().withoutPadding().encodeToString(data);
    }

    private static byte[] ascii(String text) {
        return text.getBytes(US_ASCII);
    }

    private static byte[] concat(byte[]... parts) {
        ByteArrayOutputStream all = new ByteArrayOutputStream();
        for (byte[] part : parts) {
            all.writeBytes(part);
        }
        return all.toByteArray();
    }
}

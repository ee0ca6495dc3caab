package strongbox.messages;

import static java.nio.charset.StandardCharsets.US_ASCII;

import java.math.BigInteger;
import java.nio.file.Path;
import java.security.AlgorithmParameters;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.PrivateKey;
import java.security.interfaces.ECKey;
import java.security.interfaces.ECPublicKey;
import java.security.spec.ECGenParameterSpec;
import java.security.spec.ECParameterSpec;
import java.security.spec.PKCS8EncodedKeySpec;
import java.security.spec.X509EncodedKeySpec;
import java.util.Base64;
import org.apache.kafka.common.config.ConfigException;
import strongbox.messages.custody.SecretFile;

/** Parses the ECDSA P-256 keys with which writers sign their sessions. */
final class SigningKeys {
    private static final ECGenParameterSpec P256 = new ECGenParameterSpec("secp256r1");
    // The DER of PKCS#8's version 0, and of the algorithm id-ecPublicKey with the curve P-256.
    private static final String PKCS8_P256 = "020100301306072a8648ce3d020106082a8648ce3d030107";
    private static final String BEGIN = "-----BEGIN PRIVATE KEY-----";
    private static final String END = "-----END PRIVATE KEY-----";

    private SigningKeys() {}

    /**
     * Parses a public key from {@code strongbox.writers}; returns null if it is no valid P-256 key.
     */
    static ECPublicKey publicKey(String text) {
        try {
            X509EncodedKeySpec data = new X509EncodedKeySpec(Base64.getDecoder().decode(text));
            ECPublicKey key = (ECPublicKey) KeyFactory.getInstance("EC").generatePublic(data);
            return isP256(key) ? key : null;
        } catch (GeneralSecurityException | IllegalArgumentException e) {
            return null;
        }
    }

    /** Reads a private key from an unencrypted PKCS#8 PEM file. */
    static PrivateKey privateKey(Path file) {
        String text = new String(SecretFile.read(file, "signing key"), US_ASCII);
        int begin = text.indexOf(BEGIN);
        int end = text.indexOf(END);
        if (begin >= 0 && end > begin) {
            try {
                byte[] data =
                        Base64.getMimeDecoder().decode(text.substring(begin + BEGIN.length(), end));
                PrivateKey key =
                        KeyFactory.getInstance("EC").generatePrivate(new PKCS8EncodedKeySpec(data));
                // A key inside a PKCS#11 token does not show its curve.
                if (key instanceof ECKey ? isP256((ECKey) key) : isNamedP256(data)) {
                    return key;
                }
            } catch (GeneralSecurityException | IllegalArgumentException e) {
                // Reported below, without quoting the file.
            }
        }
        throw new ConfigException(
                "signing key "
                        + file
                        + " is not an unencrypted P-256 private key in PEM (PKCS#8): check "
                        + "strongbox.writer.key.file");
    }

    private static boolean isNamedP256(byte[] pkcs8) {
        return new BigInteger(1, pkcs8).toString(16).matches("30(81)?.." + PKCS8_P256 + ".*");
    }

    private static boolean isP256(ECKey key) throws GeneralSecurityException {
        AlgorithmParameters parameters = AlgorithmParameters.getInstance("EC");
        parameters.init(P256);
        ECParameterSpec expected = parameters.getParameterSpec(ECParameterSpec.class);
        ECParameterSpec actual = key.getParams();
        return actual.getCurve().equals(expected.getCurve())
                && actual.getGenerator().equals(expected.getGenerator())
                && actual.getOrder().equals(expected.getOrder());
    }
}

package strongbox.messages;

import static java.nio.charset.StandardCharsets.US_ASCII;

import java.io.IOException;
import java.nio.file.FileAlreadyExistsException;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyException;
import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.security.spec.ECGenParameterSpec;
import java.util.Base64;
import strongbox.messages.custody.NewSecretFile;

/**
 * Command-line tool that creates the key with which a writer signs its sessions. It needs no other
 * library.
 */
public final class NewSigningKey {
    private static final String NAME = "[A-Za-z0-9._-]{1,64}";

    private NewSigningKey() {}

    /** Writes the private key to a new file and prints {@code NAME:PUBLICKEY}, for readers. */
    public static void main(String[] arguments) throws GeneralSecurityException {
        if (arguments.length != 2 || !arguments[0].matches(NAME)) {
            fail(
                    "usage: java -jar kafka-strongbox-messages.jar NAME FILE\ncreates a producer's "
                            + "signing key; NAME is 1 to 64 letters, digits, '.', '_' or '-'");
            return;
        }
        try {
            System.out.println(arguments[0] + ":" + create(Path.of(arguments[1])));
        } catch (FileAlreadyExistsException e) {
            fail(arguments[1] + " exists already, and is never overwritten: choose another file");
        } catch (KeyException e) {
            fail(e.getMessage());
        } catch (IOException e) {
            fail(
                    arguments[1]
                            + " cannot be written: check that its directory exists and is "
                            + "writable");
        }
    }

    /**
     * Writes a new private key to the file.
     *
     * @return the public key, in the form for {@code strongbox.writers}.
     * @throws IOException when the file exists or cannot be written.
     * @throws KeyException when the JVM's security provider does not export private keys.
     */
    public static String create(Path file) throws IOException, GeneralSecurityException {
        KeyPair pair = generate();
        byte[] pkcs8 = pair.getPrivate().getEncoded();
        if (pkcs8 == null) {
            throw new KeyException(
                    "this JVM's security provider does not export private keys, as NSS in FIPS "
                            + "mode: run python -m strongbox_messages writer NAME FILE instead");
        }
        String body = Base64.getMimeEncoder(64, new byte[] {'\n'}).encodeToString(pkcs8);
        String pem = "-----BEGIN PRIVATE KEY-----\n" + body + "\n-----END PRIVATE KEY-----\n";
        NewSecretFile.create(file, pem.getBytes(US_ASCII));
        return Base64.getEncoder().encodeToString(pair.getPublic().getEncoded());
    }

    private static KeyPair generate() throws GeneralSecurityException {
        ECGenParameterSpec curve = new ECGenParameterSpec("secp256r1");
        KeyPairGenerator generator = KeyPairGenerator.getInstance("EC");
        try {
            generator.initialize(curve, HedgedRandom.fresh());
            return generator.generateKeyPair();
        } catch (AssertionError unapproved) {
            // Bouncy Castle in approved-only mode accepts only its own random generators.
            generator.initialize(curve);
            return generator.generateKeyPair();
        }
    }

    private static void fail(String message) {
        System.err.println(message);
        System.exit(1);
    }
}

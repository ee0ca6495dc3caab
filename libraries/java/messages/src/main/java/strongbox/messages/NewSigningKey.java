package strongbox.messages;

import static java.nio.charset.StandardCharsets.US_ASCII;

import java.io.IOException;
import java.nio.file.FileAlreadyExistsException;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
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
     */
    public static String create(Path file) throws IOException, GeneralSecurityException {
        KeyPairGenerator generator = KeyPairGenerator.getInstance("EC");
        generator.initialize(new ECGenParameterSpec("secp256r1"), HedgedRandom.fresh());
        KeyPair pair = generator.generateKeyPair();
        String body =
                Base64.getMimeEncoder(64, new byte[] {'\n'})
                        .encodeToString(pair.getPrivate().getEncoded());
        String pem = "-----BEGIN PRIVATE KEY-----\n" + body + "\n-----END PRIVATE KEY-----\n";
        NewSecretFile.create(file, pem.getBytes(US_ASCII));
        return Base64.getEncoder().encodeToString(pair.getPublic().getEncoded());
    }

    private static void fail(String message) {
        System.err.println(message);
        System.exit(1);
    }
}

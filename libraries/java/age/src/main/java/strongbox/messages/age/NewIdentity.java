package strongbox.messages.age;

import static java.nio.charset.StandardCharsets.US_ASCII;

import java.io.IOException;
import java.nio.file.FileAlreadyExistsException;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import strongbox.messages.custody.NewSecretFile;
import strongbox.messages.custody.SystemRandom;

/** Command-line tool that creates a reader's age identity. */
public final class NewIdentity {
    private NewIdentity() {}

    /** Writes the identity to a new file and prints its recipient, for writers. */
    public static void main(String[] arguments) throws GeneralSecurityException {
        if (arguments.length != 1) {
            fail(
                    "usage: java -jar kafka-strongbox-messages-age.jar FILE\ncreates a consumer's "
                            + "age identity");
            return;
        }
        if (!AgeFile.isSupported()) {
            fail(AgeFile.UNSUPPORTED_JVM);
            return;
        }
        try {
            System.out.println(create(Path.of(arguments[0])));
        } catch (FileAlreadyExistsException e) {
            fail(arguments[0] + " exists already, and is never overwritten: choose another file");
        } catch (IOException e) {
            fail(
                    arguments[0]
                            + " cannot be written: check that its directory exists and is "
                            + "writable");
        }
    }

    public static String create(Path file) throws IOException, GeneralSecurityException {
        byte[] key = SystemRandom.unbuffered(X25519.LENGTH);
        String recipient = X25519.recipient(key);
        String text = "# public key: " + recipient + "\n" + X25519.identity(key) + "\n";
        NewSecretFile.create(file, text.getBytes(US_ASCII));
        return recipient;
    }

    private static void fail(String message) {
        System.err.println(message);
        System.exit(1);
    }
}

package strongbox.messages.age;

import com.exceptionfactory.jagged.RecipientStanzaReader;
import com.exceptionfactory.jagged.framework.stream.StandardDecryptingChannelFactory;
import com.exceptionfactory.jagged.x25519.X25519RecipientStanzaReaderFactory;
import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.channels.Channels;
import java.nio.channels.ReadableByteChannel;
import java.security.GeneralSecurityException;
import java.util.List;
import strongbox.messages.custody.DataKey;

/** Decrypts a binary age file that contains a data key. */
final class AgeFile {
    static final String VERSION = "age-encryption.org/v1";
    static final String UNSUPPORTED_JVM =
            "age needs X25519 and ChaCha20-Poly1305, which this JVM does not provide, as in FIPS "
                    + "mode: use a key in AWS KMS or Vault instead";

    private AgeFile() {}

    /** Returns the file's plaintext, cut off one byte beyond the length of a data key. */
    static byte[] open(byte[] file, List<RecipientStanzaReader> identities)
            throws GeneralSecurityException, IOException {
        if (!AgeSyntax.isWellFormed(file)) {
            throw new IOException("not an age file with a data key");
        }
        ByteBuffer plaintext = ByteBuffer.allocate(DataKey.LENGTH + 1);
        try (ReadableByteChannel content =
                new StandardDecryptingChannelFactory()
                        .newDecryptingChannel(
                                Channels.newChannel(new ByteArrayInputStream(file)), identities)) {
            while (plaintext.hasRemaining() && content.read(plaintext) >= 0) {}
        }
        byte[] key = new byte[plaintext.position()];
        plaintext.flip().get(key);
        return key;
    }

    /**
     * Whether this JVM can decrypt an age file that it has encrypted. If not, a file that fails to
     * decrypt may be intact.
     */
    static boolean isSupported() {
        try {
            byte[] key = new byte[X25519.LENGTH]; // a test key that protects nothing
            RecipientStanzaReader identity =
                    X25519RecipientStanzaReaderFactory.newRecipientStanzaReader(
                            X25519.identity(key));
            open(AgeSealer.seal(key, List.of(X25519.publicKey(key))), List.of(identity));
            return true;
        } catch (GeneralSecurityException | IOException | RuntimeException e) {
            return false;
        }
    }
}

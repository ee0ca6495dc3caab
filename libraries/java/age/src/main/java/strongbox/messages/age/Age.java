package strongbox.messages.age;

import static java.nio.charset.StandardCharsets.US_ASCII;

import com.exceptionfactory.jagged.RecipientStanzaReader;
import com.exceptionfactory.jagged.UnsupportedRecipientStanzaException;
import java.io.IOException;
import java.math.BigInteger;
import java.security.GeneralSecurityException;
import java.security.MessageDigest;
import java.util.List;
import java.util.Map;
import java.util.TreeSet;
import strongbox.messages.custody.DataKey;
import strongbox.messages.custody.KeyProvider;
import strongbox.messages.custody.KeyProviderException;
import strongbox.messages.custody.SystemRandom;
import strongbox.messages.custody.WrappedKey;

/**
 * The key provider {@code age}: writers wrap data keys to public recipients, and readers unwrap
 * them with identities. It needs no key service.
 *
 * <p>Calls are synchronized, as Jagged does not document its keys as thread-safe.
 */
final class Age implements KeyProvider {
    /** The public keys of the readers of one age key. */
    static final class Recipients {
        final String version;
        final List<byte[]> publicKeys;

        Recipients(List<String> texts, List<byte[]> publicKeys) {
            this.version = version(texts);
            this.publicKeys = publicKeys;
        }

        /** Returns a hash of the set of recipients, regardless of order and duplicates. */
        private static String version(List<String> texts) {
            byte[] joined = String.join("\n", new TreeSet<>(texts)).getBytes(US_ASCII);
            try {
                byte[] hash = MessageDigest.getInstance("SHA-256").digest(joined);
                return String.format("%064x", new BigInteger(1, hash)).substring(0, 16);
            } catch (GeneralSecurityException e) {
                throw new IllegalStateException(
                        "a cryptographic operation failed in this JVM's security provider", e);
            }
        }
    }

    private final Map<String, Recipients> recipients; // by key id
    private final List<RecipientStanzaReader> identities;

    Age(Map<String, Recipients> recipients, List<RecipientStanzaReader> identities) {
        this.recipients = recipients;
        this.identities = identities;
    }

    @Override
    public synchronized DataKey newKey(String keyId, String domain, String topic) {
        Recipients readers = recipients.get(keyId);
        byte[] key = SystemRandom.unbuffered(DataKey.LENGTH);
        try {
            return new DataKey(key, readers.version, AgeSealer.seal(key, readers.publicKeys));
        } catch (GeneralSecurityException e) {
            throw new IllegalStateException(
                    "a cryptographic operation failed in this JVM's security provider", e);
        }
    }

    @Override
    public synchronized byte[] unwrap(WrappedKey key) throws KeyProviderException {
        String description = "age key " + key.keyId + " (" + key.version + ")";
        try {
            return AgeFile.open(key.wrapped, identities);
        } catch (GeneralSecurityException | IOException | RuntimeException e) {
            if (!AgeFile.isSupported()) {
                throw new KeyProviderException(
                        KeyProviderException.Kind.UNAVAILABLE,
                        description + ": " + AgeFile.UNSUPPORTED_JVM);
            }
            if (e instanceof UnsupportedRecipientStanzaException) {
                throw new KeyProviderException(
                        KeyProviderException.Kind.DENIED,
                        description
                                + ": no identity matches the recipients of the data key: add the "
                                + "identity of one of them to strongbox.age.identity.file and "
                                + "restart");
            }
            throw new KeyProviderException(
                    KeyProviderException.Kind.DAMAGED,
                    description + ": the wrapped data key is damaged");
        }
    }
}

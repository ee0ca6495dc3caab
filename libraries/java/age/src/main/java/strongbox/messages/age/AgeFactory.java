package strongbox.messages.age;

import static java.nio.charset.StandardCharsets.US_ASCII;

import com.exceptionfactory.jagged.RecipientStanzaReader;
import com.exceptionfactory.jagged.x25519.X25519RecipientStanzaReaderFactory;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.config.ConfigException;
import strongbox.messages.custody.KeyProvider;
import strongbox.messages.custody.SecretFile;

/** Creates the {@code age} key provider from a writer's recipients or a reader's identities. */
public final class AgeFactory implements KeyProvider.Factory {
    private static final String RECIPIENTS = "strongbox.age.recipients.";
    private static final String IDENTITY_FILE = "strongbox.age.identity.file";

    @Override
    public String scheme() {
        return "age";
    }

    @Override
    public KeyProvider create(Map<String, String> settings, boolean reading) {
        if (!AgeFile.isSupported()) {
            throw new ConfigException(AgeFile.UNSUPPORTED_JVM);
        }
        return reading
                ? new Age(Map.of(), readIdentities(settings.get(IDENTITY_FILE)))
                : new Age(readRecipients(settings), List.of());
    }

    private static Map<String, Age.Recipients> readRecipients(Map<String, String> settings) {
        Map<String, Age.Recipients> byKeyId = new HashMap<>();
        settings.forEach(
                (setting, value) -> {
                    if (setting.startsWith(RECIPIENTS)) {
                        byKeyId.put(
                                setting.substring(RECIPIENTS.length()),
                                parseRecipients(setting, value));
                    }
                });
        return byKeyId;
    }

    private static Age.Recipients parseRecipients(String setting, String value) {
        List<String> texts = new ArrayList<>();
        List<byte[]> publicKeys = new ArrayList<>();
        for (String item : value.split(",", -1)) {
            String text = item.strip();
            try {
                publicKeys.add(X25519.parseRecipient(text));
            } catch (GeneralSecurityException | IllegalArgumentException e) {
                throw new ConfigException(
                        setting
                                + " contains an invalid age recipient: copy each public key "
                                + "(age1…) again");
            }
            texts.add(text);
        }
        return new Age.Recipients(texts, publicKeys);
    }

    private static List<RecipientStanzaReader> readIdentities(String file) {
        if (file == null) {
            throw new ConfigException(
                    IDENTITY_FILE + " is missing: a reader needs it for topics with an age key");
        }
        List<RecipientStanzaReader> identities = new ArrayList<>();
        String text = new String(SecretFile.read(Path.of(file), "age identity"), US_ASCII);
        try {
            for (String line : text.split("\\R")) {
                String identity = line.strip();
                if (!identity.isEmpty() && !identity.startsWith("#")) {
                    identities.add(
                            X25519RecipientStanzaReaderFactory.newRecipientStanzaReader(identity));
                }
            }
        } catch (GeneralSecurityException | IllegalArgumentException e) {
            identities.clear(); // the exception's message could quote the secret line
        }
        if (identities.isEmpty()) {
            throw new ConfigException(
                    "age identity "
                            + file
                            + " is not valid: it must contain only AGE-SECRET-KEY-1… lines and "
                            + "comments (#)");
        }
        return identities;
    }
}

package strongbox.messages;

import java.util.List;
import org.apache.kafka.common.config.ConfigException;

/** The names of all settings, and a check that rejects an unknown name and suggests the nearest. */
final class PropertyNames {
    static final String PREFIX = "strongbox.";

    static final String SERIALIZER = "strongbox.serializer";
    static final String DESERIALIZER = "strongbox.deserializer";
    static final String CONVERTER = "strongbox.converter";
    static final String SETTINGS_FILE = "strongbox.settings.file";

    static final String DOMAIN = "strongbox.domain";
    static final String WRITER = "strongbox.writer";
    static final String WRITER_KEY_FILE = "strongbox.writer.key.file";
    static final String HEADERS = "strongbox.headers";
    static final String SKIP_SESSIONS = "strongbox.skip.sessions";
    static final String JOIN_SECRET_FILE = "strongbox.join.secret.file";
    static final String AGE_IDENTITY_FILE = "strongbox.age.identity.file";
    static final String AWS_ENDPOINT = "strongbox.aws.endpoint";
    static final String VAULT_ADDRESS = "strongbox.vault.address";
    static final String VAULT_TOKEN_FILE = "strongbox.vault.token.file";
    static final String VAULT_CA_FILE = "strongbox.vault.ca.file";
    static final String VAULT_NAMESPACE = "strongbox.vault.namespace";
    static final String VAULT_ROLE_ID = "strongbox.vault.role.id";
    static final String VAULT_SECRET_ID_FILE = "strongbox.vault.secret.id.file";
    static final String VAULT_APPROLE = "strongbox.vault.approle";

    // Each is followed by the name of a topic, or of an age key.
    static final String KEYS = "strongbox.keys.";
    static final String WRITERS = "strongbox.writers.";
    static final String RENAMED = "strongbox.renamed.";
    static final String CLEAR_UNTIL = "strongbox.clear.until.";
    static final String TOPIC_HEADERS = "strongbox.headers.";
    static final String AGE_RECIPIENTS = "strongbox.age.recipients.";

    /** Settings that belong in a client's own properties, not in the shared settings file. */
    static final List<String> CLIENT_ONLY =
            List.of(SERIALIZER, DESERIALIZER, CONVERTER, SETTINGS_FILE);

    private static final List<String> PLAIN =
            List.of(
                    DOMAIN,
                    WRITER,
                    WRITER_KEY_FILE,
                    HEADERS,
                    SKIP_SESSIONS,
                    JOIN_SECRET_FILE,
                    AGE_IDENTITY_FILE,
                    AWS_ENDPOINT,
                    VAULT_ADDRESS,
                    VAULT_TOKEN_FILE,
                    VAULT_CA_FILE,
                    VAULT_NAMESPACE,
                    VAULT_ROLE_ID,
                    VAULT_SECRET_ID_FILE,
                    VAULT_APPROLE);
    static final List<String> FAMILIES =
            List.of(KEYS, WRITERS, RENAMED, CLEAR_UNTIL, TOPIC_HEADERS, AGE_RECIPIENTS);

    private PropertyNames() {}

    /**
     * Checks that a setting of this name exists.
     *
     * @throws ConfigException when there is none.
     */
    static void check(String name) {
        if (CLIENT_ONLY.contains(name)
                || PLAIN.contains(name)
                || FAMILIES.stream().anyMatch(f -> name.startsWith(f) && !name.equals(f))) {
            return;
        }
        String nearest = "";
        int minDistance = Math.max(2, (name.length() - PREFIX.length()) / 3) + 1;
        for (List<String> names : List.of(CLIENT_ONLY, PLAIN)) {
            for (String known : names) {
                int distance = distance(name, known);
                if (distance < minDistance) {
                    minDistance = distance;
                    nearest = known;
                }
            }
        }
        for (String family : FAMILIES) {
            String prefix = leadingParts(name, family);
            int distance = distance(prefix, family);
            if (distance < minDistance) {
                minDistance = distance;
                nearest =
                        name.length() > prefix.length()
                                ? family + name.substring(prefix.length())
                                : family + (family.equals(AGE_RECIPIENTS) ? "KEY" : "TOPIC");
            }
        }
        throw new ConfigException(
                "there is no setting "
                        + name
                        + (nearest.isEmpty() ? "" : ": did you mean " + nearest + "?"));
    }

    /** Returns as many dot-separated parts of the name as the family's prefix has. */
    private static String leadingParts(String name, String family) {
        int end = 0;
        for (int dots = family.split("\\.").length; dots > 0; dots--) {
            end = name.indexOf('.', end) + 1;
            if (end == 0) {
                return name + ".";
            }
        }
        return name.substring(0, end);
    }

    /** Returns the Levenshtein distance between two strings. */
    private static int distance(String one, String other) {
        int[] row = new int[other.length() + 1];
        for (int j = 0; j < row.length; j++) {
            row[j] = j;
        }
        for (int i = 1; i <= one.length(); i++) {
            int diagonal = row[0];
            row[0] = i;
            for (int j = 1; j < row.length; j++) {
                int changed = diagonal + (one.charAt(i - 1) == other.charAt(j - 1) ? 0 : 1);
                diagonal = row[j];
                row[j] = Math.min(changed, Math.min(row[j], row[j - 1]) + 1);
            }
        }
        return row[other.length()];
    }

    /** Completes the settings that a message names, such as {@code strongbox.keys.TOPIC}. */
    static String nameTopic(String message, String topic) {
        return message.replace(".TOPIC", "." + topic);
    }
}

package strongbox;

import com.fasterxml.jackson.databind.JsonNode;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Iterator;
import java.util.Optional;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * What no connector's configuration may contain. Kafka's override policy sees only the
 * {@code *.override.*} properties, not those of clients that a connector creates itself.
 */
final class ConnectorRules {
    // CVE-2025-27817 and CVE-2025-27818. Without a JAAS configuration no client logs in with SASL.
    private static final Pattern REFUSED = Pattern.compile(
            "(?s)(.*\\.)?(sasl\\.jaas\\.config|config\\.providers.*)|errors\\.log\\.include\\.messages");
    // As in Kafka's ConfigTransformer; the only provider is `dir`.
    private static final Pattern REFERENCE = Pattern.compile("\\$\\{dir:(?:([^}]*?):)?[^}]*}");
    // A path can be part of a value, such as a JDBC URL.
    private static final Pattern PATH = Pattern.compile("[\\w./-]++");
    private static final Pattern ESCAPE = Pattern.compile("%([2-7]\\p{XDigit})");

    private final Path secrets;
    private final Path stores;

    ConnectorRules(Path secrets, Path stores) {
        this.secrets = real(secrets);
        this.stores = real(stores);
    }

    /** Returns why the configuration is refused. The text never quotes a value. */
    Optional<String> refusal(String connector, JsonNode config) {
        for (Iterator<String> keys = config.fieldNames(); keys.hasNext(); ) {
            String key = keys.next();
            String value = config.get(key).asText();
            boolean isOff = key.startsWith("errors.") && value.trim().equalsIgnoreCase("false");
            if (REFUSED.matcher(key).matches() && !isOff) {
                return Optional.of(key + " is refused: it can run code, read files or log messages");
            }
            if (!isOwn(connector, value) || !isOwn(connector, decoded(value))) {
                return Optional.of(key + " refers to a secret or keystore that is not this connector's: "
                        + "declare its own in 'secrets'");
            }
        }
        return Optional.empty();
    }

    /** Drivers decode the paths in a URL. */
    private static String decoded(String value) {
        return ESCAPE.matcher(value).replaceAll(
                found -> Matcher.quoteReplacement(Character.toString(Integer.parseInt(found.group(1), 16))));
    }

    private boolean isOwn(String connector, String value) {
        for (Matcher found = REFERENCE.matcher(value); found.find(); ) {
            String folder = found.group(1) == null ? "" : found.group(1);
            if (folder.contains("\0") || !isOwnSecret(connector, real(Path.of(folder)))) {
                return false;
            }
        }
        for (Matcher found = PATH.matcher(value); found.find(); ) {
            if (!found.group().contains("/")) {
                continue;
            }
            Path path = real(Path.of(found.group()));
            if (path.startsWith(secrets) && !isOwnSecret(connector, path)
                    || path.startsWith(stores) && !isOwnStore(connector, path)) {
                return false;
            }
        }
        return true;
    }

    private boolean isOwnSecret(String connector, Path path) {
        return path.startsWith(secrets) && path.getNameCount() > secrets.getNameCount()
                && path.getName(secrets.getNameCount()).toString().equals(connector);
    }

    /** Truststores hold no secret. */
    private static boolean isOwnStore(String connector, Path path) {
        String own = Pattern.quote("connector-" + connector);
        return path.getFileName().toString().matches("(" + own + "|.*-trust)\\.(pem|p12|password)");
    }

    /** Resolves links in as much of the path as exists. */
    private static Path real(Path path) {
        Path whole = path.toAbsolutePath();
        Path known = whole.getRoot();
        for (Path name : whole) {
            if (!Files.exists(known.resolve(name))) {
                break;
            }
            known = known.resolve(name);
        }
        int count = known.getNameCount();
        Path rest = count < whole.getNameCount() ? whole.subpath(count, whole.getNameCount()) : Path.of("");
        try {
            return known.toRealPath().resolve(rest).normalize();
        } catch (IOException gone) {
            return whole.normalize();
        }
    }
}

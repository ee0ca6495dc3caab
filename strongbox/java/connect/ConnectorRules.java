package strongbox;

import com.fasterxml.jackson.databind.JsonNode;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.InvalidPathException;
import java.nio.file.Path;
import java.util.HashSet;
import java.util.Iterator;
import java.util.Optional;
import java.util.Set;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/**
 * Checks a connector's configuration for forbidden properties and other connectors' secrets.
 *
 * <p>Kafka's override policy sees only the {@code *.override.*} properties, not those of clients
 * that a connector creates itself.
 */
final class ConnectorRules {
    // CVE-2025-27817 and CVE-2025-27818. Without a JAAS configuration no client logs in with SASL.
    private static final Pattern REFUSED_PROPERTY =
            Pattern.compile(
                    "(?s)(.*\\.)?(sasl\\.jaas\\.config|config\\.providers.*)"
                            + "|errors\\.log\\.include\\.messages");
    // As in Kafka's ConfigTransformer; the only provider is `dir`.
    private static final Pattern REFERENCE = Pattern.compile("\\$\\{dir:(?:([^}:]*+):)?+[^}]*+}");
    // A path can be part of a value, such as a JDBC URL.
    private static final Pattern PATH = Pattern.compile("[\\w./-]++");
    // What can precede an absolute path without a separator, as in file://localhost/ or -f/.
    private static final Pattern HOST = Pattern.compile("^(?://)?[^/]++(?=/)");
    private static final Pattern NUMBER = Pattern.compile("\\d++");
    private static final Pattern ESCAPE = Pattern.compile("%([2-7]\\p{XDigit})");

    private final Path secretsFolder;
    private final Path storesFolder;
    // The audit forwarder's private key for the SIEM, which the worker's group can read.
    private final Path forwarderFolder;

    ConnectorRules(Path secretsFolder, Path storesFolder) {
        this.secretsFolder = resolveLinks(secretsFolder);
        this.storesFolder = resolveLinks(storesFolder);
        this.forwarderFolder = resolveLinks(storesFolder.resolveSibling("host-audit-tls"));
    }

    /** Returns the reason to refuse the configuration, if any. It never quotes a value. */
    Optional<String> findViolation(String connector, JsonNode config) {
        for (Iterator<String> keys = config.fieldNames(); keys.hasNext(); ) {
            String key = keys.next();
            String value = config.get(key).asText();
            boolean isOff = key.startsWith("errors.") && value.trim().equalsIgnoreCase("false");
            if (REFUSED_PROPERTY.matcher(key).matches() && !isOff) {
                return Optional.of(
                        key + " is refused: it can run code, read files or log messages");
            }
            String decoded = percentDecode(value);
            if (!usesOnlyOwnFiles(connector, value) || !usesOnlyOwnFiles(connector, decoded)) {
                return Optional.of(
                        key
                                + " refers to a secret or keystore that is not this connector's: "
                                + "declare its own in 'secrets'");
            }
            if (hasIndirectPath(value) || hasIndirectPath(decoded)) {
                return Optional.of(
                        key
                                + " has a path through '..', /proc or /dev/fd that could lead to "
                                + "another connector's files: use the file's real path");
            }
        }
        return Optional.empty();
    }

    /** Decodes percent escapes, as drivers do with the paths in a URL. */
    private static String percentDecode(String value) {
        return ESCAPE.matcher(value)
                .replaceAll(
                        match ->
                                Matcher.quoteReplacement(
                                        Character.toString(Integer.parseInt(match.group(1), 16))));
    }

    /** Whether every secret and keystore that the value refers to is the connector's own. */
    private boolean usesOnlyOwnFiles(String connector, String value) {
        for (Matcher match = REFERENCE.matcher(value); match.find(); ) {
            String folder = match.group(1) == null ? "" : match.group(1);
            try {
                if (!isOwnSecret(connector, resolveLinks(Path.of(folder)))) {
                    return false;
                }
            } catch (InvalidPathException notAFolder) {
                return false;
            }
        }
        for (Matcher match = PATH.matcher(value); match.find(); ) {
            String text = match.group();
            if (!text.contains("/")) {
                continue;
            }
            String withoutHost = HOST.matcher(text).replaceFirst("");
            if (isForeignFile(connector, text)
                    || !withoutHost.equals(text) && isForeignFile(connector, withoutHost)) {
                return false;
            }
        }
        return true;
    }

    /**
     * Whether the value could reach a secret or keystore by a path that cannot be resolved here.
     *
     * <p>Where {@code ..} leads depends on where the path starts, which only the plugin knows: a
     * directory's name can contain any character. Links in /proc change with the worker's threads
     * and open files.
     */
    private boolean hasIndirectPath(String value) {
        Set<String> names = new HashSet<>();
        for (Matcher match = PATH.matcher(value); match.find(); ) {
            if (match.group().contains("/")) {
                Path.of(match.group()).forEach(name -> names.add(name.toString()));
            }
        }
        boolean namesProtectedFolder =
                Stream.of(secretsFolder, storesFolder, forwarderFolder)
                        .anyMatch(folder -> names.contains(folder.getFileName().toString()));
        boolean namesParent = names.stream().anyMatch(name -> name.endsWith(".."));
        boolean namesDescriptor =
                names.contains("fd") && names.stream().anyMatch(NUMBER.asMatchPredicate());
        return namesProtectedFolder && (namesParent || names.contains("proc"))
                || namesDescriptor && (names.contains("proc") || names.contains("dev"));
    }

    private boolean isForeignFile(String connector, String text) {
        Path path = resolveLinks(Path.of(text));
        return path.startsWith(secretsFolder) && !isOwnSecret(connector, path)
                || path.startsWith(storesFolder) && !isOwnStore(connector, path)
                || path.startsWith(forwarderFolder);
    }

    private boolean isOwnSecret(String connector, Path path) {
        return path.startsWith(secretsFolder) && path.getNameCount() > secretsFolder.getNameCount()
                && path.getName(secretsFolder.getNameCount()).toString().equals(connector);
    }

    /** Whether the file is the connector's own store or a truststore, which holds no secret. */
    private static boolean isOwnStore(String connector, Path path) {
        String own = Pattern.quote("connector-" + connector);
        return path.getFileName().toString().matches("(" + own + "|.*-trust)\\.(pem|p12|password)");
    }

    /** Returns the absolute path, with symbolic links resolved in the part that exists. */
    private static Path resolveLinks(Path path) {
        Path absolute = path.toAbsolutePath();
        Path existing = absolute.getRoot();
        for (Path name : absolute) {
            if (!Files.exists(existing.resolve(name))) {
                break;
            }
            existing = existing.resolve(name);
        }
        int count = existing.getNameCount();
        Path rest =
                count < absolute.getNameCount()
                        ? absolute.subpath(count, absolute.getNameCount())
                        : Path.of("");
        try {
            return existing.toRealPath().resolve(rest).normalize();
        } catch (IOException gone) {
            return absolute.normalize();
        }
    }
}

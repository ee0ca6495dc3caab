package strongbox;

import com.fasterxml.jackson.databind.JsonNode;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.InvalidPathException;
import java.nio.file.Path;
import java.util.HashSet;
import java.util.Iterator;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.regex.MatchResult;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/**
 * Checks a connector's configuration for forbidden properties and other connectors' secrets.
 *
 * <p>The content of the connector's own secrets is checked like a value. Kafka's override policy
 * sees only the {@code *.override.*} properties, not those of clients that a connector creates
 * itself.
 */
final class ConnectorRules {
    // CVE-2025-27817 and CVE-2025-27818. Without a JAAS configuration no client logs in with SASL.
    private static final Pattern REFUSED_PROPERTY =
            Pattern.compile(
                    "(?s)(.*\\.)?(sasl\\.jaas\\.config|config\\.providers.*)"
                            + "|errors\\.log\\.include\\.messages");
    // As in Kafka's ConfigTransformer; the only provider is `dir`.
    private static final Pattern REFERENCE =
            Pattern.compile("\\$\\{dir:(?:([^}:]*+):)?+([^}]*+)}");
    // A path can be part of a value, such as a JDBC URL.
    private static final Pattern PATH = Pattern.compile("[\\w./-]++");
    // What can precede an absolute path without a separator, as in file://localhost/ or -f/.
    private static final Pattern HOST = Pattern.compile("^(?://)?[^/]++(?=/)");
    private static final Pattern NUMBER = Pattern.compile("\\d++");
    // The escapes of URLs, and those of properties and JSON files.
    private static final Pattern ESCAPE =
            Pattern.compile("(?:%|\\\\u00)([2-7]\\p{XDigit})|\\\\(?:\\R\\s*+)?");
    private static final String IN_SECRET = "has a secret that ";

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
            Set<Path> seen = new HashSet<>();
            Optional<String> problem =
                    findPathProblem(connector, value, seen)
                            .or(() -> findProblemInResolvedValue(connector, value, seen));
            if (problem.isPresent()) {
                return Optional.of(key + " " + problem.get());
            }
        }
        return Optional.empty();
    }

    /** Checks the value as the plugin gets it, with secrets in place of the references. */
    private Optional<String> findProblemInResolvedValue(
            String connector, String value, Set<Path> seen) {
        String resolved =
                REFERENCE
                        .matcher(value)
                        .replaceAll(reference ->
                                Matcher.quoteReplacement(read(referencedFile(reference))));
        return resolved.equals(value)
                ? Optional.empty()
                : findPathProblem(connector, resolved, seen).map(IN_SECRET::concat);
    }

    /**
     * Checks the paths in a text, and in those of the connector's secret files that it names.
     *
     * @param seen the files that have been checked already.
     */
    private Optional<String> findPathProblem(String connector, String text, Set<Path> seen) {
        List<String> readings = Stream.of(text, unescape(text)).distinct().toList();
        List<Path> paths = readings.stream().flatMap(ConnectorRules::findPaths).toList();
        if (!readings.stream().allMatch(reading -> refersOnlyToOwnSecrets(connector, reading))
                || paths.stream().anyMatch(path -> isForeignFile(connector, path))) {
            return Optional.of(
                    "refers to a secret or keystore that is not this connector's: "
                            + "declare its own in 'secrets'");
        }
        if (readings.stream().anyMatch(this::hasIndirectPath)) {
            return Optional.of(
                    "has a path through '..', /proc or /dev/fd that could lead to "
                            + "another connector's files: use the file's real path");
        }
        for (Path path : paths) {
            if (isOwnSecret(connector, path) && seen.add(path)) {
                Optional<String> problem = findPathProblem(connector, read(path), seen);
                if (problem.isPresent()) {
                    return problem.map(IN_SECRET::concat);
                }
            }
        }
        return Optional.empty();
    }

    /** Returns a secret's text; empty for a file that a plugin could not read either. */
    private static String read(Path secret) {
        try {
            return Files.readString(secret, StandardCharsets.ISO_8859_1);
        } catch (IOException absent) {
            return "";
        }
    }

    private static String unescape(String text) {
        return ESCAPE.matcher(text)
                .replaceAll(
                        match ->
                                match.group(1) == null
                                        ? ""
                                        : Matcher.quoteReplacement(
                                                Character.toString(
                                                        Integer.parseInt(match.group(1), 16))));
    }

    private static Path referencedFile(MatchResult reference) {
        return resolveLinks(Path.of(reference.group(1), reference.group(2)));
    }

    private boolean refersOnlyToOwnSecrets(String connector, String text) {
        try {
            return REFERENCE
                    .matcher(text)
                    .results()
                    .allMatch(
                            match -> match.group(1) != null
                                    && isOwnSecret(connector, resolveLinks(Path.of(match.group(1))))
                                    && isOwnSecret(connector, referencedFile(match)));
        } catch (InvalidPathException notAFile) {
            return false;
        }
    }

    /** Returns each part of the text that can be a path, with its links resolved. */
    private static Stream<Path> findPaths(String text) {
        return PATH.matcher(text)
                .results()
                .map(MatchResult::group)
                .filter(part -> part.contains("/"))
                .flatMap(part -> Stream.of(part, HOST.matcher(part).replaceFirst("")))
                .distinct()
                .map(part -> resolveLinks(Path.of(part)));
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

    private boolean isForeignFile(String connector, Path path) {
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
        } catch (IOException deleted) {
            return absolute.normalize();
        }
    }
}

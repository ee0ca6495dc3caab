package strongbox.messages;

import static strongbox.messages.PropertyNames.*;

import java.io.File;
import java.io.IOException;
import java.net.URI;
import java.net.URISyntaxException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.interfaces.ECPublicKey;
import java.time.LocalDate;
import java.time.format.DateTimeParseException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.function.BiFunction;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import org.apache.kafka.common.config.ConfigException;

/**
 * Parses and validates the settings of writers and readers: the properties that begin with
 * {@code strongbox.}, the same as for Python. All are checked before any is used.
 */
final class Settings {
    static final String NONE = "none"; // as keys or writers: excludes topics from a pattern

    private static final Pattern SESSION = Pattern.compile("[0-9a-f]{32}");
    // One letter is a drive on Windows.
    private static final Pattern URL_PREFIX = Pattern.compile("[A-Za-z][A-Za-z0-9+*-]+:");
    private static final Map<String, Pattern> SCHEMES =
            Map.of(
                    "age", Pattern.compile("[A-Za-z0-9._-]{1,64}"),
                    "aws-kms",
                            Pattern.compile(
                                    "arn:aws[a-z-]*:kms:[a-z0-9-]+:[0-9]{12}:key/[A-Za-z0-9-]+"),
                    "vault", Pattern.compile("([A-Za-z0-9._-]+/)+[A-Za-z0-9._-]+"));
    private static final Map<String, String> KEY_FORMATS =
            Map.of(
                    "age", "age:NAME",
                    "aws-kms", "aws-kms:ARN, with the ARN of the key, not of an alias",
                    "vault", "vault:MOUNT/NAME");

    private static final Set<String> LOOPBACK = Set.of("127.0.0.1", "[::1]", "localhost");

    final Map<String, String> all;
    final String domain;
    // Keyed by topic name or pattern; a Declaration resolves them for a topic.
    final ByTopic<List<KeyName>> keys; // writers take the first, readers accept all
    final ByTopic<Map<String, List<ECPublicKey>>> writers;
    final Map<String, String> renamed; // topic that is read -> the one that it mirrors
    final ByTopic<LocalDate> clearUntil;
    final ByTopic<Set<String>> topicHeaders;
    final Set<String> headers; // of topics without their own
    final Set<String> skipped; // sessions whose records readers refuse

    /**
     * Parses the properties.
     *
     * @throws ConfigException for an unknown setting or an invalid value.
     */
    Settings(Map<?, ?> properties) {
        all = collectSettings(properties);
        if (all.isEmpty()) {
            throw new ConfigException(
                    DOMAIN
                            + " is missing: set strongbox.settings.file to the client bundle's "
                            + "messages.properties, as its client-messages.properties does");
        }
        domain = requireName(all, DOMAIN);
        keys = parseByTopic(KEYS, Settings::parseKeys);
        writers = parseByTopic(WRITERS, Settings::parseWriters);
        clearUntil = parseByTopic(CLEAR_UNTIL, Settings::parseDate);
        renamed = withPrefix(RENAMED);
        renamed.forEach(this::checkRenamed);
        checkUrl(AWS_ENDPOINT);
        checkUrl(VAULT_ADDRESS);
        topicHeaders = parseByTopic(TOPIC_HEADERS, (setting, value) -> Set.copyOf(items(value)));
        headers = Set.copyOf(items(all.getOrDefault(HEADERS, "")));
        skipped = Set.copyOf(items(all.getOrDefault(SKIP_SESSIONS, "")));
        skipped.forEach(Settings::checkSession);
    }

    boolean readsAnyTopic() {
        return writers.topics().stream().anyMatch(name -> !writers.of(name).isEmpty());
    }

    /**
     * Returns a cache key: all settings, and the modification times of the key files, so that a
     * replaced file is read again.
     */
    static Map<String, String> identity(Map<?, ?> properties) {
        Map<String, String> identity = collectSettings(properties);
        for (String name :
                List.of(WRITER_KEY_FILE, AGE_IDENTITY_FILE, JOIN_SECRET_FILE, VAULT_CA_FILE)) {
            if (identity.containsKey(name)) {
                identity.put(name + " changed", modificationTime(identity.get(name)));
            }
        }
        return identity;
    }

    private static String modificationTime(String file) {
        try {
            return Files.getLastModifiedTime(Path.of(file)).toString();
        } catch (IOException e) {
            return ""; // the code that reads the file reports the error
        }
    }

    /** Returns the value of a required setting. */
    static String require(Map<String, String> settings, String name) {
        String value = settings.get(name);
        if (value == null) {
            throw new ConfigException(name + " is missing");
        }
        return value;
    }

    /** Returns the value of a required setting that is stored as a name in each session header. */
    static String requireName(Map<String, String> settings, String name) {
        String value = require(settings, name);
        if (!SessionHeader.NAME.matcher(value).matches()) {
            throw new ConfigException(
                    name + " = " + value + ": must be 1 to 64 letters, digits, '.', '_' or '-'");
        }
        return value;
    }

    /**
     * Returns the properties that begin with {@code strongbox.}, merged with those in
     * {@code strongbox.settings.file}.
     */
    private static Map<String, String> collectSettings(Map<?, ?> properties) {
        Map<String, String> settings = new TreeMap<>();
        for (Object key : properties.keySet()) {
            String name = String.valueOf(key);
            if (!name.startsWith(PREFIX)) {
                continue;
            }
            check(name);
            Object value = properties.get(name); // Kafka warns of properties never read by name
            if (CLIENT_ONLY.contains(name) && !name.equals(SETTINGS_FILE)) {
                continue; // only the serializer, deserializer or converter uses it
            }
            if (!(value instanceof String) || ((String) value).isBlank()) {
                throw new ConfigException(name + " is empty: leave it out, or give it a value");
            }
            settings.put(name, ((String) value).strip());
            if (name.endsWith(".file") && FAMILIES.stream().noneMatch(name::startsWith)) {
                checkPath(name, settings.get(name));
            }
        }
        String file = settings.remove(SETTINGS_FILE);
        if (file != null) {
            collectSettings(SettingsFile.read(file)).forEach(settings::putIfAbsent);
        }
        return settings;
    }

    /** Rejects a resource location as Spring writes it, unless a file has that very name. */
    private static void checkPath(String name, String value) {
        Matcher prefix = URL_PREFIX.matcher(value);
        if (prefix.lookingAt() && !new File(value).exists()) {
            throw new ConfigException(
                    String.format(
                            "%s: the prefix %s is not supported: give a path in the file system",
                            name, prefix.group()));
        }
    }

    private <V> ByTopic<V> parseByTopic(String family, BiFunction<String, String, V> parse) {
        Map<String, V> values = new HashMap<>();
        withPrefix(family)
                .forEach(
                        (topic, value) -> {
                            if (!ByTopic.isName(topic)) {
                                throw new ConfigException(
                                        family
                                                + topic
                                                + ": not a valid topic name: use letters, digits, "
                                                + "'.', '_' or '-'");
                            }
                            if (keys != null) {
                                requireKeys(family + topic, topic);
                            }
                            values.put(topic, parse.apply(family + topic, value));
                        });
        return new ByTopic<>(values);
    }

    private void checkRenamed(String mirror, String topic) {
        if (!SessionHeader.TOPIC.matcher(mirror).matches()) {
            throw new ConfigException(
                    RENAMED
                            + mirror
                            + ": not a valid topic name: use letters, digits, '.', '_' or '-'");
        }
        requireKeys(RENAMED + mirror + " = " + topic, topic);
        if (writers.hasEntry(mirror)) {
            throw new ConfigException(
                    String.format(
                            "%s%s and %s%s cannot both be set: remove the second, as a mirrored "
                                    + "topic has the writers of %s",
                            RENAMED, mirror, WRITERS, mirror, topic));
        }
    }

    private void requireKeys(String setting, String topic) {
        if (keys.of(topic) == null || keys.of(topic).isEmpty()) {
            throw new ConfigException(setting + ": " + KEYS + topic + " is missing");
        }
    }

    private Map<String, String> withPrefix(String family) {
        return all.entrySet().stream()
                .filter(setting -> setting.getKey().startsWith(family))
                .collect(
                        Collectors.toMap(
                                setting -> setting.getKey().substring(family.length()),
                                Map.Entry::getValue));
    }

    /** Requires HTTPS, except on localhost, where an agent may listen. */
    private void checkUrl(String name) {
        if (!all.containsKey(name)) {
            return;
        }
        try {
            URI url = new URI(all.get(name));
            String host = url.getHost() == null ? "" : url.getHost();
            if ("http".equals(url.getScheme()) && LOOPBACK.contains(host)
                    || "https".equals(url.getScheme()) && !host.isEmpty()) {
                return;
            }
        } catch (URISyntaxException e) {
            // Reported below.
        }
        throw new ConfigException(
                name
                        + " = "
                        + all.get(name)
                        + ": must be a URL such as https://HOST:PORT (http only for localhost)");
    }

    static List<String> items(String value) {
        return value.isEmpty()
                ? List.of()
                : Arrays.stream(value.split(",", -1))
                        .map(String::strip)
                        .collect(Collectors.toList());
    }

    private static List<String> itemsUnlessNone(String value) {
        return value.equals(NONE) ? List.of() : items(value);
    }

    private static void checkSession(String session) {
        if (!SESSION.matcher(session).matches()) {
            throw new ConfigException(
                    String.format(
                            "%s = %s: not a session ID: copy its 32 hex digits from the reader's "
                                    + "log",
                            SKIP_SESSIONS, session));
        }
    }

    private static List<KeyName> parseKeys(String setting, String value) {
        List<KeyName> keyNames = new ArrayList<>();
        for (String item : itemsUnlessNone(value)) {
            int colon = item.indexOf(':');
            String scheme = item.substring(0, Math.max(colon, 0));
            if (!SCHEMES.containsKey(scheme)) {
                throw new ConfigException(
                        setting
                                + " = "
                                + item
                                + ": a key must begin with age:, aws-kms: or vault:");
            }
            String id = item.substring(colon + 1);
            if (!SCHEMES.get(scheme).matcher(id).matches()
                    || !SessionHeader.KEY_ID.matcher(id).matches()) {
                throw new ConfigException(
                        setting + " = " + item + ": must be " + KEY_FORMATS.get(scheme));
            }
            keyNames.add(new KeyName(scheme, id));
        }
        return keyNames;
    }

    private static Map<String, List<ECPublicKey>> parseWriters(String setting, String value) {
        Map<String, List<ECPublicKey>> publicKeys = new HashMap<>();
        for (String item : itemsUnlessNone(value)) {
            int colon = item.indexOf(':');
            String name = colon < 0 ? item : item.substring(0, colon);
            if (!SessionHeader.NAME.matcher(name).matches()) {
                throw new ConfigException(
                        setting
                                + ": not a valid writer name: use letters, digits, '.', '_' or "
                                + "'-'");
            }
            ECPublicKey key = SigningKeys.publicKey(item.substring(colon + 1));
            if (key == null) {
                throw new ConfigException(
                        setting
                                + ": "
                                + name
                                + " has no valid P-256 public key: use NAME:PUBLICKEY as printed "
                                + "when the signing key was created");
            }
            publicKeys.computeIfAbsent(name, unused -> new ArrayList<>()).add(key);
        }
        return publicKeys;
    }

    private static LocalDate parseDate(String setting, String value) {
        try {
            return LocalDate.parse(value);
        } catch (DateTimeParseException e) {
            throw new ConfigException(
                    setting
                            + " = "
                            + value
                            + ": must be a date such as 2027-03-31, the last day on which "
                            + "plaintext is accepted");
        }
    }
}

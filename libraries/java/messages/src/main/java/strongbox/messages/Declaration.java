package strongbox.messages;

import java.security.interfaces.ECPublicKey;
import java.time.LocalDate;
import java.time.ZoneOffset;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;

/** The resolved settings of one topic, or of all topics of a pattern. */
final class Declaration {
    final List<KeyName> keys; // empty when the topic is not written
    final Map<String, List<ECPublicKey>> writers; // empty when the topic is not read
    final LocalDate clearUntil; // or null
    final Set<String> headers;

    private final Settings settings;
    private final String topic;

    Declaration(Settings settings, String topic) {
        this.settings = settings;
        this.topic = topic;
        keys = Objects.requireNonNullElse(settings.keys.of(topic), List.of());
        writers =
                keys.isEmpty()
                        ? Map.of()
                        : Objects.requireNonNullElse(settings.writers.of(topic), Map.of());
        clearUntil = unlessOverridden(settings.clearUntil);
        headers =
                Objects.requireNonNullElse(
                        unlessOverridden(settings.topicHeaders), settings.headers);
    }

    /** Whether {@code strongbox.clear.until} allows plaintext today. */
    boolean acceptsPlaintext() {
        return clearUntil != null && !LocalDate.now(ZoneOffset.UTC).isAfter(clearUntil);
    }

    /** Names the setting whose absence, or value {@code none}, leaves the topic without keys. */
    String describeMissingKeys() {
        return describeMissing(PropertyNames.KEYS, settings.keys.bestMatch(topic));
    }

    /** Names the setting whose absence, or value {@code none}, leaves the topic without writers. */
    String describeMissingWriters() {
        return keys.isEmpty() && settings.keys.bestMatch(topic) != null
                ? describeMissingKeys()
                : describeMissing(PropertyNames.WRITERS, settings.writers.bestMatch(topic));
    }

    private String describeMissing(String family, String name) {
        if (!TopicNames.isValid(topic)) {
            return TopicNames.INVALID;
        }
        return name == null
                ? family + topic + " is missing (set it, or check the topic's name)"
                : "topic " + topic + " is excluded by " + family + name + " = " + Settings.NONE;
    }

    /**
     * Returns the topic's value, or null if that comes from a pattern whose keys or writers the
     * topic overrides.
     */
    private <V> V unlessOverridden(ByTopic<V> values) {
        String name = values.bestMatch(topic);
        if (name == null || !settings.keys.bestMatch(name).equals(settings.keys.bestMatch(topic))) {
            return null;
        }
        String writersName = settings.writers.bestMatch(name);
        return writersName == null || writersName.equals(settings.writers.bestMatch(topic))
                ? values.of(topic)
                : null;
    }
}

package strongbox.messages;

import java.security.interfaces.ECPublicKey;
import java.time.LocalDate;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;

/** All settings of one topic, or of all topics of a pattern. */
final class Declaration {
    final List<KeyName> keys; // empty when it is not written
    final Map<String, List<ECPublicKey>> writers; // empty when it is not read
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
        clearUntil = unlessReplaced(settings.clearUntil);
        headers =
                Objects.requireNonNullElse(unlessReplaced(settings.topicHeaders), settings.headers);
    }

    /** Names the setting whose absence, or value {@code none}, leaves it without keys. */
    String whyNotWritten() {
        return why(PropertyNames.KEYS, settings.keys.closest(topic));
    }

    /** The same for its writers. */
    String whyNotRead() {
        return keys.isEmpty() && settings.keys.closest(topic) != null
                ? whyNotWritten()
                : why(PropertyNames.WRITERS, settings.writers.closest(topic));
    }

    private String why(String family, String name) {
        return name == null
                ? family + topic + " is missing"
                : "topic " + topic + " is excluded by " + family + name + " = " + Settings.NONE;
    }

    /** A pattern's value does not reach a topic that replaces the pattern's keys or writers. */
    private <V> V unlessReplaced(ByTopic<V> values) {
        String name = values.closest(topic);
        if (name == null || !settings.keys.closest(name).equals(settings.keys.closest(topic))) {
            return null;
        }
        String its = settings.writers.closest(name);
        return its == null || its.equals(settings.writers.closest(topic)) ? values.of(topic) : null;
    }
}

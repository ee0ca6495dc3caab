package strongbox.messages;

import java.util.Objects;

/** Identifies a key that wraps data keys: a provider's scheme and the key's ID there. */
final class KeyName {
    final String scheme;
    final String id;

    KeyName(String scheme, String id) {
        this.scheme = scheme;
        this.id = id;
    }

    @Override
    public boolean equals(Object other) {
        return other instanceof KeyName
                && ((KeyName) other).scheme.equals(scheme)
                && ((KeyName) other).id.equals(id);
    }

    @Override
    public int hashCode() {
        return Objects.hash(scheme, id);
    }

    /** Returns {@code scheme:id}, as in the settings. */
    @Override
    public String toString() {
        return scheme + ":" + id;
    }
}

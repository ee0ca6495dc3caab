package strongbox.messages;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import java.util.TreeMap;
import java.util.stream.Stream;
import java.util.stream.StreamSupport;
import strongbox.messages.custody.DataKey;
import strongbox.messages.custody.KeyProvider;
import strongbox.messages.custody.KeyProviderException;
import strongbox.messages.custody.WrappedKey;

/** libraries/vectors/messages.json, which every implementation is tested with. */
final class Vectors {
    static final JsonNode ALL = read();

    private Vectors() {}

    static Stream<JsonNode> of(String kind) {
        return StreamSupport.stream(ALL.get(kind).spliterator(), false);
    }

    static byte[] hex(JsonNode vector, String field) {
        String text = vector.get(field).asText();
        byte[] data = new byte[text.length() / 2];
        for (int at = 0; at < data.length; at++) {
            data[at] = (byte) Integer.parseInt(text.substring(2 * at, 2 * at + 2), 16);
        }
        return data;
    }

    static Map<String, String> settings() {
        Map<String, String> settings = new TreeMap<>();
        JsonNode reader = ALL.get("reader");
        reader.fieldNames().forEachRemaining(name -> settings.put(name, reader.get(name).asText()));
        return settings;
    }

    /** Unwraps the data keys that the vectors list, for each scheme. */
    static Map<String, KeyProvider> providers() {
        KeyProvider table =
                new KeyProvider() {
                    @Override
                    public DataKey newKey(String keyId, String domain, String topic) {
                        throw new UnsupportedOperationException();
                    }

                    @Override
                    public byte[] unwrap(WrappedKey key) throws KeyProviderException {
                        StringBuilder name = new StringBuilder();
                        for (byte part : key.wrapped) {
                            name.append(String.format("%02x", part));
                        }
                        if (!ALL.get("custody").has(name.toString())) {
                            throw new KeyProviderException(
                                    KeyProviderException.Kind.DAMAGED, "not in the table");
                        }
                        return hex(ALL.get("custody"), name.toString());
                    }
                };
        return Map.of("age", table, "aws-kms", table, "vault", table);
    }

    private static JsonNode read() {
        Path file = Path.of("..", "..", "vectors", "messages.json");
        try {
            return new ObjectMapper().readTree(Files.readAllBytes(file));
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }
}

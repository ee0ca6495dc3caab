package strongbox.messages;

import static java.nio.charset.StandardCharsets.US_ASCII;
import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.fasterxml.jackson.databind.JsonNode;
import java.io.IOException;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;
import org.apache.kafka.common.config.ConfigException;
import org.apache.kafka.common.header.Headers;
import org.apache.kafka.common.header.internals.RecordHeaders;
import org.apache.kafka.common.serialization.Deserializer;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.TestFactory;
import org.junit.jupiter.api.io.TempDir;

/** Overlapping topic patterns in the settings resolve as they do in Python. */
class DeclarationsTest {
    private static final byte[] MESSAGE = "hello".getBytes(US_ASCII);

    @TempDir Path folder;

    @TestFactory
    Stream<DynamicTest> settingsVectorsGiveTheExpectedResult() throws IOException {
        TestService.Factory.service = new TestService();
        Path key = folder.resolve("payments.pem");
        NewSigningKeyTest.owned(key, Vectors.ALL.get("writers_key").asText());
        Map<String, String> payments =
                Map.of(
                        "strongbox.domain", "production",
                        "strongbox.writer", "payments",
                        "strongbox.writer.key.file", key.toString());
        return Vectors.of("declarations")
                .map(v -> DynamicTest.dynamicTest(text(v, "name"), () -> check(v, payments)));
    }

    private static void check(JsonNode vector, Map<String, String> payments) throws Refusal {
        String topic = text(vector, "topic");
        Map<String, String> settings = new HashMap<>(payments);
        JsonNode given = vector.get("settings");
        given.fieldNames().forEachRemaining(name -> settings.put(name, text(given, name)));
        Encryptor writer = Encryptor.of(settings);
        byte[] value;
        if (vector.get("key").isNull()) {
            assertThrows(ConfigException.class, () -> writer.encrypt(MESSAGE, topic));
            Map<String, String> other = new HashMap<>(payments);
            other.put("strongbox.keys." + topic, "vault:transit/shop");
            value = Encryptor.of(other).encrypt(MESSAGE, topic);
        } else {
            value = writer.encrypt(MESSAGE, topic);
            SessionHeader head =
                    SessionHeader.parse(SessionHeader.split(value, 0, value.length)).header;
            assertEquals(text(vector, "key"), "vault:" + head.key.keyId);
        }
        Decryptor reader = Decryptor.of(settings);
        assertEquals(text(vector, "clear"), outcome(reader, MESSAGE, topic), text(vector, "name"));
        assertEquals(text(vector, "signed"), outcome(reader, value, topic), text(vector, "name"));
        if (text(vector, "signed").equals("taken")) {
            List<String> expectedNames = new ArrayList<>();
            vector.get("headers").forEach(name -> expectedNames.add(name.asText()));
            assertEquals(expectedNames, headersSeen(settings, value, topic));
        }
    }

    private static String outcome(Decryptor reader, byte[] value, String topic) {
        try {
            assertArrayEquals(MESSAGE, reader.decrypt(value, topic));
            return "taken";
        } catch (RefusedException e) {
            return e.reason();
        } catch (StoppedError e) {
            return "stops";
        }
    }

    private static List<String> headersSeen(
            Map<String, String> settings, byte[] value, String topic) {
        Deserializer<List<String>> names =
                new Deserializer<>() {
                    @Override
                    public List<String> deserialize(String topic, byte[] data) {
                        throw new AssertionError("called without headers");
                    }

                    @Override
                    public List<String> deserialize(String topic, Headers headers, byte[] data) {
                        List<String> seen = new ArrayList<>();
                        headers.forEach(header -> seen.add(header.key()));
                        return seen;
                    }
                };
        try (var outer = new DecryptingDeserializer<>(names)) {
            outer.configureWithoutConsumer(settings, false);
            Headers headers = new RecordHeaders().add("kind", MESSAGE).add("tenant", MESSAGE);
            return outer.deserialize(topic, headers, value);
        }
    }

    private static String text(JsonNode node, String field) {
        return node.get(field).asText();
    }
}

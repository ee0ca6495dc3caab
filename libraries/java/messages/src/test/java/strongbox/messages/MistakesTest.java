package strongbox.messages;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.Map;
import org.apache.kafka.common.config.ConfigException;
import org.apache.kafka.common.header.Headers;
import org.apache.kafka.common.header.internals.RecordHeaders;
import org.apache.kafka.common.serialization.IntegerDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.connect.json.JsonConverter;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;

/** An error names the mistake in the setup, and still quotes no plaintext. */
class MistakesTest {
    private static final String CANARY = "Erika Example";

    @TempDir Path folder;
    private Map<String, Object> properties;
    private byte[] value;

    @BeforeEach
    void settings() {
        TestService.Factory.service = new TestService();
        properties = TestSettings.in(folder);
        value = Encryptor.of(properties).encrypt(CANARY.getBytes(UTF_8), "orders");
    }

    private static void assertNames(String expected, Executable call) {
        assertNames(RuntimeException.class, expected, call);
    }

    private static void assertNames(
            Class<? extends Throwable> type, String expected, Executable call) {
        String message = assertThrows(type, call).getMessage();
        assertTrue(message.contains(expected), message);
        assertFalse(message.contains(CANARY), message);
    }

    @Test
    void failureOfTheInnerDeserializerOrConverterNamesTheRemovedHeaders() {
        properties.put("strongbox.headers", "trace");
        properties.put("strongbox.deserializer", IntegerDeserializer.class);
        properties.put("strongbox.converter", JsonConverter.class);
        Headers headers = new RecordHeaders().add("schema\n", null).add("trace", null);
        String expected =
                "headers 'schema?' were removed before the call: if the deserializer needs one, "
                        + "list it in strongbox.headers.orders, unless it chooses a class to load, "
                        + "as brokers can forge headers";
        DecryptingDeserializer<Object> failing = new DecryptingDeserializer<>();
        DecryptingDeserializer<Object> silent = new DecryptingDeserializer<>((topic, data) -> null);
        EncryptingConverter converter = new EncryptingConverter();
        failing.configure(properties, false);
        silent.configure(properties, false);
        converter.configure(properties, false);
        assertNames(expected, () -> failing.deserialize("orders", headers, value));
        assertNames(expected, () -> silent.deserialize("orders", headers, value));
        assertNames(expected, () -> converter.toConnectData("orders", headers, value));
    }

    @Test
    void messageOfAnotherClassNamesTheSettingOfTheInnerSerializer() {
        EncryptingSerializer<String> serializer = new EncryptingSerializer<>();
        serializer.configure(properties, false);
        assertNames(
                "java.lang.String: check that strongbox.serializer names",
                () -> serializer.serialize("orders", CANARY));
    }

    @Test
    void invalidTopicIsNotQuoted() {
        String invalid = "not a valid topic name";
        EncryptingSerializer<String> strings = new EncryptingSerializer<>(new StringSerializer());
        EncryptingSerializer<String> failing = new EncryptingSerializer<>();
        strings.configure(properties, false);
        failing.configure(properties, false);
        assertNames(ConfigException.class, invalid, () -> strings.serialize(CANARY, "orders"));
        assertNames("topic (invalid name)", () -> failing.serialize(CANARY, "orders"));
        assertNames(
                StoppedError.class, invalid, () -> Decryptor.of(properties).decrypt(value, CANARY));

        properties.put("strongbox.keys.Erika*", properties.get("strongbox.keys.orders"));
        properties.put("strongbox.writers.Erika*", properties.get("strongbox.writers.orders"));
        assertNames("(invalid name)", () -> Encryptor.of(properties).encrypt(value, CANARY));
        assertNames("(invalid name)", () -> Decryptor.of(properties).decrypt(value, CANARY));
    }

    @Test
    void settingsOfTheOtherRoleAreNamed() {
        Map<String, Object> reader = new HashMap<>(properties);
        reader.remove("strongbox.writer");
        reader.remove("strongbox.writer.key.file");
        properties.remove("strongbox.writers.orders");
        assertNames(ConfigException.class, "a reader's settings", () -> Encryptor.of(reader));
        assertNames(ConfigException.class, "a writer's settings", () -> Decryptor.of(properties));
    }

    @Test
    void connectionSettingsGetTheNameOfTheRightFile() throws IOException {
        Path file = Files.writeString(folder.resolve("client.properties"), "bootstrap.servers=a:1");
        String expected = "bundle's messages.properties";
        assertNames(expected, () -> Encryptor.of(Map.of("bootstrap.servers", "a:1")));
        assertNames(
                expected, () -> Encryptor.of(Map.of("strongbox.settings.file", file.toString())));
    }

    @Test
    void missingTopicOrFileGetsItsFix() {
        assertNames("check the topic's name", () -> Encryptor.of(properties).encrypt(value, "o"));
        properties.put("strongbox.writer.key.file", folder.resolve("absent").toString());
        assertNames("does not exist: put the file there", () -> Encryptor.of(properties));
    }

    @Test
    void nullArgumentIsNamed() {
        assertNames("properties is null", () -> Decryptor.of(null));
        assertNames("topic is null", () -> Encryptor.of(properties).encrypt(value, null));
        assertNames("topic is null", () -> Decryptor.of(properties).decrypt(value, null));
    }

    @Test
    void refusalNamesTheSettingOfItsTopic() {
        assertNames(
                "set strongbox.clear.until.orders",
                () -> Decryptor.of(properties).decrypt(CANARY.getBytes(UTF_8), "orders"));
    }
}

package strongbox.messages;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static java.nio.charset.StandardCharsets.UTF_16;
import static java.nio.charset.StandardCharsets.UTF_16LE;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.charset.Charset;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.PrivateKey;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.config.ConfigException;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** Misspelt or invalid settings are refused with their name. */
class SettingsTest {
    private static final String ORDERS = "vault:transit/orders";

    @TempDir Path folder;

    private static Map<String, Object> with(String name, Object value) {
        Map<String, Object> settings = new HashMap<>();
        settings.put("strongbox.domain", "production");
        settings.put("strongbox.keys.orders", ORDERS);
        settings.put(name, value);
        return settings;
    }

    private static String refusal(Map<String, ?> settings) {
        return assertThrows(ConfigException.class, () -> new Settings(settings)).getMessage();
    }

    @ParameterizedTest
    @CsvSource({
        "strongbox.domian, strongbox.domain",
        "strongbox.key.orders, strongbox.keys.orders",
        "strongbox.keys, strongbox.keys.TOPIC",
        "strongbox.writer.orders, strongbox.writers.orders",
        "strongbox.writer.keyfile, strongbox.writer.key.file",
        "strongbox.rename.source.orders, strongbox.renamed.source.orders",
        "strongbox.clear.til.orders, strongbox.clear.until.orders",
        "strongbox.age.recipient.orders-2026, strongbox.age.recipients.orders-2026",
        "strongbox.vault.adress, strongbox.vault.address",
    })
    void misspeltSettingIsRefusedWithASuggestion(String misspelt, String meant) {
        assertEquals(
                "there is no setting " + misspelt + ": did you mean " + meant + "?",
                refusal(with(misspelt, "x")));
    }

    @Test
    void missingRequiredSettingIsNamed() {
        assertEquals("strongbox.domain is missing", refusal(Map.of("strongbox.headers", "kind")));
        ConfigException error =
                assertThrows(
                        ConfigException.class, () -> Encryptor.of(with("strongbox.headers", "a")));
        assertEquals("strongbox.writer is missing", error.getMessage());
    }

    @Test
    void unknownSettingWithoutASimilarOneGetsNoSuggestion() {
        assertEquals("there is no setting strongbox.x", refusal(with("strongbox.x", "x")));
    }

    @ParameterizedTest
    @CsvSource({
        "strongbox.domain, a/b, must be 1 to 64 letters",
        "strongbox.keys.orders, orders, a key must begin with age:",
        "strongbox.keys.orders, vault:orders, must be vault:MOUNT/NAME",
        "strongbox.keys.orders, aws-kms:arn:aws:kms:eu-central-1:111122223333:alias/a, of an alias",
        "strongbox.keys.or ders, age:x, not a valid topic name",
        "strongbox.writers.orders, payments:MFkw, payments has no valid P-256 public key",
        "strongbox.writers.invoices, payments:MFkw, strongbox.keys.invoices is missing",
        "strongbox.renamed.source.orders, order, strongbox.keys.order is missing",
        "strongbox.renamed.source.*, orders, not a valid topic name",
        "strongbox.clear.until.orders, 31.3.2027, 'must be a date such as 2027-03-31'",
        "strongbox.vault.address, http://vault.example.com, must be a URL such as "
                + "https://HOST:PORT",
        "strongbox.aws.endpoint, kms, must be a URL such as https://HOST:PORT",
        "strongbox.headers, ' ', it a value",
        "strongbox.headers.order, kind, strongbox.keys.order is missing",
        "strongbox.skip.sessions, 12ab, copy its 32 hex digits",
    })
    void invalidValueIsRefusedWithItsSettingAndReason(String name, String value, String why) {
        String message = refusal(with(name, value));
        assertTrue(message.startsWith(name) && message.contains(why), message);
    }

    @Test
    void aTopicsOwnSettingWinsOverTheLongestPattern() {
        Map<String, Object> settings = with("strongbox.keys.shop-*", "age:short");
        settings.put("strongbox.keys.shop-a*", "age:long");
        settings.put("strongbox.keys.shop-ab", "age:own");
        ByTopic<List<KeyName>> keys = new Settings(settings).keys;
        assertEquals("[age:own]", keys.of("shop-ab").toString());
        assertEquals("[age:long]", keys.of("shop-abc").toString());
        assertEquals("[age:short]", keys.of("shop-b").toString());
        assertEquals(null, keys.of("shop"));
    }

    /** Returns the text as editors save it. The forms must all be read like the first. */
    static Map<String, byte[]> saved(String text) {
        Map<String, byte[]> saved = new LinkedHashMap<>();
        saved.put("as it is", text.getBytes(UTF_8));
        saved.put("with a mark", ("\uFEFF" + text).getBytes(UTF_8));
        saved.put("by Windows", text.replace("\n", "\r\n").getBytes(UTF_8));
        saved.put("without a last line end", text.strip().getBytes(UTF_8));
        saved.put(
                "with blanks around", ("\n \n" + text.replace("\n", " \n") + "\n").getBytes(UTF_8));
        return saved;
    }

    @Test
    void readsUtf8AsEditorsSaveItAndRefusesOtherEncodings() throws Exception {
        Map<String, Object> settings = TestSettings.in(folder);
        settings.keySet().removeIf(name -> !name.startsWith("strongbox."));
        settings.put("strongbox.vault.ca.file", "/home/m\u00FCller/ca.pem");
        StringBuilder lines = new StringBuilder();
        settings.forEach((name, value) -> lines.append(name + " = " + value + "\n"));
        Path file = folder.resolve("messages.properties");
        for (Map.Entry<String, byte[]> saved : saved(lines.toString()).entrySet()) {
            Files.write(file, saved.getValue());
            Map<String, Object> named = Map.of("strongbox.settings.file", file.toString());
            assertEquals(settings, new Settings(named).all, saved.getKey());
        }
        for (Charset other : List.of(ISO_8859_1, UTF_16, UTF_16LE)) {
            Files.write(file, lines.toString().getBytes(other));
            assertEquals(
                    file + " is not UTF-8 text: save it again with that encoding",
                    refusal(Map.of("strongbox.settings.file", file.toString())));
        }

        Path key = folder.resolve("payments.pem");
        PrivateKey made = SigningKeys.privateKey(key);
        for (Map.Entry<String, byte[]> saved : saved(Files.readString(key)).entrySet()) {
            Files.write(key, saved.getValue());
            assertEquals(made, SigningKeys.privateKey(key), saved.getKey());
        }
        Files.writeString(key, Files.readString(key), UTF_16);
        assertEquals(
                "signing key " + key + " is not UTF-8 text: save it again with that encoding",
                assertThrows(ConfigException.class, () -> SigningKeys.privateKey(key))
                        .getMessage());
    }

    @Test
    void refusesWritersForARenamedMirrorTopic() {
        Map<String, Object> settings = TestSettings.in(folder);
        settings.put("strongbox.renamed.orders", "orders");
        assertTrue(
                refusal(settings)
                        .startsWith(
                                "strongbox.renamed.orders and strongbox.writers.orders cannot"));
    }

    @Test
    void refusesAKeyNameTooLongForTheRecordHeader() {
        String key = "vault:transit/" + "k".repeat(248);
        assertTrue(
                refusal(with("strongbox.keys.orders", key)).endsWith("must be vault:MOUNT/NAME"));
    }

    @Test
    void directSettingsOverrideThoseOfTheSettingsFile() throws IOException {
        Path file = folder.resolve("messages.properties");
        Files.writeString(
                file, "# shared\nstrongbox.domain = staging\n\nstrongbox.headers = a, b\n");
        Settings settings = new Settings(with("strongbox.settings.file", file.toString()));
        assertEquals("production", settings.domain);
        assertEquals(java.util.Set.of("a", "b"), settings.headers);

        Files.writeString(file, "strongbox.domain = a\nstrongbox.domain = b\n");
        assertTrue(
                refusal(with("strongbox.settings.file", file.toString()))
                        .endsWith(
                                "line 2: strongbox.domain is set twice: remove one of the lines"));
        Files.writeString(file, "bootstrap.servers = a\n");
        assertTrue(
                refusal(with("strongbox.settings.file", file.toString()))
                        .contains("line 1: bootstrap.servers is not allowed in"));
        Files.writeString(file, "strongbox.domian = a\n");
        assertTrue(
                refusal(with("strongbox.settings.file", file.toString()))
                        .endsWith("did you mean strongbox.domain?"));
    }
}

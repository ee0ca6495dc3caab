package strongbox.messages;

import static java.nio.charset.StandardCharsets.UTF_16BE;
import static java.nio.charset.StandardCharsets.UTF_16LE;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.nio.charset.Charset;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.config.ConfigException;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class JoinHashTest {
    private static final String SECRET = "0123456789012345678901234567890123456789";
    private static final byte[] MESSAGE = {1, 2, 3};

    @TempDir Path folder;
    private Path file;
    private Map<String, Object> properties;

    @BeforeEach
    void createFile() throws Exception {
        file = folder.resolve("joins");
        NewSigningKeyTest.owned(file, "");
        properties = TestSettings.in(folder);
        properties.put("strongbox.join.secret.file", file.toString());
    }

    private byte[] hashWith(byte[] content) throws Exception {
        Files.write(file, content);
        return new JoinHash(new Settings(properties)).hash(MESSAGE);
    }

    @Test
    void textIsTheSameSecretHoweverAnEditorSavedIt() throws Exception {
        for (byte[] saved : SettingsTest.saved(SECRET + "\n").values()) {
            assertArrayEquals(Session.hmac(SECRET.getBytes(UTF_8), MESSAGE), hashWith(saved));
        }
    }

    @Test
    void binarySecretIsUsedUnchanged() throws Exception {
        byte[] secret = new byte[32];
        secret[0] = (byte) 0xFF;
        assertArrayEquals(Session.hmac(secret, MESSAGE), hashWith(secret));
    }

    @Test
    void utf16IsRefusedAndNeverBecomesAnotherSecret() {
        for (Charset charset : List.of(UTF_16LE, UTF_16BE)) {
            byte[] saved = ("\uFEFF" + SECRET).getBytes(charset);
            assertEquals(
                    "join secret " + file + " is not UTF-8 text: save it again with that encoding",
                    assertThrows(ConfigException.class, () -> hashWith(saved)).getMessage());
        }
    }
}

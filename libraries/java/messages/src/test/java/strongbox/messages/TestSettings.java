package strongbox.messages;

import java.io.IOException;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.util.HashMap;
import java.util.Map;

/** For an application that writes and reads topic {@code orders}. */
final class TestSettings {
    private TestSettings() {}

    static Map<String, Object> in(Path folder) {
        Path file = folder.resolve("payments.pem");
        Map<String, Object> settings = new HashMap<>();
        try {
            String writer = "payments:" + NewSigningKey.create(file);
            settings.put("strongbox.writers.orders", writer);
            settings.put("strongbox.writer.key.file", file.toString());
        } catch (IOException | GeneralSecurityException e) {
            throw new AssertionError(e);
        }
        settings.put("strongbox.domain", "production");
        settings.put("strongbox.keys.orders", "vault:transit/orders");
        settings.put("strongbox.writer", "payments");
        settings.put("bootstrap.servers", "127.0.0.1:1");
        settings.put("enable.auto.commit", "false");
        return settings;
    }
}

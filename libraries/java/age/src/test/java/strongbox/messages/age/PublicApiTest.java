package strongbox.messages.age;

import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Path;
import java.util.HashMap;
import java.util.Map;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import strongbox.messages.Decryptor;
import strongbox.messages.Encryptor;
import strongbox.messages.NewSigningKey;
import strongbox.messages.StoppedError;

/** Uses the library with age, from another package, as an application does. */
class PublicApiTest {
    private static final byte[] MESSAGE = {1, 2, 3};

    @TempDir Path folder;
    private final Map<String, String> settings = new HashMap<>();

    @BeforeEach
    void createKeys() throws Exception {
        Path identity = folder.resolve("reader.age");
        Path signingKey = folder.resolve("shop.pem");
        settings.put("strongbox.domain", "production");
        settings.put("strongbox.keys.orders", "age:orders");
        settings.put("strongbox.age.recipients.orders", NewIdentity.create(identity));
        settings.put("strongbox.age.identity.file", identity.toString());
        settings.put("strongbox.writer", "shop");
        settings.put("strongbox.writer.key.file", signingKey.toString());
        settings.put("strongbox.writers.orders", "shop:" + NewSigningKey.create(signingKey));
    }

    @Test
    void wrongIdentityStopsAtOnce() throws Exception {
        byte[] value = Encryptor.of(settings).encrypt(MESSAGE, "orders");
        NewIdentity.create(folder.resolve("wrong.age"));
        settings.put("strongbox.age.identity.file", folder.resolve("wrong.age").toString());
        Decryptor decryptor = Decryptor.of(settings);
        String message =
                assertThrows(StoppedError.class, () -> decryptor.decrypt(value, "orders"))
                        .getMessage();
        assertTrue(
                message.matches("topic orders: .*no identity matches.*strongbox.keys.orders.*"),
                message);
    }
}

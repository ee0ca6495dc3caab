package strongbox.messages.age;

import static java.nio.charset.StandardCharsets.US_ASCII;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.exceptionfactory.jagged.RecipientStanzaWriter;
import com.exceptionfactory.jagged.framework.stream.StandardEncryptingChannelFactory;
import com.exceptionfactory.jagged.x25519.X25519RecipientStanzaWriterFactory;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.ByteArrayOutputStream;
import java.nio.ByteBuffer;
import java.nio.channels.Channels;
import java.nio.channels.WritableByteChannel;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.Provider;
import java.security.Security;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.config.ConfigException;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;
import strongbox.messages.custody.DataKey;
import strongbox.messages.custody.KeyProvider;
import strongbox.messages.custody.KeyProviderException;
import strongbox.messages.custody.KeyProviderException.Kind;
import strongbox.messages.custody.NewSecretFile;
import strongbox.messages.custody.WrappedKey;

/** Tests of recipients and identities, and of the errors when they do not match. */
class AgeTest {
    @TempDir Path folder;

    private static KeyProvider writer(String recipients) {
        Map<String, String> settings = Map.of("strongbox.age.recipients.set", recipients);
        return new AgeFactory().create(settings, false);
    }

    private KeyProvider reader(String file) {
        String path = folder.resolve(file).toString();
        return new AgeFactory().create(Map.of("strongbox.age.identity.file", path), true);
    }

    private static WrappedKey wrapped(DataKey key, byte[] file) {
        return new WrappedKey("production", "orders", "set", key.version, file);
    }

    @Test
    void onlyRecipientsCanUnwrapTheKey() throws Exception {
        String ann = NewIdentity.create(folder.resolve("ann"));
        String bob = NewIdentity.create(folder.resolve("bob"));
        NewIdentity.create(folder.resolve("eve"));
        DataKey key = writer(ann + ", " + bob).newKey("set", "production", "orders");
        assertArrayEquals(key.open, reader("ann").unwrap(wrapped(key, key.wrapped)));
        assertArrayEquals(key.open, reader("bob").unwrap(wrapped(key, key.wrapped)));
        assertEquals(Kind.DENIED, answer(reader("eve"), wrapped(key, key.wrapped)));
        byte[] damaged = key.wrapped.clone();
        damaged[damaged.length - 1] ^= 1;
        assertEquals(Kind.DAMAGED, answer(reader("ann"), wrapped(key, damaged)));
    }

    @Test
    void ageFileVectorsGiveTheExpectedResult() throws Exception {
        Path file = Path.of(System.getProperty("basedir"), "..", "..", "vectors", "messages.json");
        JsonNode vectors = new ObjectMapper().readTree(file.toFile());
        String identity = vectors.get("age").get("identity").asText();
        NewSecretFile.create(folder.resolve("ann"), identity.getBytes(US_ASCII));
        KeyProvider reader = reader("ann");
        List<String> wrong = new ArrayList<>();
        for (JsonNode vector : vectors.get("age_files")) {
            String hex = vector.get("file").asText();
            byte[] data = new byte[hex.length() / 2];
            for (int at = 0; at < data.length; at++) {
                data[at] = (byte) Integer.parseInt(hex, 2 * at, 2 * at + 2, 16);
            }
            String result;
            try {
                byte[] key = reader.unwrap(new WrappedKey("production", "orders", "set", "", data));
                result = key.length == DataKey.LENGTH && key[31] == 31 ? "opens" : "another key";
            } catch (KeyProviderException e) {
                result =
                        Map.of(Kind.DENIED, "denied", Kind.DAMAGED, "damaged").get(e.kind);
            }
            if (!vector.get("result").asText().equals(result)) {
                wrong.add(vector.get("name").asText() + ": " + result);
            }
        }
        assertEquals(List.of(), wrong);
    }

    /** Earlier releases wrapped data keys with Jagged. */
    @Test
    void unwrapsAKeyEncryptedByTheJaggedLibrary() throws Exception {
        RecipientStanzaWriter ann =
                X25519RecipientStanzaWriterFactory.newRecipientStanzaWriter(
                        NewIdentity.create(folder.resolve("ann")));
        byte[] key = "k".repeat(DataKey.LENGTH).getBytes(US_ASCII);
        ByteArrayOutputStream file = new ByteArrayOutputStream();
        try (WritableByteChannel sealed =
                new StandardEncryptingChannelFactory()
                        .newEncryptingChannel(Channels.newChannel(file), List.of(ann, ann))) {
            sealed.write(ByteBuffer.wrap(key));
        }
        WrappedKey wrapped = new WrappedKey("production", "orders", "set", "", file.toByteArray());
        assertArrayEquals(key, reader("ann").unwrap(wrapped));
    }

    @Test
    void anyIdentityInTheReadersFileCanUnwrap() throws Exception {
        String ann = NewIdentity.create(folder.resolve("ann"));
        String bob = NewIdentity.create(folder.resolve("bob"));
        String both =
                Files.readString(folder.resolve("ann")) + Files.readString(folder.resolve("bob"));
        NewSecretFile.create(folder.resolve("both"), both.getBytes(US_ASCII));
        for (String recipient : new String[] {ann, bob}) {
            DataKey key = writer(recipient).newKey("set", "production", "orders");
            assertArrayEquals(key.open, reader("both").unwrap(wrapped(key, key.wrapped)));
        }
    }

    @Test
    void readsAnIdentityFileWithOtherEncodingAndWhitespace() throws Exception {
        String ann = NewIdentity.create(folder.resolve("ann"));
        String text = Files.readString(folder.resolve("ann"));
        String saved = "\uFEFF\n " + text.replace("\n", " \r\n");
        Files.write(folder.resolve("ann"), saved.getBytes(UTF_8));
        DataKey key = writer(ann).newKey("set", "production", "orders");
        assertArrayEquals(key.open, reader("ann").unwrap(wrapped(key, key.wrapped)));
    }

    /** As in FIPS mode. */
    @Test
    void missingJavaAlgorithmIsNotTreatedAsABadRecord() throws Exception {
        String ann = NewIdentity.create(folder.resolve("ann"));
        DataKey key = writer(ann).newKey("set", "production", "orders");
        KeyProvider reader = reader("ann");
        for (String lacking : new String[] {"SunEC", "SunJCE"}) { // X25519, and ChaCha20-Poly1305
            int position =
                    List.of(Security.getProviders()).indexOf(Security.getProvider(lacking)) + 1;
            Provider provider = Security.getProvider(lacking);
            Security.removeProvider(lacking);
            try {
                assertEquals(Kind.UNAVAILABLE, answer(reader, wrapped(key, key.wrapped)));
                for (Executable start :
                        List.<Executable>of(() -> reader("ann"), () -> writer(ann))) {
                    String why = assertThrows(ConfigException.class, start).getMessage();
                    assertTrue(why.startsWith("age needs X25519 and ChaCha20-Poly1305"), why);
                }
            } finally {
                Security.insertProviderAt(provider, position);
            }
        }
        assertArrayEquals(key.open, reader.unwrap(wrapped(key, key.wrapped)));
    }

    private static Kind answer(KeyProvider reader, WrappedKey key) {
        return assertThrows(KeyProviderException.class, () -> reader.unwrap(key)).kind;
    }

    /** The recipient and its version are those of the shared vectors. */
    @Test
    void keyVersionIgnoresRecipientOrderAndDuplicates() throws Exception {
        String one = "age1a5uaasffucexnxxy8hj2nwj9fnr23ujyn0392wefy2dj6vsdgg5s7xzfst";
        String other = NewIdentity.create(folder.resolve("other"));
        assertEquals("5de965650e82c05d", writer(one).newKey("set", "", "").version);
        assertEquals(
                writer(one + "," + other).newKey("set", "", "").version,
                writer(other + "," + one + "," + other).newKey("set", "", "").version);
    }

    @Test
    void refusesInvalidRecipientsAndIdentitiesWithoutLeakingThem() throws Exception {
        String message = assertThrows(ConfigException.class, () -> writer("age1oops")).getMessage();
        assertTrue(message.startsWith("strongbox.age.recipients.set contains an invalid age"));
        NewIdentity.create(folder.resolve("ann"));
        String identity = Files.readString(folder.resolve("ann"));
        NewSecretFile.create(
                folder.resolve("cut"), identity.strip().substring(0, 100).getBytes(US_ASCII));
        message = assertThrows(ConfigException.class, () -> reader("cut")).getMessage();
        assertTrue(message.endsWith("only AGE-SECRET-KEY-1… lines and comments (#)"));
        assertFalse(message.contains(identity.substring(80, 100)));
    }
}

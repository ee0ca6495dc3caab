package strongbox.messages;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Map;
import org.apache.kafka.common.config.ConfigException;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.MethodOrderer;
import org.junit.jupiter.api.Order;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestMethodOrder;
import org.junit.jupiter.api.condition.DisabledIfEnvironmentVariable;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import strongbox.messages.custody.DataKey;
import strongbox.messages.custody.KeyProvider;
import strongbox.messages.custody.KeyProviderException;
import strongbox.messages.custody.KeyProviderException.Kind;
import strongbox.messages.custody.WrappedKey;

/** Tests the handling of a real server's responses. */
@TestMethodOrder(MethodOrderer.OrderAnnotation.class)
class VaultTest {
    private static final String ORDERS = "transit/orders";
    private static final String TOKEN_FILE = "strongbox.vault.token.file";

    @TempDir static Path ofServer;
    private static TestOpenBao server;

    @TempDir Path folder;
    private Map<String, Object> properties;

    @BeforeAll
    static void start() throws Exception {
        server = new TestOpenBao(ofServer);
        server.does("POST", ORDERS.replace("/", "/keys/"), "{}");
        server.does(
                "POST",
                "sys/policies/acl/orders",
                "{'policy':'path \\'transit/+/orders\\' {capabilities=[\\'update\\']}'}");
    }

    @AfterAll
    static void stop() throws Exception {
        if (server != null) {
            server.end();
        }
    }

    @BeforeEach
    void settings() {
        properties = TestSettings.in(folder);
        properties.put("strongbox.vault.address", server.address);
        properties.put("strongbox.vault.ca.file", server.ca);
    }

    private KeyProvider vault(String token) throws IOException {
        Path file = folder.resolve(token);
        Files.writeString(file, token + "\n");
        file.toFile().setReadable(false, false);
        file.toFile().setReadable(true, true);
        properties.put(TOKEN_FILE, file.toString());
        return new Vault(new Settings(properties).all, Duration.ofSeconds(10));
    }

    private static DataKey newKey(KeyProvider vault) throws KeyProviderException {
        return vault.newKey(ORDERS, "production", "orders");
    }

    private static WrappedKey wrapped(DataKey key, String topic) {
        return new WrappedKey("production", topic, ORDERS, key.version, key.wrapped);
    }

    private static void assertOpens(KeyProvider vault, DataKey key) throws KeyProviderException {
        assertArrayEquals(key.open, vault.unwrap(wrapped(key, "orders")));
    }

    private static void assertFailure(
            Kind kind, String why, KeyProvider vault, WrappedKey key) {
        KeyProviderException answer =
                assertThrows(KeyProviderException.class, () -> vault.unwrap(key));
        String message = answer.getMessage();
        assertEquals(kind, answer.kind, message);
        assertTrue(
                message.startsWith("decrypt with Vault key transit/") && message.contains(why), message);
    }

    @Test
    void unwrapsKeysOfEachVersionUntilThatVersionIsDisabled() throws Exception {
        KeyProvider vault = vault("root-token");
        DataKey first = newKey(vault);
        server.does("POST", "transit/keys/orders/rotate", "{}");
        DataKey second = newKey(vault);
        assertEquals("1 2", first.version + " " + second.version);
        assertOpens(vault, first);
        assertOpens(vault, second);
        server.does("POST", "transit/keys/orders/config", "{'min_decryption_version':2}");
        assertFailure(Kind.DISABLED, "min_decryption_version", vault, wrapped(first, "orders"));
        assertOpens(vault, second);
    }

    @Test
    void unwrapErrorsNameWhatIsWrongWithTheKey() throws Exception {
        KeyProvider vault = vault("root-token");
        DataKey key = newKey(vault);
        assertFailure(
                Kind.DAMAGED, "was wrapped for another key", vault, wrapped(key, "invoices"));
        for (String version : new String[] {"", "x", "-1", "+1", "1\"", "1\\", "9".repeat(19)}) {
            WrappedKey damaged =
                    new WrappedKey("production", "orders", ORDERS, version, key.wrapped);
            assertFailure(Kind.DAMAGED, "was wrapped for another key", vault, damaged);
        }
        for (String[] other :
                new String[][] {
                    {ORDERS, "77", "does not know the key or this version"},
                    {"transit/gone", "1", "does not know the key or this version"},
                    {"transit/x/orders", "1", "has no such mount"}
                }) {
            WrappedKey missingKey =
                    new WrappedKey("production", "orders", other[0], other[1], key.wrapped);
            assertFailure(Kind.DENIED, other[2], vault, missingKey);
        }
    }

    @Test
    @DisabledIfEnvironmentVariable(named = "STRONGBOX_TEST_VAULT", matches = ".+")
    void softDeletedKeyCountsAsDisabledUntilRestored() throws Exception {
        KeyProvider vault = vault("root-token");
        DataKey key = newKey(vault);
        server.does("DELETE", "transit/keys/orders/soft-delete", "");
        assertFailure(Kind.DISABLED, "is soft-deleted", vault, wrapped(key, "orders"));
        server.does("POST", "transit/keys/orders/soft-delete-restore", "{}");
        assertOpens(vault, key);
    }

    /** Creates an AppRole with a secret ID in the file that is returned, and sets the login up. */
    private Path role(String namespace, String name) throws Exception {
        String role = namespace + "auth/approle/role/" + name;
        server.does("POST", role, "{'token_policies':['orders'],'role_id':'" + name + "'}");
        Path file = folder.resolve("secret-id");
        NewSigningKeyTest.owned(
                file, server.does("POST", role + "/secret-id", "{}").at("/data/secret_id").asText());
        properties.put("strongbox.vault.role.id", name);
        properties.put("strongbox.vault.secret.id.file", file.toString());
        return file;
    }

    private KeyProvider byRole(String mount) {
        properties.put("strongbox.vault.approle", mount);
        return new Vault(new Settings(properties).all, Duration.ofSeconds(10));
    }

    @Test
    void logsInByAppRoleAgainWhenItsTokenIsRevoked() throws Exception {
        role("", "billing");
        KeyProvider vault = byRole("approle");
        DataKey key = newKey(vault);
        assertOpens(byRole("/auth/approle/"), key);
        server.does("POST", "sys/leases/revoke-prefix/auth/approle/login", "{'sync':true}");
        assertOpens(vault, key);
        WrappedKey other = new WrappedKey("production", "orders", "transit/x", "1", key.wrapped);
        assertFailure(Kind.DENIED, "policy lacks this path", vault, other);
        assertFailure(Kind.DENIED, "vault.approle", byRole("other"), wrapped(key, "orders"));
        assertThrows(ConfigException.class, () -> vault("root-token"));
    }

    @Test
    void aWrongSecretIdDoesNotLockTheRoleOut() throws Exception {
        Path file = role("", "payments");
        String right = Files.readString(file);
        DataKey key = newKey(byRole("approle"));
        KeyProvider vault = byRole("approle");
        for (int attempt = 0; attempt < 8; attempt++) {
            Files.writeString(file, "wr\"ong\\");
            assertFailure(Kind.DENIED, "new secret ID", vault, wrapped(key, "orders"));
            Files.writeString(file, right + "\nnotes");
            assertFailure(Kind.UNAVAILABLE, "one line", vault, wrapped(key, "orders"));
        }
        Files.writeString(file, right);
        assertOpens(vault, key);
    }

    @Test
    @DisabledIfEnvironmentVariable(named = "STRONGBOX_TEST_VAULT", matches = ".+")
    void logsInByAppRoleInANamespace() throws Exception {
        server.does("POST", "sys/namespaces/bank", "{}");
        server.does("POST", "bank/sys/mounts/transit", "{'type':'transit'}");
        server.does("POST", "bank/transit/keys/orders", "{}");
        server.does("POST", "bank/sys/auth/approle", "{'type':'approle'}");
        server.does(
                "POST",
                "bank/sys/policies/acl/orders",
                "{'policy':'path \\'transit/*\\' {capabilities=[\\'update\\']}'}");
        role("bank/", "shop");
        properties.put("strongbox.vault.namespace", "bank");
        assertOpens(byRole("approle"), newKey(byRole("bank/auth/approle")));
    }

    @Test
    void anExpiredTokenIsNoRefusalAndStopsNoWriter() throws Exception {
        TestClock clock = new TestClock();
        String renewed;
        KeyProvider later;
        KeyProvider vault;
        Encryptor writer;
        DataKey key;
        for (int ttlSeconds = 1; ; ttlSeconds *= 2) { // raised if one second is too short
            try {
                renewed = server.token("'ttl':'" + ttlSeconds + "s'");
                later = vault(renewed);
                newKey(later);
                server.call(renewed, "POST", "auth/token/renew-self", "{'increment':'1h'}");
                vault = vault(server.token("'ttl':'" + ttlSeconds + "s'"));
                key = newKey(vault);
                writer = new Encryptor(new Settings(properties), Map.of("vault", vault), clock);
                writer.encrypt(new byte[1], "orders");
                break;
            } catch (KeyProviderException | NoKeyException | AssertionError e) {
                if (ttlSeconds > 60) {
                    throw e;
                }
            }
        }
        WrappedKey orders = wrapped(key, "orders");
        for (boolean isTokenValid = true; isTokenValid; ) {
            try {
                vault.unwrap(orders);
                Thread.sleep(20);
            } catch (KeyProviderException e) {
                isTokenValid = false;
            }
        }
        assertFailure(
                Kind.UNAVAILABLE, "the token has expired: renew " + TOKEN_FILE, vault, orders);
        for (int minutes = 0; minutes < 60; minutes += 10) {
            clock.turn(600 * Clock.SECOND);
            writer.encrypt(new byte[1], "orders");
        }

        // The other client saw the token's first expiry, and then its renewal.
        WrappedKey bills = new WrappedKey("production", "bills", "transit/bills", "1", key.wrapped);
        assertFailure(Kind.DENIED, "policy lacks this path", later, bills);
        server.call(renewed, "POST", "auth/token/revoke-self", "{}");
        assertFailure(Kind.DENIED, "the token was revoked or is wrong", later, orders);
        Files.writeString(folder.resolve(renewed), server.token("'ttl':'1h'"));
        assertOpens(later, key);
    }

    @Test
    void readsTokenAndCaFilesAsEditorsSaveThem() throws Exception {
        String caPem = Files.readString(Path.of(server.ca));
        Map<String, byte[]> savedCas = SettingsTest.saved(caPem);
        Path ca = folder.resolve("ca.pem");
        properties.put("strongbox.vault.ca.file", ca.toString());
        for (Map.Entry<String, byte[]> saved : SettingsTest.saved("root-token\n").entrySet()) {
            Files.write(ca, savedCas.get(saved.getKey()));
            KeyProvider vault = vault("root-token");
            Files.write(folder.resolve("root-token"), saved.getValue());
            assertOpens(vault, newKey(vault));
        }
    }

    @Test
    void untrustedVaultCertificateIsAnOutage() throws Exception {
        DataKey key = newKey(vault("root-token"));
        properties.remove("strongbox.vault.ca.file");
        assertFailure(
                Kind.UNAVAILABLE,
                "no answer (SSLHandshakeException): check strongbox.vault.ca.file",
                vault("root-token"),
                wrapped(key, "orders"));
    }

    @Test
    @Order(Integer.MAX_VALUE)
    void sealedOrUnreachableVaultIsAnOutage() throws Exception {
        KeyProvider vault = vault("root-token");
        WrappedKey key = wrapped(newKey(vault), "orders");
        server.does("POST", "sys/seal", "");
        assertFailure(Kind.UNAVAILABLE, "Vault is sealed", vault, key);
        server.end();
        assertFailure(
                Kind.UNAVAILABLE, "check the network and strongbox.vault.address", vault, key);
    }

    /** Responses that OpenBao's test server never gives. */
    @ParameterizedTest
    @CsvSource({
        "307, '', answered with a redirect",
        "500, '{\"errors\":[\"local node not active but active cluster node not found\"]}'"
                + ", there is no active node",
        "500, '{\"errors\":[]}', is temporarily unavailable (HTTP 500)",
        "429, '{\"errors\":[]}', is temporarily unavailable (HTTP 429)",
        "403, <html>, the response is not from Vault",
        "400, Client sent an HTTP request to an HTTPS server., the response is not from Vault",
        "200, '', the response is not from Vault",
        "200, '{\"data\":{\"plaintext\":7}}', the response is not from Vault",
        "200, , no answer in time",
    })
    void malformedResponseIsAnOutage(int status, String answer, String why) throws Exception {
        HttpServer other =
                HttpServer.create(new InetSocketAddress(InetAddress.getLoopbackAddress(), 0), 0);
        other.createContext(
                "/",
                exchange -> {
                    boolean ends = answer != null;
                    byte[] data = ends ? answer.getBytes(UTF_8) : new byte[1];
                    exchange.sendResponseHeaders(status, ends ? 0 : 2);
                    exchange.getResponseBody().write(data);
                    if (ends) {
                        exchange.close();
                    } else {
                        exchange.getResponseBody().flush();
                    }
                });
        other.start();
        try {
            properties.put(
                    "strongbox.vault.address", "http://127.0.0.1:" + other.getAddress().getPort());
            vault("token");
            Duration timeout = Duration.ofMillis(answer == null ? 300 : 10_000);
            KeyProvider vault = new Vault(new Settings(properties).all, timeout);
            assertFailure(
                    Kind.UNAVAILABLE,
                    why,
                    vault,
                    new WrappedKey("production", "orders", ORDERS, "1", new byte[1]));
        } finally {
            other.stop(0);
        }
    }
}

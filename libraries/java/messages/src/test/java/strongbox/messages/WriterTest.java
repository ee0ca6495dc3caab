package strongbox.messages;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.common.config.ConfigException;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import strongbox.messages.custody.KeyProvider;
import strongbox.messages.custody.KeyProviderException.Kind;

/** Tests when a writer starts a new session, keeps the old one, or stops. */
class WriterTest {
    private static final byte[] MESSAGE = "{\"amount\": 12}".getBytes(UTF_8);

    @TempDir Path folder;
    private final TestClock clock = new TestClock();
    private final TestService service = new TestService();
    private final Map<String, KeyProvider> providers = Map.of("vault", service);
    private Map<String, Object> properties;
    private Encryptor writer;

    @BeforeEach
    void make() {
        properties = TestSettings.in(folder);
        writer = new Encryptor(new Settings(properties), providers, clock);
    }

    @Test
    void checksItsKeyEveryFewMinutesAndStartsANewSessionDaily() {
        Set<String> sessions = new HashSet<>();
        for (int minute = 0; minute < 10 * 24 * 60; minute++) {
            sessions.add(session());
            clock.turn(60 * Clock.SECOND);
        }
        assertTrue(sessions.size() >= 8 && sessions.size() <= 10, sessions.size() + " sessions");
        assertTrue(service.createdKeys >= 10 * 24 * 60 / 6, service.createdKeys + " questions");
    }

    @Test
    void switchesToARotatedKeyWithinMinutes() {
        String before = session();
        service.version = "2";
        clock.turn(TopicEncryptor.REQUEST_INTERVAL);
        session(); // starts a background request
        String after = session();
        assertFalse(before.equals(after));
        clock.turn(TopicEncryptor.REQUEST_INTERVAL);
        session();
        assertEquals(after, session());
    }

    @Test
    void idleWriterUsesTheRotatedKeyForItsNextRecord() {
        String before = session();
        service.version = "2";
        clock.turn(Clock.HOUR);
        assertFalse(before.equals(session()));
    }

    @Test
    void blocksOnlyOnceOnAKeyServiceThatIsDown() {
        String before = session();
        service.failWith(Kind.UNAVAILABLE);
        clock.turn(Clock.HOUR);
        assertEquals(before, session());
        service.failWith(null);
        service.version = "2";
        clock.turn(Clock.HOUR);
        assertEquals(before, session()); // starts a background request
        assertFalse(before.equals(session()));
    }

    @Test
    void keepsItsDataKeyFor48HoursOfOutage() {
        long start = clock.now();
        String before = session();
        service.failWith(Kind.UNAVAILABLE);
        while (clock.now() - start < 48 * Clock.HOUR) {
            assertEquals(before, session());
            clock.turn(600 * Clock.SECOND);
        }
        assertTrue(noKey().contains("the service says UNAVAILABLE"));
        service.failWith(null);
        clock.turn(TopicEncryptor.FAILURE_TTL);
        assertFalse(before.equals(session()));
    }

    @Test
    void stopsAtTheNextKeyCheckWhenItsKeyIsDisabled() {
        session();
        service.failWith(Kind.DISABLED);
        clock.turn(TopicEncryptor.REQUEST_INTERVAL);
        session(); // starts a background request
        assertTrue(noKey().startsWith("topic orders: the record was not sent"));
    }

    @Test
    void stopsWhenItWasDeniedForFiveMinutes() {
        session();
        service.failWith(Kind.DENIED);
        clock.turn(TopicEncryptor.REQUEST_INTERVAL);
        long deniedAt = clock.now();
        while (clock.now() - deniedAt < 300 * Clock.SECOND) {
            session();
            clock.turn(30 * Clock.SECOND);
        }
        session();
        noKey();
    }

    @Test
    void withoutAKeyThrowsAndDoesNotRetryForEachRecord() {
        service.failWith(Kind.UNAVAILABLE);
        for (int count = 0; count < 100; count++) {
            noKey();
        }
        assertEquals(1, service.createdKeys);
    }

    @Test
    void writerForStreamsAndConnectWaitsForItsKey() {
        service.failure = () -> clock.pauses < 100 ? Kind.DAMAGED : null;
        byte[] value = writer.encrypt(MESSAGE, "orders", new Waiter());
        Decryptor reader = new Decryptor(new Settings(properties), providers, clock);
        assertArrayEquals(MESSAGE, reader.decrypt(value, "orders"));
        assertThrows(StoppedError.class, () -> writer.encrypt(MESSAGE, "invoices", new Waiter()));
    }

    @Test
    void resetTakesANewSaltAndKeepsTheDataKey() {
        String before = session();
        writer.forTopic("orders").reset();
        assertFalse(before.equals(session()));
        assertEquals(1, service.createdKeys);
    }

    @Test
    void noncesAreNotRepeated() {
        Set<String> nonces = new HashSet<>();
        for (int count = 0; count < 10_000; count++) {
            byte[] value = writer.encrypt(new byte[0], "orders");
            int end = value.length - SessionHeader.TAG;
            nonces.add(Arrays.toString(Arrays.copyOfRange(value, end - SessionHeader.NONCE, end)));
        }
        assertEquals(10_000, nonces.size());
    }

    @Test
    void topicWithoutAKeyIsRefusedInsteadOfSentInPlaintext() {
        ConfigException error =
                assertThrows(ConfigException.class, () -> writer.encrypt(MESSAGE, "invoices"));
        assertTrue(error.getMessage().contains("strongbox.keys.invoices is missing"));
    }

    @Test
    void onlyKafkaStreamsForeignKeyJoinTopicsGetHashes() throws IOException {
        Path secret = folder.resolve("joins");
        NewSigningKeyTest.owned(secret, "0123456789012345678901234567890123456789");
        properties.put("strongbox.join.secret.file", secret.toString());
        for (String topic : new String[] {"shop-*", "shop-real-topic-vh"}) {
            properties.put("strongbox.keys." + topic, "vault:transit/orders");
        }
        writer = new Encryptor(new Settings(properties), providers, clock);
        assertEquals(32, writer.encrypt(MESSAGE, "shop-JOIN-0000000006-topic-vh").length);
        for (String real : new String[] {"shop-vh", "shop-orders-vh", "shop-real-topic-vh"}) {
            assertTrue(writer.encrypt(MESSAGE, real).length > 200, real);
        }
    }

    /** The head of the next record. */
    private String session() {
        byte[] value = writer.encrypt(MESSAGE, "orders");
        int head = value.length - MESSAGE.length - SessionHeader.TAG - SessionHeader.NONCE;
        return Arrays.toString(Arrays.copyOf(value, head));
    }

    private String noKey() {
        return assertThrows(NoKeyException.class, () -> writer.encrypt(MESSAGE, "orders"))
                .getMessage();
    }
}

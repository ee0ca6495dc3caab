package strongbox.messages;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.math.BigInteger;
import java.nio.file.Path;
import java.time.LocalDate;
import java.time.ZoneOffset;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import java.util.stream.IntStream;
import org.apache.kafka.common.config.ConfigException;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;
import strongbox.messages.custody.KeyProvider;
import strongbox.messages.custody.KeyProviderException.Kind;

/** Tests a reader's caches, and its behaviour when the key service fails. */
class ReaderTest {
    private static final byte[] MESSAGE = "{\"amount\": 12}".getBytes(UTF_8);

    @TempDir Path folder;
    private final TestClock clock = new TestClock();
    private final TestService service = new TestService();
    private final Map<String, KeyProvider> providers = Map.of("vault", service);
    private Map<String, Object> properties;
    private Encryptor writer;

    @BeforeEach
    void write() {
        properties = TestSettings.in(folder);
        writer = new Encryptor(new Settings(properties), providers, clock);
    }

    private Decryptor reader() {
        return new Decryptor(new Settings(properties), providers, clock);
    }

    @Test
    void unwrapsASessionsDataKeyOnceUntilTheCacheExpires() {
        Decryptor reader = reader();
        for (int count = 0; count < 100; count++) {
            assertArrayEquals(MESSAGE, reader.decrypt(writer.encrypt(MESSAGE, "orders"), "orders"));
        }
        assertEquals(1, service.opened);
        clock.turn(TopicDecryptor.SESSION_TTL);
        reader.decrypt(writer.encrypt(MESSAGE, "orders"), "orders");
        assertEquals(2, service.opened);
    }

    @Test
    void nullStaysATombstoneAndAnEmptyValueStaysEmpty() {
        assertNull(writer.encrypt(null, "orders"));
        assertNull(reader().decrypt(null, "orders"));
        assertEquals(0, reader().decrypt(writer.encrypt(new byte[0], "orders"), "orders").length);
    }

    @Test
    void waitsOutAKeyServiceOutage() {
        byte[] value = writer.encrypt(MESSAGE, "orders");
        long start = clock.now();
        service.failure = () -> clock.now() - start < Clock.HOUR ? Kind.UNAVAILABLE : null;
        assertArrayEquals(MESSAGE, reader().decrypt(value, "orders"));
        assertTrue(clock.pauses > 120, "it asks every half minute or sooner");
    }

    @Test
    void waitsWhileTheKeyServiceDeniesAccess() {
        byte[] value = writer.encrypt(MESSAGE, "orders");
        service.failure = () -> clock.pauses < 100 ? Kind.DENIED : null;
        assertArrayEquals(MESSAGE, reader().decrypt(value, "orders"));
    }

    @Test
    void skipsOneSessionAndReadsOthersOfItsKey() {
        byte[] skipped = writer.encrypt(MESSAGE, "orders");
        writer.forTopic("orders").reset();
        String session = String.format("%032x", new BigInteger(1, skipped, 7, SessionHeader.SALT));
        properties.put("strongbox.skip.sessions", "0".repeat(32) + ", " + session);
        Decryptor reader = reader();
        assertEquals("skipped", refusal(reader, skipped));
        assertEquals(0, service.opened);
        assertArrayEquals(MESSAGE, reader.decrypt(writer.encrypt(MESSAGE, "orders"), "orders"));
    }

    @Test
    void dataKeyThatCannotBeUnwrappedIsRefusedAtOnceAndCached() {
        byte[] value = writer.encrypt(MESSAGE, "orders");
        Decryptor reader = reader();
        service.failWith(Kind.DAMAGED);
        for (int count = 0; count < 100; count++) {
            assertEquals("unwrap", refusal(reader, value));
        }
        assertEquals(1, service.opened);
        assertEquals(0, clock.pauses);
        service.failWith(null);
        assertEquals("unwrap", refusal(reader, value));
        clock.turn(TopicDecryptor.REFUSAL_TTL);
        assertArrayEquals(MESSAGE, reader.decrypt(value, "orders"));
    }

    @Test
    void refusesADisabledKeyBeforeItsConsumerLeavesItsGroup() {
        byte[] value = writer.encrypt(MESSAGE, "orders");
        long start = clock.now();
        service.failWith(Kind.DISABLED);
        assertEquals("unwrap", refusal(reader(), value));
        long waited = clock.now() - start;
        assertTrue(waited >= 180 * Clock.SECOND && waited < 211 * Clock.SECOND, "" + waited);
    }

    @Test
    void outageRestartsTheGracePeriodOfADisabledKey() {
        byte[] value = writer.encrypt(MESSAGE, "orders");
        long start = clock.now();
        service.failure =
                () -> {
                    long minutes = (clock.now() - start) / (60 * Clock.SECOND);
                    return minutes >= 20
                            ? null
                            : minutes % 3 == 2 ? Kind.UNAVAILABLE : Kind.DISABLED;
                };
        assertArrayEquals(MESSAGE, reader().decrypt(value, "orders"));
    }

    @Test
    void plaintextIsAcceptedOnlyUntilTheConfiguredDate() {
        LocalDate today = LocalDate.now(ZoneOffset.UTC);
        properties.put("strongbox.clear.until.orders", today.toString());
        Decryptor reader = reader();
        assertArrayEquals(MESSAGE, reader.decrypt(MESSAGE, "orders"));
        assertEquals(Map.of("orders", 1L), reader.plaintextCounts());
        byte[] damaged = writer.encrypt(MESSAGE, "orders");
        damaged[damaged.length - 1] ^= 1;
        assertEquals("content", refusal(reader, damaged));
        properties.put("strongbox.clear.until.orders", today.minusDays(1).toString());
        assertEquals("clear", refusal(reader(), MESSAGE));
    }

    /** Each writer sends one message an hour. */
    @Test
    void replayOfThirtyDaysOfFiveProducersNeedsAtMost150Unwraps() {
        List<Encryptor> writers = new ArrayList<>();
        for (int count = 0; count < 5; count++) {
            writers.add(new Encryptor(new Settings(properties), providers, clock));
        }
        List<byte[]> values = new ArrayList<>();
        for (int hour = 0; hour < 30 * 24; hour++) {
            writers.forEach(one -> values.add(one.encrypt(MESSAGE, "orders")));
            clock.turn(Clock.HOUR);
        }
        Decryptor reader = reader();
        values.forEach(value -> assertArrayEquals(MESSAGE, reader.decrypt(value, "orders")));
        assertTrue(service.opened > 100 && service.opened <= 150, service.opened + " opened");
    }

    @Test
    void keyCacheEvictsItsOldestEntry() {
        Map<Integer, Integer> few = TopicDecryptor.bounded(3);
        List.of(1, 2, 3, 4).forEach(number -> few.put(number, number));
        assertEquals(Set.of(2, 3, 4), few.keySet());
    }

    @Test
    void manyThreadsShareOneWriterAndReader() {
        Decryptor reader = reader();
        IntStream.range(0, 20_000)
                .parallel()
                .forEach(
                        number -> {
                            if (number % 1000 == 0) {
                                writer.forTopic("orders").reset();
                            }
                            byte[] message = Integer.toString(number).getBytes(UTF_8);
                            byte[] value = writer.encrypt(message, "orders");
                            assertArrayEquals(message, reader.decrypt(value, "orders"));
                        });
        assertTrue(service.opened <= 21, service.opened + " questions");
    }

    @Test
    void unexpectedExceptionOfAKeyServiceClientIsAnOutage() {
        byte[] value = writer.encrypt(MESSAGE, "orders");
        service.failure =
                () -> {
                    if (clock.pauses < 10) {
                        throw new IllegalStateException("a bug");
                    }
                    return null;
                };
        KeyProvider provider = new OutageReportingProvider(service);
        Decryptor reader =
                new Decryptor(new Settings(properties), Map.of("vault", provider), clock);
        assertArrayEquals(MESSAGE, reader.decrypt(value, "orders"));
    }

    @Test
    void namesTheLibraryThatIsMissing() {
        properties.put(
                "strongbox.keys.orders", "aws-kms:arn:aws:kms:eu-central-1:111122223333:key/1");
        ConfigException error = assertThrows(ConfigException.class, () -> Decryptor.of(properties));
        assertTrue(error.getMessage().contains("aws-kms needs kafka-strongbox-messages-aws"));

        // A pattern provides the writers of all topics with its prefix.
        properties.put("strongbox.writers.order*", properties.remove("strongbox.writers.orders"));
        properties.put("strongbox.keys.order*", "vault:transit/orders");
        properties.put("strongbox.vault.address", "http://127.0.0.1:1");
        properties.put("strongbox.vault.token.file", "token");
        error = assertThrows(ConfigException.class, () -> Decryptor.of(properties));
        assertTrue(error.getMessage().contains("aws-kms needs kafka-strongbox-messages-aws"));
    }

    @Test
    void topicWithoutSettingsStopsTheReaderInsteadOfRefusingTheRecord() {
        byte[] value = writer.encrypt(MESSAGE, "orders");
        StoppedError error =
                assertThrows(StoppedError.class, () -> reader().decrypt(value, "invoices"));
        assertEquals(
                "strongbox.writers.invoices is missing (set it, or check the topic's name)",
                error.getMessage());
    }

    @Test
    @Timeout(value = 30, unit = TimeUnit.MINUTES)
    void closingOrInterruptingEndsAWait() throws Exception {
        byte[] value = writer.encrypt(MESSAGE, "orders");
        service.failWith(Kind.UNAVAILABLE);
        Decryptor reader = new Decryptor(new Settings(properties), providers, new Clock());
        for (boolean closes : new boolean[] {true, false}) {
            Waiter waiter = new Waiter();
            Throwable[] thrown = new Throwable[1];
            Thread thread =
                    new Thread(
                            () -> {
                                try {
                                    reader.decrypt(value, "orders", waiter);
                                } catch (Throwable e) {
                                    thrown[0] = e;
                                }
                            });
            thread.start();
            while (thread.getState() != Thread.State.TIMED_WAITING) {
                Thread.sleep(1);
            }
            if (closes) {
                waiter.close();
            } else {
                thread.interrupt();
            }
            thread.join();
            assertEquals(StoppedError.class, thrown[0].getClass());
        }
    }

    private static String refusal(Decryptor reader, byte[] value) {
        return assertThrows(RefusedException.class, () -> reader.decrypt(value, "orders")).reason();
    }
}

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.FileReader;
import java.io.PrintStream;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.TreeMap;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import strongbox.messages.Encryptor;

/**
 * Fills a topic, and runs a {@link Sequence} on it for each seed: PROPERTIES BROKER TOPIC FIRST_SEED
 * COUNT PROTOCOL...
 *
 * <p>Prints each sequence that breaks the rule, and how often each event occurred.
 */
public final class Sequences {
    static final int PARTITIONS = 3;
    static final int RECORDS = 12;
    private static final int RECORDS_PER_SESSION = 4;
    /** A sequence mostly waits for the broker. */
    private static final int THREADS = 8;

    final Map<String, Object> settings = new HashMap<>();
    final Map<String, Integer> counts = new ConcurrentHashMap<>();
    final String topic;
    final List<String> protocols;
    final Admin admin;

    private Sequences(String[] arguments) throws Exception {
        Properties file = new Properties();
        file.load(new FileReader(arguments[0]));
        file.forEach((name, value) -> settings.put((String) name, value));
        settings.put("bootstrap.servers", arguments[1]);
        topic = arguments[2];
        protocols = List.of(arguments).subList(5, arguments.length);
        admin = Admin.create(Map.of("bootstrap.servers", arguments[1]));
    }

    public static void main(String[] arguments) throws Exception {
        Sequences all = new Sequences(arguments);
        all.fillTopic();
        System.setErr(
                new PrintStream(System.err) {
                    @Override
                    public void println(String line) {
                        if (line.contains("blocks until its process is killed")) {
                            throw new Sequence.Blocked();
                        }
                    }
                });
        int first = Integer.parseInt(arguments[3]);
        var threads = Executors.newFixedThreadPool(THREADS);
        List<Future<?>> runs = new ArrayList<>();
        for (int seed = first; seed < first + Integer.parseInt(arguments[4]); seed++) {
            runs.add(threads.submit(new Sequence(all, seed)));
        }
        for (Future<?> run : runs) {
            run.get();
        }
        new TreeMap<>(all.counts).forEach((event, count) -> System.out.println(event + "=" + count));
        System.exit(0);
    }

    /** These records were damaged after their encryption. */
    static boolean isDamaged(int partition, long offset) {
        return partition == 1 && offset == 2 || partition == 2 && (offset == 7 || offset == 8);
    }

    private void fillTopic() throws Exception {
        var bytes = new ByteArraySerializer();
        try (var producer = new KafkaProducer<>(settings, bytes, bytes)) {
            for (int partition = 0; partition < PARTITIONS; partition++) {
                Encryptor session = null;
                for (int offset = 0; offset < RECORDS; offset++) {
                    if (offset % RECORDS_PER_SESSION == 0) {
                        session = Encryptor.of(withOwnKeys(partition + "-" + offset));
                    }
                    byte[] value = session.encrypt((partition + "/" + offset).getBytes(UTF_8), topic);
                    value[value.length - 1] ^= isDamaged(partition, offset) ? 1 : 0;
                    producer.send(new ProducerRecord<>(topic, partition, null, value)).get();
                }
            }
        }
    }

    /** Returns settings that share no cached keys with others, like those of a new process. */
    Map<String, Object> withOwnKeys(String name) {
        Map<String, Object> own = new HashMap<>(settings);
        own.put("strongbox.vault.namespace", name);
        return own;
    }
}

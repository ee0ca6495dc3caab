import java.net.InetAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.resource.PatternType;
import org.apache.kafka.common.resource.ResourcePattern;
import org.apache.kafka.common.resource.ResourceType;
import org.apache.kafka.common.security.auth.KafkaPrincipal;
import org.apache.kafka.common.security.auth.SecurityProtocol;
import org.apache.kafka.server.authorizer.Action;
import org.apache.kafka.server.authorizer.AuthorizableRequestContext;

/**
 * Records of 200 applications that go on reading seven topics each of a thousand, and writing three:
 * lines and bytes that a broker writes first, and then in each period, and nanoseconds of processor time
 * that a request takes for each of seven topics, and for a single one. Prints six numbers.
 */
class AuditLines {
    private static final int PERIOD_S = 10;

    record Client(KafkaPrincipal principal, InetAddress clientAddress, String clientId, int requestType)
            implements AuthorizableRequestContext {
        Client(int number, short request) throws java.net.UnknownHostException {
            this(new KafkaPrincipal("User", "application-" + number),
                    InetAddress.getByAddress(new byte[] {10, 1, 0, (byte) number}), "payments-" + number, request);
        }

        public String listenerName() { return "CLIENT"; }
        public SecurityProtocol securityProtocol() { return SecurityProtocol.SSL; }
        public int requestVersion() { return 0; }
        public int correlationId() { return 0; }
    }

    public static void main(String[] arguments) throws Exception {
        Path folder = Files.createDirectories(Files.createTempDirectory("records").resolve("kafka/audit"));
        var authorizer = new strongbox.Rights();
        authorizer.configure(Map.of(
                "strongbox.uses", folder.resolveSibling("uses").toString(), "strongbox.refuses", "false",
                "strongbox.audit", folder.toString(), "strongbox.audit.host", "kafka-1.payments.example.com",
                "strongbox.audit.period.s", String.valueOf(PERIOD_S), "strongbox.audit.describes", "false",
                "strongbox.audit.most", "1000000000", "super.users", ""));
        long ends = System.currentTimeMillis() + 2500 * PERIOD_S;
        while (System.currentTimeMillis() < ends) {
            for (int number = 0; number < 200; number++) {
                Random topics = new Random(number);
                authorize(authorizer, number, ApiKeys.FETCH, AclOperation.READ, topics, 7);
                authorize(authorizer, number, ApiKeys.PRODUCE, AclOperation.WRITE, topics, 3);
            }
            Thread.sleep(100);
        }
        // What goes on has a count, and all of a period the same time.
        long[] first = {0, 0};
        Map<String, long[]> on = new HashMap<>();
        for (Path file : Files.newDirectoryStream(folder, "audit-*")) {
            for (String line : Files.readAllLines(file)) {
                String time = line.replaceAll(".*\"time\":(\\d+).*", "$1");
                long[] sum = line.contains("\"count\"") ? on.computeIfAbsent(time, any -> new long[2]) : first;
                sum[0]++;
                sum[1] += line.length() + 1;
            }
        }
        long[] most = on.values().stream().max(Comparator.comparing(sum -> sum[0])).orElseThrow();
        System.out.println(first[0] + " " + first[1] + " " + most[0] + " " + most[1] + " " + nanoseconds(authorizer, 7)
                + " " + nanoseconds(authorizer, 1));
        System.exit(0);
    }

    /** Returns the CPU time per topic, in the best of five rounds. */
    private static long nanoseconds(strongbox.Rights authorizer, int topics) throws Exception {
        var bean = java.lang.management.ManagementFactory.getThreadMXBean();
        List<List<Action>> requests = new ArrayList<>();
        for (int number = 0; number < 200; number++) {
            requests.add(actions(AclOperation.READ, new Random(number), topics));
        }
        long fastest = Long.MAX_VALUE;
        for (int round = 0; round < 5; round++) {
            long began = bean.getCurrentThreadCpuTime();
            for (int at = 0; at < 200_000; at++) {
                authorizer.authorize(new Client(at % 200, ApiKeys.FETCH.id), requests.get(at % 200));
            }
            fastest = Math.min(fastest, (bean.getCurrentThreadCpuTime() - began) / 200_000 / topics);
        }
        return fastest;
    }

    private static void authorize(
            strongbox.Rights authorizer, int client, ApiKeys request, AclOperation operation, Random topics, int count)
            throws Exception {
        authorizer.authorize(new Client(client, request.id), actions(operation, topics, count));
    }

    private static List<Action> actions(AclOperation operation, Random topics, int count) {
        List<Action> actions = new ArrayList<>();
        for (int at = 0; at < count; at++) {
            String name = "payments.orders.topic-" + topics.nextInt(1000);
            var topic = new ResourcePattern(ResourceType.TOPIC, name, PatternType.LITERAL);
            actions.add(new Action(operation, topic, 1, true, true));
        }
        return actions;
    }
}

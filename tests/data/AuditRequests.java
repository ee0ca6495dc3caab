import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.net.InetAddress;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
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
 * Writes the audit log of a broker that enforces no ACLs: FOLDER MAX_BYTES. Each line of standard input
 * is a request: PRINCIPAL CLIENT_ID API OPERATION TOPIC...
 */
class AuditRequests {
    record Context(String user, String clientId, int requestType) implements AuthorizableRequestContext {
        public String listenerName() { return "CLIENT"; }
        public SecurityProtocol securityProtocol() { return SecurityProtocol.SSL; }
        public KafkaPrincipal principal() { return new KafkaPrincipal("User", user); }
        public InetAddress clientAddress() { return InetAddress.getLoopbackAddress(); }
        public int requestVersion() { return 0; }
        public int correlationId() { return 0; }
    }

    public static void main(String[] arguments) throws Exception {
        var authorizer = new strongbox.Rights();
        authorizer.configure(Map.of(
                "strongbox.uses", Path.of(arguments[0]).resolveSibling("uses").toString(),
                "strongbox.audit", arguments[0], "strongbox.audit.most", arguments[1],
                "strongbox.audit.host", "kafka-1", "strongbox.audit.period.s", "900",
                "strongbox.audit.describes", "false", "strongbox.refuses", "false"));
        var lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            String[] words = line.split(" ");
            int request = -1;
            for (ApiKeys key : ApiKeys.values()) {
                request = key.name.equals(words[2]) ? key.id : request;
            }
            List<Action> actions = new ArrayList<>();
            for (String topic : List.of(words).subList(4, words.length)) {
                var pattern = new ResourcePattern(ResourceType.TOPIC, topic, PatternType.LITERAL);
                actions.add(new Action(AclOperation.valueOf(words[3]), pattern, 1, true, true));
            }
            authorizer.authorize(new Context(words[0], words[1], request), actions);
        }
        authorizer.close();
    }
}

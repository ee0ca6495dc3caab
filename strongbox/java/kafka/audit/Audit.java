package strongbox;

import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.apache.kafka.common.acl.AccessControlEntry;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclPermissionType;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.requests.RequestContext;
import org.apache.kafka.common.resource.PatternType;
import org.apache.kafka.common.resource.ResourcePattern;
import org.apache.kafka.common.security.auth.AuthenticationContext;
import org.apache.kafka.server.authorizer.AuthorizableRequestContext;
import org.apache.kafka.server.metrics.KafkaYammerMetrics;

/** Turns a Kafka server's authorizations, logins and ACL changes into events for its {@link AuditLog}. */
final class Audit {
    private static final int MOST_CONNECTIONS = 50_000;
    private static final long FORGETS_MS = TimeUnit.HOURS.toMillis(1);
    // Kafka reports failed logins and new log levels to these loggers alone.
    private static final String LOGINS_LOGGER = "org.apache.kafka.common.network.Selector";
    private static final String LEVELS_LOGGER = "kafka.server.ConfigAdminManager";
    /** Kafka's log line for a failed login; the port is the listener's. */
    private static final Pattern FAILED = Pattern.compile(
            "(?s)\\[SocketServer .*?Failed (?:re-)?authentication with [^/]*/(\\S+) "
                    + "\\(channelId=.*?:(\\d+)-.*?\\) \\((.*)\\)");
    private static final Pattern LEVEL = Pattern.compile("(?:Updated|Unset) the log level of (.*)");
    private static final Pattern LISTENER = Pattern.compile("(\\w+)://[^,]*:(\\d+)");

    private static volatile Audit current;

    private final AuditLog log;
    private final LocalTopics topics = new LocalTopics();
    private final RejectedTokens tokens = new RejectedTokens();
    private final boolean describes;
    private final boolean isKraftBroker;
    /** The last request of this thread that was allowed to alter a server's configuration. */
    private final ThreadLocal<Use> alters = new ThreadLocal<>();
    private final Map<String, String> listeners = new HashMap<>();
    // Kafka does not report closed connections, so those of an hour are forgotten together.
    private volatile Set<String> connections = ConcurrentHashMap.newKeySet();
    private volatile Set<String> former = Set.of();
    private volatile long forgot = AuditFiles.passed();

    Audit(Map<String, ?> configs) {
        log = new AuditLog(configs, topics::contains, this::tick);
        describes = "true".equals(configs.get("strongbox.audit.describes"));
        isKraftBroker = "broker".equals(configs.get("process.roles"));
        Matcher declared = LISTENER.matcher(String.valueOf(configs.get("listeners")));
        while (declared.find()) {
            listeners.put(declared.group(2), declared.group(1));
        }
    }

    void start() {
        current = this;
        KafkaYammerMetrics.defaultRegistry().addListener(topics);
        Logged.hear(LOGINS_LOGGER, this::failed);
        if (isKraftBroker) {
            Logged.hear(LEVELS_LOGGER, this::levelled);
        }
        pinLoggers();
        log.start();
    }

    private void tick() {
        pinLoggers();
        tokens.expire(listener -> login("", listener, "", "", "the token was rejected"));
    }

    private void pinLoggers() {
        Logged.pinAtInfo(LOGINS_LOGGER);
        if (isKraftBroker) {
            Logged.pinAtInfo(LEVELS_LOGGER);
        }
    }

    /** Logs the authorizer's decisions on one request. */
    void authorized(List<Use> uses) {
        List<Use> logged = new ArrayList<>(uses.size());
        for (Use use : uses) {
            if (AuditRules.isLogged(use, describes)) {
                logged.add(use);
            }
        }
        if (isKraftBroker && logged.size() == 1 && altersServer(logged.get(0))) {
            alters.set(logged.get(0));
        }
        log.record(logged);
    }

    private static boolean altersServer(Use use) {
        return use.allowed() && use.operation().equals("ALTER_CONFIGS") && use.kind().equals("CLUSTER");
    }

    /** Logs a login for the first request of a connection. */
    void connected(AuthorizableRequestContext context) {
        if (!(context instanceof RequestContext request) || connections.contains(request.connectionId)) {
            return;
        }
        boolean isOld = former.contains(request.connectionId);
        if (!connections.add(request.connectionId) || isOld) {
            return;
        }
        long now = AuditFiles.passed();
        if (now - forgot > FORGETS_MS || connections.size() > MOST_CONNECTIONS) {
            forgot = now;
            former = connections;
            connections = ConcurrentHashMap.newKeySet();
        }
        login(context.principal().getName(), context.listenerName(),
                context.clientAddress().getHostAddress(), context.clientId(), "");
    }

    /** Logs a login that Kafka accepted and a principal builder refuses; returns the exception to throw. */
    static SecurityException refused(AuthenticationContext context, String who, String reason) {
        Audit audit = current;
        if (audit != null) {
            audit.login(who, context.listenerName(), context.clientAddress().getHostAddress(), "", reason);
        }
        return new SecurityException(reason);
    }

    /** Notes that the token validator has rejected a token in this thread. */
    static void rejectedToken() {
        Audit audit = current;
        if (audit != null) {
            audit.tokens.add();
        }
    }

    private void failed(String logged) {
        Matcher found = FAILED.matcher(logged);
        if (found.find()) {
            if (found.group(3).contains("{\"status\":")) { // OAUTHBEARER's error response
                tokens.acknowledge();
            }
            login("", listeners.getOrDefault(found.group(2), ""), found.group(1), "", found.group(3));
        }
    }

    /** Adds the logger and its new level, which the authorizer does not see, to the change's record. */
    private void levelled(String logged) {
        Matcher found = LEVEL.matcher(logged);
        Use use = alters.get();
        if (use != null && found.find()) {
            pinLoggers();
            log.record(List.of(new Use(use.who(), use.listener(), use.address(), use.client(), "", use.request(),
                    use.operation(), "LOGGER", Uses.cut(found.group(1)), true)));
        }
    }

    private void login(String who, String listener, String address, String client, String failure) {
        log.record(List.of(new Use(Uses.cut(who), listener, address, Uses.cut(client), "", Use.LOGIN, "", "",
                Uses.cut(failure), failure.isEmpty())));
    }

    /** Logs ACLs that were created or deleted. */
    void changed(AuthorizableRequestContext context, Collection<AclBinding> rights) {
        Set<Use> told = new LinkedHashSet<>();
        for (AclBinding right : rights) {
            ResourcePattern of = right.pattern();
            AccessControlEntry entry = right.entry();
            String name = of.name() + (of.patternType() == PatternType.PREFIXED ? "*" : "");
            boolean may = entry.permissionType() == AclPermissionType.ALLOW;
            String words = entry.principal() + (may ? " may " : " may not ") + entry.operation() + " "
                    + of.resourceType() + " " + name + " from " + entry.host();
            for (String[] thing : new String[][] {{"ACL", words}, {of.resourceType().name(), name}}) {
                told.add(new Use(context.principal().getName(), context.listenerName(),
                        context.clientAddress().getHostAddress(), Uses.cut(context.clientId()), "",
                        ApiKeys.forId(context.requestType()).name, "ALTER", thing[0], thing[1], true));
            }
        }
        log.record(List.copyOf(told));
    }

    void close() {
        KafkaYammerMetrics.defaultRegistry().removeListener(topics);
        tick(); // the log's last tick then reports all rejected tokens
        log.close();
    }
}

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

/**
 * Turns a Kafka server's authorizations, logins and ACL changes into events for its {@link
 * AuditLog}.
 */
final class Audit {
    private static final int MAX_CONNECTIONS = 50_000;
    private static final long ROTATE_CONNECTIONS_MS = TimeUnit.HOURS.toMillis(1);
    // Kafka reports failed logins and new log levels to these loggers alone.
    private static final String LOGINS_LOGGER = "org.apache.kafka.common.network.Selector";
    private static final String LEVELS_LOGGER = "kafka.server.ConfigAdminManager";
    /** Kafka's log line for a failed login; the port is the listener's. */
    private static final Pattern FAILED_LOGIN = Pattern.compile(
            "(?s)\\[SocketServer .*?Failed (?:re-)?authentication with [^/]*/(\\S+) "
                    + "\\(channelId=.*?:(\\d+)-.*?\\) \\((.*)\\)");

    private static final Pattern LEVEL_CHANGE =
            Pattern.compile("(?:Updated|Unset) the log level of (.*)");
    private static final Pattern LISTENER = Pattern.compile("(\\w+)://[^,]*:(\\d+)");

    private static volatile Audit current;

    private final AuditLog log;
    private final LocalTopics topics = new LocalTopics();
    private final RejectedTokens tokens = new RejectedTokens();
    private final boolean logsDescribes;
    private final boolean isKraftBroker;
    /** The last request of this thread that was allowed to alter a server's configuration. */
    private final ThreadLocal<AccessEvent> lastAlterConfigs = new ThreadLocal<>();
    private final Map<String, String> listenersByPort = new HashMap<>();
    // Kafka does not report closed connections, so IDs are kept in two generations, which rotate
    // hourly.
    private volatile Set<String> connections = ConcurrentHashMap.newKeySet();
    private volatile Set<String> olderConnections = Set.of();
    private volatile long rotatedAt = AuditFiles.monotonicMs();

    Audit(Map<String, ?> configs) {
        log = new AuditLog(configs, topics::contains, this::tick);
        logsDescribes = "true".equals(configs.get("strongbox.audit.describes"));
        isKraftBroker = "broker".equals(configs.get("process.roles"));
        Matcher declared = LISTENER.matcher(String.valueOf(configs.get("listeners")));
        while (declared.find()) {
            listenersByPort.put(declared.group(2), declared.group(1));
        }
    }

    void start() {
        current = this;
        CheckedEngine.refusalListener =
                (principal, address, reason) ->
                        logLogin(principal, RejectedTokens.currentListener(), address, "", reason);
        KafkaYammerMetrics.defaultRegistry().addListener(topics);
        ScramUsers.install();
        LogTap.attach(LOGINS_LOGGER, this::onLoginLogLine);
        if (isKraftBroker) {
            LogTap.attach(LEVELS_LOGGER, this::onLevelLogLine);
        }
        pinLoggers();
        log.start();
    }

    private void tick() {
        pinLoggers();
        tokens.expire(listener -> logLogin("", listener, "", "", "the token was rejected"));
    }

    private void pinLoggers() {
        LogTap.pinAtInfo(LOGINS_LOGGER);
        if (isKraftBroker) {
            LogTap.pinAtInfo(LEVELS_LOGGER);
        }
    }

    /** Logs the authorizer's decisions on one request. */
    void logDecisions(List<AccessEvent> events) {
        List<AccessEvent> logged = new ArrayList<>(events.size());
        for (AccessEvent event : events) {
            if (AuditRules.isLogged(event, logsDescribes)) {
                logged.add(event);
            }
        }
        if (isKraftBroker && logged.size() == 1 && altersServer(logged.get(0))) {
            lastAlterConfigs.set(logged.get(0));
        }
        for (int index = 0, count = logged.size(); index < count; index++) {
            AccessEvent event = logged.get(index);
            for (String setting : RequestedSettings.take(event)) {
                logged.add(event.withResource("CONFIG", setting));
            }
        }
        log.record(logged);
    }

    private static boolean altersServer(AccessEvent event) {
        return event.allowed()
                && event.operation().equals("ALTER_CONFIGS")
                && event.resourceType().equals("CLUSTER");
    }

    /** Logs a login for the first request of a connection. */
    void logIfNewConnection(AuthorizableRequestContext context) {
        if (!(context instanceof RequestContext request)
                || connections.contains(request.connectionId)) {
            return;
        }
        boolean isOld = olderConnections.contains(request.connectionId);
        if (!connections.add(request.connectionId) || isOld) {
            return;
        }
        long now = AuditFiles.monotonicMs();
        if (now - rotatedAt > ROTATE_CONNECTIONS_MS || connections.size() > MAX_CONNECTIONS) {
            rotatedAt = now;
            olderConnections = connections;
            connections = ConcurrentHashMap.newKeySet();
        }
        logLogin(context.principal().getName(), context.listenerName(),
                context.clientAddress().getHostAddress(), context.clientId(), "");
    }

    /**
     * Logs a login that Kafka accepted and a principal builder refuses. Returns the exception to
     * throw.
     */
    static SecurityException refuseLogin(
            AuthenticationContext context, String principal, String reason) {
        Audit audit = current;
        if (audit != null) {
            audit.logLogin(
                    principal,
                    context.listenerName(),
                    context.clientAddress().getHostAddress(),
                    "",
                    reason);
        }
        return new SecurityException(reason);
    }

    /** Notes that the token validator has rejected a token in this thread. */
    static void noteRejectedToken() {
        Audit audit = current;
        if (audit != null) {
            audit.tokens.add();
        }
    }

    /** Logs the failed login that a line of Kafka's log reports. */
    private void onLoginLogLine(String line) {
        Matcher match = FAILED_LOGIN.matcher(line);
        if (match.find()) {
            if (match.group(3).contains("{\"status\":")) { // OAUTHBEARER's error response
                tokens.acknowledge();
            }
            String user = ScramUsers.takeFailedUser();
            logLogin(
                    match.group(3).contains("with SASL mechanism SCRAM") ? user : "",
                    listenersByPort.getOrDefault(match.group(2), ""),
                    match.group(1),
                    "",
                    match.group(3));
        }
    }

    /**
     * Logs the logger and its new level, which the authorizer does not see, as an event of the
     * request that changed them.
     */
    private void onLevelLogLine(String line) {
        Matcher match = LEVEL_CHANGE.matcher(line);
        AccessEvent event = lastAlterConfigs.get();
        if (event != null && match.find()) {
            pinLoggers();
            String change = UsageTracker.truncate(match.group(1));
            log.record(List.of(event.withResource("LOGGER", change)));
        }
    }

    private void logLogin(
            String principal, String listener, String address, String clientId, String failure) {
        log.record(
                List.of(
                        new AccessEvent(
                                UsageTracker.truncate(principal),
                                listener,
                                address,
                                UsageTracker.truncate(clientId),
                                "",
                                AccessEvent.LOGIN,
                                "",
                                "",
                                UsageTracker.truncate(failure),
                                failure.isEmpty())));
    }

    /** Logs that an authorized batch for an encrypted topic was refused. */
    void logRefusedBatch(AuthorizableRequestContext context, String topic, String cause) {
        AccessEvent event =
                describeRequest(context, ApiKeys.PRODUCE, "WRITE", false)
                        .withResource("TOPIC", UsageTracker.truncate(topic));
        log.record(List.of(event, event.withResource("REFUSAL", cause)));
    }

    /** Logs ACLs that were created or deleted, or whose change was refused. */
    void logAclChanges(
            AuthorizableRequestContext context, Collection<AclBinding> acls, boolean allowed) {
        Set<AccessEvent> events = new LinkedHashSet<>();
        for (AclBinding acl : acls) {
            ResourcePattern pattern = acl.pattern();
            AccessControlEntry entry = acl.entry();
            String name =
                    pattern.name() + (pattern.patternType() == PatternType.PREFIXED ? "*" : "");
            boolean allows = entry.permissionType() == AclPermissionType.ALLOW;
            String description =
                    entry.principal()
                            + (allows ? " may " : " may not ")
                            + entry.operation()
                            + " "
                            + pattern.resourceType()
                            + " "
                            + name
                            + " from "
                            + entry.host();
            ApiKeys api = ApiKeys.forId(context.requestType());
            AccessEvent event = describeRequest(context, api, "ALTER", allowed);
            events.add(event.withResource("ACL", description));
            events.add(event.withResource(pattern.resourceType().name(), name));
        }
        log.record(List.copyOf(events));
    }

    /** Returns the event of a request, as yet without a resource. */
    private static AccessEvent describeRequest(
            AuthorizableRequestContext context, ApiKeys api, String operation, boolean allowed) {
        return new AccessEvent(
                context.principal().getName(),
                context.listenerName(),
                context.clientAddress().getHostAddress(),
                UsageTracker.truncate(context.clientId()),
                "",
                api.name,
                operation,
                "",
                "",
                allowed);
    }

    void close() {
        KafkaYammerMetrics.defaultRegistry().removeListener(topics);
        tick(); // the log's last tick then reports all rejected tokens
        log.close();
    }
}

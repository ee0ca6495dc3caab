package strongbox;

import java.io.IOException;
import java.net.URLDecoder;
import java.net.URLEncoder;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.NoSuchFileException;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.nio.file.attribute.PosixFilePermissions;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.BiConsumer;
import java.util.function.BiFunction;
import java.util.function.Consumer;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.errors.PolicyViolationException;
import org.apache.kafka.common.network.ClientInformation;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.requests.RequestContext;
import org.apache.kafka.common.resource.PatternType;
import org.apache.kafka.common.resource.Resource;
import org.apache.kafka.common.resource.ResourcePattern;
import org.apache.kafka.common.resource.ResourceType;
import org.apache.kafka.server.authorizer.AclCreateResult;
import org.apache.kafka.server.authorizer.AclDeleteResult;
import org.apache.kafka.server.authorizer.Action;
import org.apache.kafka.server.authorizer.AuthorizableRequestContext;
import org.apache.kafka.server.authorizer.AuthorizationResult;
import org.apache.kafka.server.authorizer.Authorizer;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Records when each client last used each permission on a broker or controller, and passes the
 * authorizer's decisions and ACL changes on to {@link Audit}.
 *
 * <p>The file has one line for each client and permission, with URL-encoded fields: epoch seconds,
 * principal, listener, address, client ID, library, operation, resource type and resource name. The
 * first line has the time since which the record is complete. Client IDs are redacted.
 *
 * <p>Entries that do not fit are merged with those of the principal's other clients. The record
 * becomes incomplete only when the merged entries do not fit either.
 */
final class UsageTracker {
    private static final Logger LOG = LoggerFactory.getLogger(UsageTracker.class);
    private static final int WRITE_INTERVAL_S = 15;
    private static final int MAX_ENTRIES = 50_000;
    private static final int MAX_MERGED = 25_000;
    private static final String MERGED_ADDRESS = "*";
    private static final String MERGED_CLIENT_ID = "other-clients";
    private static final int MAX_TEXT_LENGTH = 250;
    /** The requests for which Kafka first checks a cluster-wide permission, with its operation. */
    private static final Map<Integer, AclOperation> CLUSTER_OPERATIONS = Map.of(
            (int) ApiKeys.CREATE_TOPICS.id, AclOperation.CREATE,
            (int) ApiKeys.DELETE_TOPICS.id, AclOperation.DELETE);

    /** When each permission was last used, in epoch seconds. */
    private final Map<AccessEvent, AtomicLong> lastUsed = new ConcurrentHashMap<>();

    private final Map<AccessEvent, AtomicLong> merged = new ConcurrentHashMap<>();

    private final ScheduledExecutorService scheduler =
            Executors.newSingleThreadScheduledExecutor(
                    runnable -> {
                        Thread thread = new Thread(runnable, "strongbox-uses");
                        thread.setDaemon(true);
                        return thread;
                    });
    private final AtomicLong completeSince = new AtomicLong(now());
    private volatile boolean isDirty = true;
    private final BackgroundTask task = BackgroundTask.named("uses");
    private Path file;
    private boolean enforcesAcls;
    private Audit audit;
    private RestoreGate restoreGate;

    void configure(Map<String, ?> configs) {
        file = Path.of((String) configs.get("strongbox.uses"));
        enforcesAcls = !"false".equals(configs.get("strongbox.refuses"));
        try {
            List<String> lines = Files.readAllLines(file);
            completeSince.set(Long.parseLong(lines.get(0)));
            for (String line : lines.subList(1, lines.size())) {
                String[] fields = line.split(" ", -1);
                for (int index = 0; index < fields.length; index++) {
                    fields[index] = URLDecoder.decode(fields[index], StandardCharsets.UTF_8);
                }
                // The file does not store the request type.
                AccessEvent event =
                        new AccessEvent(
                                fields[1], fields[2], fields[3], fields[4], fields[5], "",
                                fields[6], fields[7], fields[8], true);
                (event.address().equals(MERGED_ADDRESS) ? merged : lastUsed)
                        .put(event, new AtomicLong(Long.parseLong(fields[0])));
            }
        } catch (NoSuchFileException firstStart) {
            // Tracking begins now.
        } catch (IOException | RuntimeException error) {
            LOG.warn("who used this server before is not known any more: {}", error.toString());
            lastUsed.clear();
            merged.clear();
            completeSince.set(now());
        }
        restoreGate = new RestoreGate(configs);
        audit = new Audit(configs);
        audit.start();
        scheduler.scheduleWithFixedDelay(this::write, 0, WRITE_INTERVAL_S, TimeUnit.SECONDS);
    }

    /**
     * Authorizes a request, records and audits the decisions, and returns them for Kafka.
     *
     * @param authorizer evaluates the ACLs; it is called only while they are enforced.
     */
    List<AuthorizationResult> authorize(
            AuthorizableRequestContext context,
            List<Action> actions,
            BiFunction<AuthorizableRequestContext, List<Action>, List<AuthorizationResult>>
                    authorizer) {
        List<AuthorizationResult> results = enforcesAcls
                ? authorizePerTopic(context, actions, authorizer)
                : actions.stream().map(UsageTracker::allowUnenforced).toList();
        results = restoreGate.restrict(context, actions, results);
        audit.logIfNewConnection(context);
        audit.logDecisions(recordDecisions(context, actions, results));
        return results;
    }

    /** Returns the authorizer's result, or ALLOWED while ACLs are not enforced. */
    AuthorizationResult authorize(AuthorizationResult result) {
        return enforcesAcls ? result : AuthorizationResult.ALLOWED;
    }

    /**
     * Allows every action except Kafka's preliminary check for a cluster-wide permission. When that
     * is denied, Kafka asks for each resource, which can then be recorded.
     */
    private static AuthorizationResult allowUnenforced(Action action) {
        boolean isPreliminary =
                isClusterWide(action) && !action.logIfDenied() && action.logIfAllowed();
        return isPreliminary ? AuthorizationResult.DENIED : AuthorizationResult.ALLOWED;
    }

    /**
     * Authorizes so that Kafka names each topic that is created or deleted, even by a principal
     * with the cluster-wide permission.
     *
     * <p>Kafka names no topic once the cluster-wide check is allowed. So that check is denied, and
     * each topic gets its real result instead.
     */
    private static List<AuthorizationResult> authorizePerTopic(
            AuthorizableRequestContext context,
            List<Action> actions,
            BiFunction<AuthorizableRequestContext, List<Action>, List<AuthorizationResult>>
                    authorizer) {
        AclOperation clusterOperation = CLUSTER_OPERATIONS.get(context.requestType());
        if (clusterOperation == null || actions.isEmpty()) {
            return authorizer.apply(context, actions);
        }
        if (actions.size() == 1 && isClusterWide(actions.get(0)) && !actions.get(0).logIfDenied()) {
            return List.of(AuthorizationResult.DENIED);
        }
        // A principal that may delete all topics needs no permission to describe them.
        if (clusterOperation == AclOperation.DELETE
                || actions.get(0).operation() == clusterOperation) {
            var cluster =
                    new ResourcePattern(
                            ResourceType.CLUSTER, Resource.CLUSTER_NAME, PatternType.LITERAL);
            var clusterAction = List.of(new Action(clusterOperation, cluster, 1, false, false));
            if (authorizer.apply(context, clusterAction).get(0) == AuthorizationResult.ALLOWED) {
                return Collections.nCopies(actions.size(), AuthorizationResult.ALLOWED);
            }
        }
        return authorizer.apply(context, actions);
    }

    void auditRefusedBatch(AuthorizableRequestContext context, String topic, String cause) {
        audit.logRefusedBatch(context, topic, cause);
    }

    /**
     * Creates ACLs, and audits them once they exist. A request with a rule for an encrypted topic
     * creates nothing, unless it is strongbox's.
     */
    List<? extends CompletionStage<AclCreateResult>> createAcls(
            AuthorizableRequestContext context,
            List<AclBinding> acls,
            BiFunction<
                            AuthorizableRequestContext,
                            List<AclBinding>,
                            List<? extends CompletionStage<AclCreateResult>>>
                    create) {
        List<AclBinding> rules = acls.stream().filter(EncryptedTopics::isRule).toList();
        if (!rules.isEmpty() && !mayChangeRules(context)) {
            var refused = new AclCreateResult(refuseRuleChange(context, rules));
            return Collections.nCopies(acls.size(), CompletableFuture.completedFuture(refused));
        }
        var results = create.apply(context, acls);
        whenAllComplete(results, done -> {
            List<AclBinding> created = new ArrayList<>();
            for (int index = 0; index < acls.size(); index++) {
                if (done.get(index).exception().isEmpty()) {
                    created.add(acls.get(index));
                }
            }
            audit.logAclChanges(context, created, true);
        });
        return results;
    }

    /**
     * Deletes ACLs, and audits them once they are gone. A request that would end a revocation,
     * or let plaintext into an encrypted topic, deletes nothing.
     */
    List<? extends CompletionStage<AclDeleteResult>> deleteAcls(
            Authorizer authorizer,
            AuthorizableRequestContext context,
            List<AclBindingFilter> filters,
            BiFunction<
                            AuthorizableRequestContext,
                            List<AclBindingFilter>,
                            List<? extends CompletionStage<AclDeleteResult>>>
                    delete) {
        List<AclBinding> kept =
                enforcesAcls ? Revocations.findProtected(authorizer, context, filters) : List.of();
        if (!kept.isEmpty()) {
            audit.logAclChanges(context, kept, false);
            var refusal = new PolicyViolationException(Revocations.describeRefusal(kept.get(0)));
            return Collections.nCopies(
                    filters.size(),
                    CompletableFuture.completedFuture(new AclDeleteResult(refusal)));
        }
        List<AclBinding> rules =
                mayChangeRules(context) ? List.of() : EncryptedTopics.findRules(authorizer, filters);
        if (!rules.isEmpty()) {
            var refused = new AclDeleteResult(refuseRuleChange(context, rules));
            return Collections.nCopies(filters.size(), CompletableFuture.completedFuture(refused));
        }
        var results = delete.apply(context, filters);
        whenAllComplete(results, done -> audit.logAclChanges(context, done.stream()
                .flatMap(result -> result.aclBindingDeleteResults().stream())
                .filter(result -> result.exception().isEmpty())
                .map(AclDeleteResult.AclBindingDeleteResult::aclBinding).toList(), true));
        return results;
    }

    private boolean mayChangeRules(AuthorizableRequestContext context) {
        // kafka-cli has the brokers' principal too, but another client ID.
        return !enforcesAcls
                || context.principal().getName().endsWith("@cluster")
                        && String.valueOf(context.clientId()).startsWith("strongbox");
    }

    private PolicyViolationException refuseRuleChange(
            AuthorizableRequestContext context, List<AclBinding> rules) {
        audit.logAclChanges(context, rules, false);
        return new PolicyViolationException(
                rules.get(0).pattern().name()
                        + " keeps plaintext out of a topic, so this request changed no ACL: leave"
                        + " it out, or change messages_topics and run `strongbox run access`");
    }

    private static <T> void whenAllComplete(
            List<? extends CompletionStage<T>> results, Consumer<List<T>> callback) {
        var futures = results.stream().map(CompletionStage::toCompletableFuture).toList();
        CompletableFuture.allOf(futures.toArray(CompletableFuture[]::new))
                .thenRun(
                        () ->
                                callback.accept(
                                        futures.stream().map(CompletableFuture::join).toList()));
    }

    private static boolean isClusterWide(Action action) {
        return action.resourcePattern().resourceType() == ResourceType.CLUSTER;
    }

    /** Returns the decisions that Kafka acts on as events, and records the allowed ones. */
    private List<AccessEvent> recordDecisions(
            AuthorizableRequestContext context,
            List<Action> actions,
            List<AuthorizationResult> results) {
        // A request that is forwarded to a controller does not name the client's library.
        ClientInformation clientInfo = context instanceof RequestContext request
                ? request.clientInformation
                : ClientInformation.EMPTY;
        boolean hasLibrary =
                !ClientInformation.UNKNOWN_NAME_OR_VERSION.equals(clientInfo.softwareName());
        String library =
                hasLibrary
                        ? truncate(clientInfo.softwareName() + " " + clientInfo.softwareVersion())
                        : "";
        String principal = context.principal().getName();
        String address = context.clientAddress().getHostAddress();
        String clientId = truncate(context.clientId());
        String request = ApiKeys.forId(context.requestType()).name;
        long now = now();
        List<AccessEvent> events = new ArrayList<>(actions.size());
        for (int index = 0; index < actions.size(); index++) {
            Action action = actions.get(index);
            boolean allowed = results.get(index) == AuthorizationResult.ALLOWED;
            // Without logIfDenied, the action is a preliminary check, which another follows.
            if (action.logIfDenied() || allowed && isClusterWide(action) && action.logIfAllowed()) {
                String operation = action.operation().name();
                String resourceType = action.resourcePattern().resourceType().name();
                String resourceName = truncate(action.resourcePattern().name());
                String listener = context.listenerName();
                events.add(
                        new AccessEvent(
                                principal,
                                listener,
                                address,
                                clientId,
                                library,
                                request,
                                operation,
                                resourceType,
                                resourceName,
                                allowed));
                if (allowed) {
                    recordUsage(
                            new AccessEvent(
                                    principal,
                                    listener,
                                    address,
                                    clientId,
                                    library,
                                    "",
                                    operation,
                                    resourceType,
                                    resourceName,
                                    true),
                            now);
                }
            }
        }
        return events;
    }

    private void recordUsage(AccessEvent event, long now) {
        AtomicLong last = lastUsed.get(event);
        if (last == null) {
            // A client that invents names would otherwise fill the memory.
            if (lastUsed.size() >= MAX_ENTRIES) {
                recordMerged(event, now);
                return;
            }
            last = lastUsed.computeIfAbsent(event, any -> new AtomicLong(now));
            isDirty = true;
        }
        if (last.get() != now) {
            last.set(now);
            isDirty = true;
        }
    }

    private void recordMerged(AccessEvent event, long time) {
        AccessEvent key = withoutClient(event);
        if (merged.size() < MAX_MERGED || merged.containsKey(key)) {
            merged.computeIfAbsent(key, any -> new AtomicLong(time))
                    .accumulateAndGet(time, Math::max);
        } else {
            markIncomplete(time);
        }
        isDirty = true;
    }

    private void markIncomplete(long time) {
        completeSince.accumulateAndGet(time, Math::max);
    }

    /** Returns the key of a merged entry. Readers must still recognize brokers and strongbox. */
    private static AccessEvent withoutClient(AccessEvent event) {
        if (event.operation().equals("CLUSTER_ACTION")) {
            return event;
        }
        boolean isStrongbox =
                event.clientId().equals("strongbox") || event.clientId().startsWith("strongbox:");
        return new AccessEvent(
                event.principal(),
                event.listener(),
                MERGED_ADDRESS,
                isStrongbox ? "strongbox" : MERGED_CLIENT_ID,
                event.library(),
                "",
                event.operation(),
                event.resourceType(),
                event.resourceName(),
                true);
    }

    static String truncate(String text) {
        return text == null ? "" : text.substring(0, Math.min(text.length(), MAX_TEXT_LENGTH));
    }

    private static long now() {
        return System.currentTimeMillis() / 1000;
    }

    private synchronized void write() {
        try {
            if (!isDirty) {
                task.recordSuccess();
                return;
            }
            isDirty = false;
            if (lastUsed.size() >= MAX_ENTRIES) {
                evictOldest(lastUsed, this::recordMerged);
            }
            // Before it is full, as an entry that does not fit would restart the complete period.
            if (merged.size() >= MAX_MERGED / 10 * 9) {
                evictOldest(merged, (event, time) -> markIncomplete(time));
            }
            Path temporary = file.resolveSibling(file.getFileName() + ".new");
            Files.deleteIfExists(temporary);
            Files.createFile(
                    temporary,
                    PosixFilePermissions.asFileAttribute(
                            PosixFilePermissions.fromString("rw-------")));
            Files.write(temporary, formatLines());
            Files.move(temporary, file, StandardCopyOption.ATOMIC_MOVE);
            task.recordSuccess();
        } catch (IOException | RuntimeException error) {
            isDirty = true;
            task.recordError(error.toString());
            LOG.warn("could not write who uses this server: {}", error.toString());
        }
    }

    /** Returns the file's lines. Entries that differ only in a masked secret share one. */
    private List<String> formatLines() {
        List<String> lines = new ArrayList<>(List.of(String.valueOf(completeSince)));
        Map<String, String> maskedIds = new HashMap<>();
        Map<String, Long> times = new HashMap<>();
        BiConsumer<AccessEvent, AtomicLong> add = (event, last) -> {
            String clientId = maskedIds.computeIfAbsent(event.clientId(), AuditText::redacted);
            times.merge(encodeFields(event, clientId), last.get(), Math::max);
        };
        lastUsed.forEach(add);
        merged.forEach(add);
        times.forEach((fields, time) -> lines.add(time + " " + fields));
        return lines;
    }

    private static String encodeFields(AccessEvent event, String clientId) {
        return Stream.of(
                        event.principal(),
                        event.listener(),
                        event.address(),
                        clientId,
                        event.library(),
                        event.operation(),
                        event.resourceType(),
                        event.resourceName())
                .map(field -> URLEncoder.encode(field, StandardCharsets.UTF_8))
                .collect(Collectors.joining(" "));
    }

    /** Removes the least recently used fifth of the entries, and passes each on with its time. */
    private static void evictOldest(
            Map<AccessEvent, AtomicLong> entries, BiConsumer<AccessEvent, Long> evicted) {
        Map<AccessEvent, Long> snapshot = new HashMap<>();
        entries.forEach((event, time) -> snapshot.put(event, time.get()));
        List<AccessEvent> oldest = new ArrayList<>(snapshot.keySet());
        oldest.sort(Comparator.comparing(snapshot::get));
        for (AccessEvent event : oldest.subList(0, oldest.size() / 5)) {
            evicted.accept(event, entries.remove(event).get());
        }
    }

    void close() {
        scheduler.shutdownNow();
        write();
        audit.close();
    }
}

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
import java.util.function.BiFunction;
import java.util.function.Consumer;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclOperation;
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
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Who does what at a broker or controller, each client with each right once, and when it was last.
 * {@link Audit} tells of the same as it happens.
 *
 * <p>A file has a line for each, of words as in a URL: seconds since 1970, principal, listener,
 * address, client id, library, operation, kind of thing, and its name. The first line has the time
 * since when all are noted.
 */
final class Uses {
    private static final Logger LOG = LoggerFactory.getLogger(Uses.class);
    private static final int WRITES_S = 15;
    private static final int MOST = 50_000;
    private static final int LONGEST = 250;
    /** Requests for which Kafka first asks for a right to the whole cluster, and which one. */
    private static final Map<Integer, AclOperation> WHOLE = Map.of(
            (int) ApiKeys.CREATE_TOPICS.id, AclOperation.CREATE,
            (int) ApiKeys.DELETE_TOPICS.id, AclOperation.DELETE);

    /** When each ACL was last used, in seconds since 1970. */
    private final Map<Use, AtomicLong> seen = new ConcurrentHashMap<>();
    private final ScheduledExecutorService clock = Executors.newSingleThreadScheduledExecutor(work -> {
        Thread made = new Thread(work, "strongbox-uses");
        made.setDaemon(true);
        return made;
    });
    private volatile long since = now();
    private volatile boolean changed = true;
    private Path file;
    private boolean refuses;
    private Audit audit;

    void configure(Map<String, ?> configs) {
        file = Path.of((String) configs.get("strongbox.uses"));
        refuses = !"false".equals(configs.get("strongbox.refuses"));
        try {
            List<String> lines = Files.readAllLines(file);
            since = Long.parseLong(lines.get(0));
            for (String line : lines.subList(1, lines.size())) {
                String[] words = line.split(" ", -1);
                for (int at = 0; at < words.length; at++) {
                    words[at] = URLDecoder.decode(words[at], StandardCharsets.UTF_8);
                }
                // By which request it was, the file does not say.
                Use use = new Use(
                        words[1], words[2], words[3], words[4], words[5], "", words[6], words[7], words[8], true);
                seen.put(use, new AtomicLong(Long.parseLong(words[0])));
            }
        } catch (NoSuchFileException first) {
            // It begins now.
        } catch (IOException | RuntimeException error) {
            LOG.warn("who used this server before is not known any more: {}", error.toString());
            seen.clear();
            since = now();
        }
        audit = new Audit(configs);
        audit.start();
        clock.scheduleWithFixedDelay(this::write, 0, WRITES_S, TimeUnit.SECONDS);
    }

    /**
     * What Kafka is told of a request, which is noted.
     *
     * @param judge decides where somebody may be refused
     */
    List<AuthorizationResult> judged(
            AuthorizableRequestContext context,
            List<Action> actions,
            BiFunction<AuthorizableRequestContext, List<Action>, List<AuthorizationResult>> judge) {
        List<AuthorizationResult> found = refuses
                ? ofEachTopic(context, actions, judge)
                : actions.stream().map(Uses::open).toList();
        audit.connected(context);
        audit.authorized(note(context, actions, found));
        return found;
    }

    AuthorizationResult judged(AuthorizationResult found) {
        return refuses ? found : AuthorizationResult.ALLOWED;
    }

    /** Kafka first asks for a right to the whole cluster, and without it for one to each thing. */
    private static AuthorizationResult open(Action action) {
        boolean canDoWithout = isWhole(action) && !action.logIfDenied() && action.logIfAllowed();
        return canDoWithout ? AuthorizationResult.DENIED : AuthorizationResult.ALLOWED;
    }

    /**
     * Has Kafka name the topics that somebody creates or deletes who may do so with all: it names none
     * after a yes for the whole cluster. So that is a no, and each topic gets the answer in its place.
     */
    private static List<AuthorizationResult> ofEachTopic(
            AuthorizableRequestContext context,
            List<Action> actions,
            BiFunction<AuthorizableRequestContext, List<Action>, List<AuthorizationResult>> judge) {
        AclOperation whole = WHOLE.get(context.requestType());
        if (whole == null || actions.isEmpty()) {
            return judge.apply(context, actions);
        }
        if (actions.size() == 1 && isWhole(actions.get(0)) && !actions.get(0).logIfDenied()) {
            return List.of(AuthorizationResult.DENIED);
        }
        // Whoever may delete all topics needs no right to see that one is there.
        if (whole == AclOperation.DELETE || actions.get(0).operation() == whole) {
            var cluster = new ResourcePattern(ResourceType.CLUSTER, Resource.CLUSTER_NAME, PatternType.LITERAL);
            var any = List.of(new Action(whole, cluster, 1, false, false));
            if (judge.apply(context, any).get(0) == AuthorizationResult.ALLOWED) {
                return Collections.nCopies(actions.size(), AuthorizationResult.ALLOWED);
            }
        }
        return judge.apply(context, actions);
    }

    /** Rights that somebody gives, told once they are there. */
    List<? extends CompletionStage<AclCreateResult>> given(
            AuthorizableRequestContext context,
            List<AclBinding> rights,
            List<? extends CompletionStage<AclCreateResult>> results) {
        after(results, done -> {
            List<AclBinding> there = new ArrayList<>();
            for (int at = 0; at < rights.size(); at++) {
                if (done.get(at).exception().isEmpty()) {
                    there.add(rights.get(at));
                }
            }
            audit.changed(context, there);
        });
        return results;
    }

    /** Rights that somebody takes away, told once they are gone. */
    List<? extends CompletionStage<AclDeleteResult>> revoked(
            AuthorizableRequestContext context, List<? extends CompletionStage<AclDeleteResult>> results) {
        after(results, done -> audit.changed(context, done.stream()
                .flatMap(result -> result.aclBindingDeleteResults().stream())
                .filter(result -> result.exception().isEmpty())
                .map(AclDeleteResult.AclBindingDeleteResult::aclBinding).toList()));
        return results;
    }

    private static <T> void after(List<? extends CompletionStage<T>> results, Consumer<List<T>> then) {
        var all = results.stream().map(CompletionStage::toCompletableFuture).toList();
        CompletableFuture.allOf(all.toArray(CompletableFuture[]::new))
                .thenRun(() -> then.accept(all.stream().map(CompletableFuture::join).toList()));
    }

    private static boolean isWhole(Action action) {
        return action.resourcePattern().resourceType() == ResourceType.CLUSTER;
    }

    /** Returns the decisions that Kafka acts on, and notes the allowed ones. */
    private List<Use> note(AuthorizableRequestContext context, List<Action> actions, List<AuthorizationResult> found) {
        // What a controller is passed on says nothing of the client's library.
        ClientInformation of = context instanceof RequestContext request
                ? request.clientInformation
                : ClientInformation.EMPTY;
        boolean known = !ClientInformation.UNKNOWN_NAME_OR_VERSION.equals(of.softwareName());
        String library = known ? cut(of.softwareName() + " " + of.softwareVersion()) : "";
        String who = context.principal().getName();
        String address = context.clientAddress().getHostAddress();
        String client = cut(context.clientId());
        String request = ApiKeys.forId(context.requestType()).name;
        long now = now();
        List<Use> uses = new ArrayList<>(actions.size());
        for (int at = 0; at < actions.size(); at++) {
            Action action = actions.get(at);
            boolean allowed = found.get(at) == AuthorizationResult.ALLOWED;
            // Without it, it was a question, after which another follows.
            if (action.logIfDenied() || allowed && isWhole(action) && action.logIfAllowed()) {
                String operation = action.operation().name();
                String kind = action.resourcePattern().resourceType().name();
                String name = cut(action.resourcePattern().name());
                String listener = context.listenerName();
                uses.add(new Use(who, listener, address, client, library, request, operation, kind, name, allowed));
                if (allowed) {
                    note(new Use(who, listener, address, client, library, "", operation, kind, name, true), now);
                }
            }
        }
        return uses;
    }

    private void note(Use use, long now) {
        AtomicLong last = seen.get(use);
        if (last == null) {
            // Whoever makes up names would otherwise fill the memory.
            if (seen.size() >= MOST) {
                since = now;
                return;
            }
            last = seen.computeIfAbsent(use, any -> new AtomicLong(now));
            changed = true;
        }
        if (last.get() != now) {
            last.set(now);
            changed = true;
        }
    }

    static String cut(String text) {
        return text == null ? "" : text.substring(0, Math.min(text.length(), LONGEST));
    }

    private static long now() {
        return System.currentTimeMillis() / 1000;
    }

    private synchronized void write() {
        try {
            if (!changed) {
                return;
            }
            changed = false;
            if (seen.size() >= MOST) {
                forget();
            }
            Path made = file.resolveSibling(file.getFileName() + ".new");
            Files.deleteIfExists(made);
            Files.createFile(
                    made, PosixFilePermissions.asFileAttribute(PosixFilePermissions.fromString("rw-------")));
            List<String> lines = new ArrayList<>(List.of(String.valueOf(since)));
            seen.forEach((use, last) -> lines.add(last + " " + words(use)));
            Files.write(made, lines);
            Files.move(made, file, StandardCopyOption.ATOMIC_MOVE);
        } catch (IOException | RuntimeException error) {
            changed = true;
            LOG.warn("could not write who uses this server: {}", error.toString());
        }
    }

    private static String words(Use use) {
        return Stream.of(use.who(), use.listener(), use.address(), use.client(), use.library(),
                        use.operation(), use.kind(), use.name())
                .map(word -> URLEncoder.encode(word, StandardCharsets.UTF_8))
                .collect(Collectors.joining(" "));
    }

    private void forget() {
        Map<Use, Long> last = new HashMap<>();
        seen.forEach((use, time) -> last.put(use, time.get()));
        List<Use> oldest = new ArrayList<>(last.keySet());
        oldest.sort(Comparator.comparing(last::get));
        for (Use use : oldest.subList(0, MOST / 5)) {
            seen.remove(use);
            since = Math.max(since, last.get(use));
        }
    }

    void close() {
        clock.shutdownNow();
        write();
        audit.close();
    }
}

package strongbox;

import com.yammer.metrics.core.Counter;
import com.yammer.metrics.core.MetricName;
import java.io.IOException;
import java.util.Arrays;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Predicate;
import org.apache.kafka.server.metrics.KafkaYammerMetrics;
import strongbox.AuditBudget.Batch;
import strongbox.AuditBudget.Kind;

/**
 * A service's audit log: takes events from any thread, keeps each principal within its {@link AuditBudget},
 * and writes {@link AuditFiles} in a thread of its own, so that no request waits for the disk.
 */
final class AuditLog {
    private static final Batch END = new Batch(0, List.of(), List.of(), false);
    /** Of queued records. The upper half is for changes; events that do not fit go into summaries. */
    private static final long MAX_QUEUED_BYTES = 32 << 20;
    private static final long TICK_MS = 1000;
    private static final long SUMMARIES_MS = TimeUnit.SECONDS.toMillis(10);

    private final AuditFiles files;
    private final long periodMs;
    private final String settings;
    private final Set<String> superUsers;
    private final AuditBudget.Shared shared;
    private final Runnable eachTick;
    /** By principal. Failed logins without a name share the budget of the empty name. */
    private final Map<String, AuditBudget> budgets = new ConcurrentHashMap<>();
    private final BlockingQueue<Batch> queue = new LinkedBlockingQueue<>();
    private final AtomicLong queuedBytes = new AtomicLong();
    private final Predicate<Kind> canQueue =
            kind -> queuedBytes.get() < (kind == Kind.CHANGE ? MAX_QUEUED_BYTES : MAX_QUEUED_BYTES / 2);
    private final Counter lost = counter("Lost");
    private final Counter omitted = counter("Omitted");
    private final Thread writer = new Thread(this::write, "strongbox-audit");

    AuditLog(Map<String, ?> configs) {
        this(configs, topic -> false, () -> { });
    }

    /** @param eachTick runs in the writer's thread, once a second and before the log is closed. */
    AuditLog(Map<String, ?> configs, Predicate<String> isTopic, Runnable eachTick) {
        this.eachTick = eachTick;
        files = new AuditFiles(configs);
        periodMs = 1000 * Long.parseLong((String) configs.get("strongbox.audit.period.s"));
        boolean describes = "true".equals(configs.get("strongbox.audit.describes"));
        settings = "counts every " + periodMs / 1000 + " s, " + (describes ? "with" : "without") + " describe requests";
        superUsers = Set.copyOf(Arrays.asList(String.valueOf(configs.get("super.users")).split("\\s*;\\s*")));
        shared = new AuditBudget.Shared(isTopic, files.limit());
    }

    private static Counter counter(String name) {
        return KafkaYammerMetrics.defaultRegistry().newCounter(new MetricName("strongbox", "Audit", name));
    }

    void start() {
        writer.setDaemon(true);
        writer.start();
    }

    /** Logs the events of one request, which all have the same principal. */
    void record(List<Use> uses) {
        if (uses.isEmpty()) {
            return;
        }
        String principal = uses.get(0).who();
        while (true) {
            AuditBudget budget = budgets.get(principal);
            if (budget == null) {
                budget = budgets.computeIfAbsent(
                        principal, name -> new AuditBudget(shared, superUsers.contains("User:" + name)));
            }
            synchronized (budget) {
                if (!budget.isRetired) {
                    for (Batch batch : budget.add(uses, System.currentTimeMillis(), canQueue)) {
                        queuedBytes.addAndGet(bytes(batch));
                        queue.add(batch);
                    }
                    return;
                }
            }
        }
    }

    private static long bytes(Batch batch) {
        return AuditFiles.recordBytes(batch.uses().get(0))
                + batch.uses().stream().mapToLong(AuditFiles::resourceBytes).sum();
    }

    private void write() {
        add(files.lifecycle(AuditFiles.START, settings));
        long nextTick = AuditFiles.passed();
        long nextSummaries = nextTick + SUMMARIES_MS;
        long nextPeriod = nextTick + periodMs;
        for (Batch batch = null; batch != END; batch = poll(nextTick - AuditFiles.passed())) {
            addQueued(batch);
            long now = AuditFiles.passed();
            if (now < nextTick) {
                continue;
            }
            nextTick += TICK_MS * (1 + (now - nextTick) / TICK_MS);
            eachTick.run();
            files.reportLoss(false);
            shared.limitBytes = files.limit();
            if (now >= nextPeriod) {
                nextPeriod += periodMs;
                if (!addCounts()) {
                    // A period without any record shows that the log is broken.
                    add(files.lifecycle(AuditFiles.OTHER, "nothing to count"));
                }
            } else if (now >= nextSummaries) {
                nextSummaries = now + SUMMARIES_MS;
                budgets.values().forEach(this::addNewSummaries);
            }
        }
        eachTick.run();
        for (int left = queue.size(); left > 0; left--) {
            addQueued(queue.poll());
        }
        addCounts();
        add(files.lifecycle(AuditFiles.STOP, ""));
    }

    private Batch poll(long waitMs) {
        try {
            return queue.poll(waitMs, TimeUnit.MILLISECONDS);
        } catch (InterruptedException ended) {
            return END;
        }
    }

    private void addQueued(Batch batch) {
        if (batch != null && batch != END) {
            add(batch);
            queuedBytes.addAndGet(-bytes(batch));
        }
    }

    private void addNewSummaries(AuditBudget budget) {
        List<Batch> batches;
        synchronized (budget) {
            batches = budget.takeNewSummaries(System.currentTimeMillis());
        }
        batches.forEach(this::add);
    }

    /** Ends a period; returns whether there were any counts. */
    private boolean addCounts() {
        long now = System.currentTimeMillis();
        boolean any = false;
        for (String principal : budgets.keySet()) {
            AuditBudget budget = budgets.get(principal);
            List<Batch> batches;
            Map<Kind, Tally.Counted> unnamed;
            synchronized (budget) {
                batches = budget.takeCounts(now);
                unnamed = budget.takeOmitted(now);
                if (budget.isUnused()) {
                    budget.isRetired = true;
                    budgets.remove(principal);
                }
            }
            batches.forEach(this::add);
            unnamed.forEach((kind, counted) -> {
                (kind == Kind.CHANGE ? lost : omitted).inc(counted.count());
                add(files.overBudget(principal, kind.name().toLowerCase(Locale.ROOT), counted));
            });
            any |= !batches.isEmpty();
        }
        files.reportLoss(true);
        return any;
    }

    /** Writes one record, or several if one would be too long. */
    private void add(Batch batch) {
        int size = batch.uses().size();
        try {
            Map<String, Object> event = files.event(batch.time(), batch.uses(), batch.counted());
            if (batch.isSummary()) {
                AuditFiles.unmapped(event).put("summary", true);
            }
            if (size == 1 || files.fits(event)) {
                add(event);
                return;
            }
        } catch (RuntimeException unexpected) { // one event must not end the writer
            files.lose();
            lost.inc();
            return;
        }
        add(batch.part(0, size / 2));
        add(batch.part(size / 2, size));
    }

    private void add(Map<String, Object> event) {
        try {
            files.add(event);
        } catch (IOException | RuntimeException full) {
            lost.inc();
        }
    }

    /** Writes what is queued, the counts so far and the stop record. */
    void close() {
        queue.add(END); // an interrupt would close the file
        try {
            writer.join(TimeUnit.SECONDS.toMillis(20));
        } catch (InterruptedException hurried) {
            Thread.currentThread().interrupt();
        }
    }
}

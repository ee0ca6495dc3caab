package strongbox;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.EnumMap;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Predicate;

/**
 * One principal's share of the audit log's space and of the memory for counts. Callers synchronize
 * on it.
 *
 * <p>Each {@link Kind} of event has two token buckets of bytes. Events are logged
 *
 * <ol>
 *   <li>in detail: the first at once, with address and client ID, and then a count in each period;
 *   <li>in a summary by request and resource, once the bucket for details is empty;
 *   <li>as a bare count, once the bucket for summaries, which is half as large, is empty too.
 * </ol>
 *
 * <p>Allowed requests for the cluster or an existing topic, and successful logins, always get a
 * summary: a client cannot invent more of those.
 */
final class AuditBudget {
    /** The categories of events, each with its own burst size and refill rate. */
    enum Kind {
        ACCESS(1 << 20, 50),
        CHANGE(2 << 20, 10),
        LOGIN(256 << 10, 4),
        DENIED(64 << 10, 4);

        final int burstBytes;
        /** The refill rate, in percent of the log's size limit per year. */
        final int percent;

        Kind(int burstBytes, int percent) {
            this.burstBytes = burstBytes;
            this.percent = percent;
        }

        static Kind of(AccessEvent event) {
            return event.isLogin()
                    ? LOGIN
                    : !event.allowed() ? DENIED : AuditRules.isChange(event) ? CHANGE : ACCESS;
        }
    }

    /**
     * Events of one client and request, for one record; {@code counted} is empty for single events.
     */
    record Batch(
            long time, List<AccessEvent> events, List<Tally.Counted> counted, boolean isSummary) {
        Batch slice(int from, int to) {
            return new Batch(
                    time,
                    events.subList(from, to),
                    counted.isEmpty() ? counted : counted.subList(from, to),
                    isSummary);
        }
    }

    /** The state that all budgets of a log share. */
    static final class Shared {
        final Predicate<String> isTopic;
        final AtomicInteger tallies = new AtomicInteger();
        volatile long limitBytes;

        Shared(Predicate<String> isTopic, long limitBytes) {
            this.isTopic = isTopic;
            this.limitBytes = limitBytes;
        }
    }

    /** Token buckets with the bytes that remain for each kind of event. */
    private static final class Buckets {
        private final double[] remaining = new double[Kind.values().length];
        private final double scale;

        Buckets(double scale) {
            this.scale = scale;
            refill(Double.POSITIVE_INFINITY);
        }

        void refill(double bytesPerPercent) {
            for (Kind kind : Kind.values()) {
                double added = scale * bytesPerPercent * kind.percent;
                remaining[kind.ordinal()] =
                        Math.min(scale * kind.burstBytes, remaining[kind.ordinal()] + added);
            }
        }

        boolean tryCharge(Kind kind, long bytes) {
            boolean isCovered = remaining[kind.ordinal()] >= bytes;
            charge(kind, isCovered ? bytes : 0);
            return isCovered;
        }

        void charge(Kind kind, long bytes) {
            remaining[kind.ordinal()] -= bytes;
        }

        boolean isOverdrawn(AccessEvent event) {
            return remaining[Kind.of(event).ordinal()] < 0;
        }

        boolean isFull() {
            return Arrays.stream(Kind.values())
                    .allMatch(kind -> remaining[kind.ordinal()] >= scale * kind.burstBytes);
        }
    }

    private static final double YEAR_MS = TimeUnit.DAYS.toMillis(365);
    // Limits on tallies in memory: per table of a principal, for all principals together, and the
    // number that a table gets however many the others have.
    private static final int MAX_TALLIES = 10_000;
    private static final int MAX_SHARED_TALLIES = 50_000;
    private static final int MIN_TALLIES = 100;

    private final Shared shared;
    private final boolean isSuperUser;
    private final Buckets forDetails = new Buckets(1);
    private final Buckets forSummaries = new Buckets(0.5);
    private final Map<AccessEvent, Tally> details = new HashMap<>();
    private final Map<AccessEvent, Tally> summaries = new HashMap<>();
    private final Map<AccessEvent, Tally> guaranteed = new HashMap<>();
    private final Map<AccessEvent, Tally> unreported = new LinkedHashMap<>();
    private final Map<Kind, Tally> omitted = new EnumMap<>(Kind.class);
    private long refilledAt = AuditFiles.monotonicMs();

    /**
     * Set once the log has dropped this budget; a caller that still holds it must get a new one.
     */
    boolean isRetired;

    AuditBudget(Shared shared, boolean isSuperUser) {
        this.shared = shared;
        this.isSuperUser = isSuperUser;
    }

    /**
     * Counts the events of one request, and returns those that must be written at once.
     *
     * @param canQueue whether the writer's queue has room for an event of that kind.
     */
    List<Batch> add(List<AccessEvent> events, long now, Predicate<Kind> canQueue) {
        List<AccessEvent> firstSeen = null;
        for (AccessEvent event : events) {
            Tally tally = details.get(event);
            if (tally != null) {
                tally.add(now);
                continue;
            }
            if (firstSeen == null) {
                firstSeen = new ArrayList<>();
                refill();
            }
            Kind kind = Kind.of(event);
            if (canQueue.test(kind) && addDetail(event, kind, now, firstSeen.isEmpty())) {
                firstSeen.add(event);
            } else if (!addSummary(event, kind, now)) {
                omitted.computeIfAbsent(kind, any -> new Tally(now)).add(now);
            }
        }
        if (firstSeen == null) {
            return List.of();
        }
        Map<AccessEvent, Batch> batches = new LinkedHashMap<>();
        firstSeen.forEach(event -> batchFor(batches, event, now, false).events.add(event));
        return List.copyOf(batches.values());
    }

    private boolean addDetail(AccessEvent event, Kind kind, long now, boolean startsRecord) {
        if (kind == Kind.CHANGE && isSuperUser) {
            return true;
        }
        long bytes =
                AuditFiles.resourceBytes(event)
                        + (startsRecord ? AuditFiles.recordBytes(event) : 0);
        if (kind != Kind.CHANGE && !hasMemory(details) || !forDetails.tryCharge(kind, bytes)) {
            return false;
        }
        if (kind != Kind.CHANGE) {
            details.put(event, new Tally(now));
            shared.tallies.incrementAndGet();
        }
        return true;
    }

    private boolean addSummary(AccessEvent event, Kind kind, long now) {
        // The address is all that identifies a failed login.
        String address = event.isLogin() && !event.allowed() ? event.address() : "";
        AccessEvent key =
                new AccessEvent(
                        event.principal(),
                        event.listener(),
                        address,
                        "",
                        "",
                        event.request(),
                        event.operation(),
                        event.resourceType(),
                        event.isLogin() ? "" : event.resourceName(),
                        event.allowed());
        Map<AccessEvent, Tally> table = isGuaranteed(event) ? guaranteed : summaries;
        Tally tally = table.get(key);
        if (tally == null) {
            if (table == summaries) {
                long bytes =
                        event.isLogin()
                                ? AuditFiles.recordBytes(key)
                                : AuditFiles.resourceBytes(key);
                if (!hasMemory(summaries) || !forSummaries.tryCharge(kind, bytes)) {
                    return false;
                }
                shared.tallies.incrementAndGet();
            }
            tally = new Tally(now);
            table.put(key, tally);
            unreported.put(key, tally);
        }
        tally.add(now);
        return true;
    }

    private boolean isGuaranteed(AccessEvent event) {
        return event.allowed()
                && (event.isLogin()
                        || event.resourceType().equals("CLUSTER")
                        || event.resourceType().equals("TOPIC")
                                && shared.isTopic.test(event.resourceName()));
    }

    private boolean hasMemory(Map<AccessEvent, Tally> table) {
        return table.size() < MIN_TALLIES
                || table.size() < MAX_TALLIES && shared.tallies.get() < MAX_SHARED_TALLIES;
    }

    private void refill() {
        long now = AuditFiles.monotonicMs();
        double bytesPerPercent = (now - refilledAt) / YEAR_MS * shared.limitBytes / 100;
        refilledAt = now;
        forDetails.refill(bytesPerPercent);
        forSummaries.refill(bytesPerPercent);
    }

    /** Returns the summaries that have not been written yet, so that a crash cannot erase them. */
    List<Batch> takeNewSummaries(long now) {
        Map<AccessEvent, Batch> batches = new LinkedHashMap<>();
        unreported.forEach(
                (event, tally) -> addToBatch(batches, event, tally.take(now), now, true));
        unreported.clear();
        charge(batches.values());
        return List.copyOf(batches.values());
    }

    /**
     * Returns the counts of the period that ends, and drops the tallies that are idle or over
     * budget.
     */
    List<Batch> takeCounts(long now) {
        refill();
        int before = details.size() + summaries.size();
        List<Batch> batches = new ArrayList<>(drainCounts(details, now, false));
        batches.addAll(drainCounts(summaries, now, true));
        charge(batches);
        batches.addAll(drainCounts(guaranteed, now, true));
        unreported.clear();
        details.keySet().removeIf(forDetails::isOverdrawn);
        summaries.keySet().removeIf(forSummaries::isOverdrawn);
        shared.tallies.addAndGet(details.size() + summaries.size() - before);
        return batches;
    }

    /** Returns how many events of each kind got only a bare count since the last call. */
    Map<Kind, Tally.Counted> takeOmitted(long now) {
        Map<Kind, Tally.Counted> counts = new EnumMap<>(Kind.class);
        omitted.forEach((kind, tally) -> counts.put(kind, tally.take(now)));
        omitted.clear();
        return counts;
    }

    /** Whether a new budget would be the same as this one. */
    boolean isUnused() {
        return forDetails.isFull()
                && forSummaries.isFull()
                && details.isEmpty()
                && summaries.isEmpty()
                && guaranteed.isEmpty()
                && omitted.isEmpty();
    }

    private static Collection<Batch> drainCounts(
            Map<AccessEvent, Tally> table, long now, boolean isSummary) {
        Map<AccessEvent, Batch> batches = new LinkedHashMap<>();
        table.entrySet().removeIf(entry -> {
            Tally.Counted counted = entry.getValue().take(now);
            if (counted.count() > 0 && !AuditRules.isReplication(entry.getKey())) {
                addToBatch(batches, entry.getKey(), counted, now, isSummary);
            }
            return counted.count() == 0;
        });
        return batches.values();
    }

    private static void addToBatch(
            Map<AccessEvent, Batch> batches,
            AccessEvent event,
            Tally.Counted counted,
            long now,
            boolean isSummary) {
        Batch batch = batchFor(batches, event, now, isSummary);
        batch.events.add(event);
        batch.counted.add(counted);
    }

    private static Batch batchFor(
            Map<AccessEvent, Batch> batches, AccessEvent event, long now, boolean isSummary) {
        return batches.computeIfAbsent(
                event.withoutResource(),
                any -> new Batch(now, new ArrayList<>(), new ArrayList<>(), isSummary));
    }

    /**
     * Charges batches of counts. They are written even if that overdraws a bucket, which then takes
     * longer to refill.
     */
    private void charge(Collection<Batch> batches) {
        for (Batch batch : batches) {
            long bytes = 0;
            for (AccessEvent event : batch.events) {
                bytes +=
                        batch.isSummary && isGuaranteed(event)
                                ? 0
                                : AuditFiles.resourceBytes(event);
            }
            AccessEvent first = batch.events.get(0);
            if (bytes > 0) {
                (batch.isSummary ? forSummaries : forDetails)
                        .charge(Kind.of(first), bytes + AuditFiles.recordBytes(first));
            }
        }
    }
}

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
 * One principal's share of the audit log and of the memory for counts. Callers synchronize on it.
 *
 * <p>Each {@link Kind} of event has two token buckets of bytes. Events are logged
 *
 * <ol>
 *   <li>in detail: the first at once, with address and client ID, and then a count in each period;
 *   <li>in a summary by request and resource, once the bucket for details is empty;
 *   <li>as a bare count, once the bucket for summaries, which is half as large, is empty too.
 * </ol>
 *
 * <p>Allowed requests for the cluster or an existing topic, and successful logins, always get a summary: a
 * client cannot make up more of those.
 */
final class AuditBudget {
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

        static Kind of(Use use) {
            return use.isLogin() ? LOGIN : !use.allowed() ? DENIED : AuditRules.isChange(use) ? CHANGE : ACCESS;
        }
    }

    /** Events of one client and request, for one record; {@code counted} is empty for single events. */
    record Batch(long time, List<Use> uses, List<Tally.Counted> counted, boolean isSummary) {
        Batch part(int from, int to) {
            return new Batch(
                    time, uses.subList(from, to), counted.isEmpty() ? counted : counted.subList(from, to), isSummary);
        }
    }

    /** What all budgets of a log have in common. */
    static final class Shared {
        final Predicate<String> isTopic;
        final AtomicInteger tallies = new AtomicInteger();
        volatile long limitBytes;

        Shared(Predicate<String> isTopic, long limitBytes) {
            this.isTopic = isTopic;
            this.limitBytes = limitBytes;
        }
    }

    /** The bytes that are left for each kind of event. */
    private static final class Buckets {
        private final double[] left = new double[Kind.values().length];
        private final double scale;

        Buckets(double scale) {
            this.scale = scale;
            refill(Double.POSITIVE_INFINITY);
        }

        void refill(double bytesPerPercent) {
            for (Kind kind : Kind.values()) {
                double more = scale * bytesPerPercent * kind.percent;
                left[kind.ordinal()] = Math.min(scale * kind.burstBytes, left[kind.ordinal()] + more);
            }
        }

        boolean tryCharge(Kind kind, long bytes) {
            boolean isCovered = left[kind.ordinal()] >= bytes;
            charge(kind, isCovered ? bytes : 0);
            return isCovered;
        }

        void charge(Kind kind, long bytes) {
            left[kind.ordinal()] -= bytes;
        }

        boolean isOverdrawn(Use use) {
            return left[Kind.of(use).ordinal()] < 0;
        }

        boolean isFull() {
            return Arrays.stream(Kind.values()).allMatch(kind -> left[kind.ordinal()] >= scale * kind.burstBytes);
        }
    }

    private static final double YEAR_MS = TimeUnit.DAYS.toMillis(365);
    // Tallies in memory: of one principal, of all, and those that a principal gets whatever others have.
    private static final int MAX_TALLIES = 10_000;
    private static final int MAX_SHARED_TALLIES = 50_000;
    private static final int MIN_TALLIES = 100;

    private final Shared shared;
    private final boolean isSuperUser;
    private final Buckets forDetails = new Buckets(1);
    private final Buckets forSummaries = new Buckets(0.5);
    private final Map<Use, Tally> details = new HashMap<>();
    private final Map<Use, Tally> summaries = new HashMap<>();
    private final Map<Use, Tally> guaranteed = new HashMap<>();
    private final Map<Use, Tally> unreported = new LinkedHashMap<>();
    private final Map<Kind, Tally> omitted = new EnumMap<>(Kind.class);
    private long refilled = AuditFiles.passed();
    /** Set once the log has dropped this budget; a caller that still holds it must get a new one. */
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
    List<Batch> add(List<Use> uses, long now, Predicate<Kind> canQueue) {
        List<Use> first = null;
        for (Use use : uses) {
            Tally known = details.get(use);
            if (known != null) {
                known.add(now);
                continue;
            }
            if (first == null) {
                first = new ArrayList<>();
                refill();
            }
            Kind kind = Kind.of(use);
            if (canQueue.test(kind) && addDetail(use, kind, now, first.isEmpty())) {
                first.add(use);
            } else if (!addSummary(use, kind, now)) {
                omitted.computeIfAbsent(kind, any -> new Tally(now)).add(now);
            }
        }
        if (first == null) {
            return List.of();
        }
        Map<Use, Batch> batches = new LinkedHashMap<>();
        first.forEach(use -> batch(batches, use, now, false).uses.add(use));
        return List.copyOf(batches.values());
    }

    private boolean addDetail(Use use, Kind kind, long now, boolean startsRecord) {
        if (kind == Kind.CHANGE && isSuperUser) {
            return true;
        }
        long bytes = AuditFiles.resourceBytes(use) + (startsRecord ? AuditFiles.recordBytes(use) : 0);
        if (kind != Kind.CHANGE && !hasMemory(details) || !forDetails.tryCharge(kind, bytes)) {
            return false;
        }
        if (kind != Kind.CHANGE) {
            details.put(use, new Tally(now));
            shared.tallies.incrementAndGet();
        }
        return true;
    }

    private boolean addSummary(Use use, Kind kind, long now) {
        // The address is all that identifies a failed login.
        String address = use.isLogin() && !use.allowed() ? use.address() : "";
        Use key = new Use(use.who(), use.listener(), address, "", "", use.request(), use.operation(), use.kind(),
                use.isLogin() ? "" : use.name(), use.allowed());
        Map<Use, Tally> table = isGuaranteed(use) ? guaranteed : summaries;
        Tally tally = table.get(key);
        if (tally == null) {
            if (table == summaries) {
                long bytes = use.isLogin() ? AuditFiles.recordBytes(key) : AuditFiles.resourceBytes(key);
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

    private boolean isGuaranteed(Use use) {
        return use.allowed() && (use.isLogin() || use.kind().equals("CLUSTER")
                || use.kind().equals("TOPIC") && shared.isTopic.test(use.name()));
    }

    private boolean hasMemory(Map<Use, Tally> table) {
        return table.size() < MIN_TALLIES || table.size() < MAX_TALLIES && shared.tallies.get() < MAX_SHARED_TALLIES;
    }

    private void refill() {
        long now = AuditFiles.passed();
        double bytesPerPercent = (now - refilled) / YEAR_MS * shared.limitBytes / 100;
        refilled = now;
        forDetails.refill(bytesPerPercent);
        forSummaries.refill(bytesPerPercent);
    }

    /** Returns the summaries that no record has named yet, so that a crash cannot erase them. */
    List<Batch> takeNewSummaries(long now) {
        Map<Use, Batch> batches = new LinkedHashMap<>();
        unreported.forEach((use, tally) -> count(batches, use, tally.take(now), now, true));
        unreported.clear();
        charge(batches.values());
        return List.copyOf(batches.values());
    }

    /** Returns the counts of the period that ends, and drops the tallies that are idle or over budget. */
    List<Batch> takeCounts(long now) {
        refill();
        int before = details.size() + summaries.size();
        List<Batch> batches = new ArrayList<>(take(details, now, false));
        batches.addAll(take(summaries, now, true));
        charge(batches);
        batches.addAll(take(guaranteed, now, true));
        unreported.clear();
        details.keySet().removeIf(forDetails::isOverdrawn);
        summaries.keySet().removeIf(forSummaries::isOverdrawn);
        shared.tallies.addAndGet(details.size() + summaries.size() - before);
        return batches;
    }

    /** Returns how many events of each kind were counted without a name since the last call. */
    Map<Kind, Tally.Counted> takeOmitted(long now) {
        Map<Kind, Tally.Counted> counts = new EnumMap<>(Kind.class);
        omitted.forEach((kind, tally) -> counts.put(kind, tally.take(now)));
        omitted.clear();
        return counts;
    }

    /** Whether a new budget would be the same as this one. */
    boolean isUnused() {
        return forDetails.isFull() && forSummaries.isFull()
                && details.isEmpty() && summaries.isEmpty() && guaranteed.isEmpty() && omitted.isEmpty();
    }

    private static Collection<Batch> take(Map<Use, Tally> table, long now, boolean isSummary) {
        Map<Use, Batch> batches = new LinkedHashMap<>();
        table.entrySet().removeIf(entry -> {
            Tally.Counted counted = entry.getValue().take(now);
            if (counted.count() > 0 && !AuditRules.isReplication(entry.getKey())) {
                count(batches, entry.getKey(), counted, now, isSummary);
            }
            return counted.count() == 0;
        });
        return batches.values();
    }

    private static void count(Map<Use, Batch> batches, Use use, Tally.Counted counted, long now, boolean isSummary) {
        Batch batch = batch(batches, use, now, isSummary);
        batch.uses.add(use);
        batch.counted.add(counted);
    }

    private static Batch batch(Map<Use, Batch> batches, Use use, long now, boolean isSummary) {
        return batches.computeIfAbsent(
                use.ofAll(), any -> new Batch(now, new ArrayList<>(), new ArrayList<>(), isSummary));
    }

    /** Counts are written even if that overdraws a bucket, which then takes longer to refill. */
    private void charge(Collection<Batch> batches) {
        for (Batch batch : batches) {
            long bytes = 0;
            for (Use use : batch.uses) {
                bytes += batch.isSummary && isGuaranteed(use) ? 0 : AuditFiles.resourceBytes(use);
            }
            Use one = batch.uses.get(0);
            if (bytes > 0) {
                (batch.isSummary ? forSummaries : forDetails).charge(Kind.of(one), bytes + AuditFiles.recordBytes(one));
            }
        }
    }
}

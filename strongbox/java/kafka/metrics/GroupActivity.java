package strongbox;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Collectors;

/**
 * Remembers when each consumer group was last active, which Kafka's API does not report.
 *
 * <p>A group is active if it has members, or its committed offsets advance: consumers that assign
 * partitions themselves are not members.
 */
final class GroupActivity {
    private static final int MAX_GROUPS_PER_STATE = 100;
    private static final long ABANDONED_AFTER_S = 86_400; // as in the alert ConsumersFallBehind

    private enum State { ACTIVE, STOPPED, ABANDONED }

    /** The result of one query. {@code positions} has the sum of each group's offsets. */
    record Query(Map<String, Long> lag, Map<String, Long> positions, Set<String> withMembers) {
        static final Query NONE = new Query(Map.of(), Map.of(), Set.of());
    }

    /** {@code lastActiveS} is in seconds since the epoch, or 0 if not within the last day. */
    record Lag(String group, long messages, long lastActiveS) {}

    private final Map<String, Long> lastActiveS = new HashMap<>();
    private Map<String, Long> positions = Map.of();

    /** Returns the groups of each state that lag most, so that no state displaces another. */
    List<Lag> update(Query query, long nowS) {
        lastActiveS.values().removeIf(time -> nowS - time > ABANDONED_AFTER_S);
        for (String group : query.lag().keySet()) {
            long position = query.positions().getOrDefault(group, 0L);
            if (query.withMembers().contains(group)
                    || position > positions.getOrDefault(group, position)) {
                lastActiveS.put(group, nowS);
            }
        }
        positions = query.positions();
        var byState = query.lag().entrySet().stream()
                .sorted(Map.Entry.<String, Long>comparingByValue().reversed())
                .map(entry -> new Lag(
                        entry.getKey(), entry.getValue(),
                        lastActiveS.getOrDefault(entry.getKey(), 0L)))
                .collect(Collectors.groupingBy(lag -> classify(lag, nowS)));
        return byState.values().stream()
                .flatMap(groups -> groups.stream().limit(MAX_GROUPS_PER_STATE))
                .toList();
    }

    private static State classify(Lag lag, long nowS) {
        if (lag.lastActiveS() == 0) {
            return State.ABANDONED;
        }
        return lag.lastActiveS() == nowS ? State.ACTIVE : State.STOPPED;
    }
}

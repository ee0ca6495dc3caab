package strongbox;

import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ExecutionException;
import java.util.stream.Collectors;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.ConsumerGroupListing;
import org.apache.kafka.common.ConsumerGroupState;

/** Lists consumer groups for the lag metrics, with Kafka 3's admin API. */
final class Groups {
    private Groups() {}

    /**
     * Returns the IDs of the groups that commit offsets. Adds those that have members to the set,
     * and brokers' errors to the list.
     */
    static Set<String> listCommittingGroups(
            Admin admin, Set<String> withMembers, List<Throwable> failures)
            throws ExecutionException, InterruptedException {
        var listed = admin.listConsumerGroups();
        failures.addAll(listed.errors().get());
        for (var group : listed.valid().get()) {
            var state = group.state().orElse(ConsumerGroupState.UNKNOWN);
            if (state != ConsumerGroupState.EMPTY && state != ConsumerGroupState.DEAD) {
                withMembers.add(group.groupId());
            }
        }
        return listed.valid().get().stream()
                .map(ConsumerGroupListing::groupId).collect(Collectors.toSet());
    }

    /** Returns no lag: only Kafka 4 has share groups. */
    static Map<String, Long> fetchShareGroupLag(
            Admin admin, Set<String> withMembers, List<Throwable> failures) {
        return Map.of();
    }
}

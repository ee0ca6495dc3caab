package strongbox;

import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.ExecutionException;
import java.util.stream.Collectors;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.GroupListing;
import org.apache.kafka.clients.admin.ListGroupsOptions;
import org.apache.kafka.clients.admin.ListShareGroupOffsetsSpec;
import org.apache.kafka.common.GroupState;

/**
 * Lists consumer groups and the lag of share groups for the metrics, with Kafka 4's admin API.
 *
 * <p>An error that makes a result incomplete is added to {@code failures}, and each group that
 * has members to {@code withMembers}.
 */
final class Groups {
    private Groups() {}

    /** Returns the IDs of the groups that commit offsets: consumer groups and Streams groups. */
    static Set<String> listCommittingGroups(
            Admin admin, Set<String> withMembers, List<Throwable> failures)
            throws ExecutionException, InterruptedException {
        Set<String> groups = new HashSet<>(
                listGroupIds(admin, ListGroupsOptions.forConsumerGroups(), withMembers, failures));
        groups.addAll(
                listGroupIds(admin, ListGroupsOptions.forStreamsGroups(), withMembers, failures));
        return groups;
    }

    /** Returns the lag of each share group in messages. */
    static Map<String, Long> fetchShareGroupLag(
            Admin admin, Set<String> withMembers, List<Throwable> failures)
            throws ExecutionException, InterruptedException {
        Set<String> groups =
                listGroupIds(admin, ListGroupsOptions.forShareGroups(), withMembers, failures);
        var offsets =
                admin.listShareGroupOffsets(
                        groups.stream()
                                .collect(
                                        Collectors.toMap(
                                                group -> group,
                                                group -> new ListShareGroupOffsetsSpec())));
        Map<String, Long> lagByGroup = new HashMap<>();
        Metrics.awaitSuccessful(groups, offsets::partitionsToOffsetInfo, failures)
                .forEach(
                        (group, partitions) ->
                                lagByGroup.put(
                                        group,
                                        partitions.values().stream()
                                                .filter(
                                                        Objects
                                                                ::nonNull) // null until the
                                                                           // partition is first
                                                                           // read
                                                .mapToLong(offset -> offset.lag().orElse(0L))
                                                .sum()));
        return lagByGroup;
    }

    private static Set<String> listGroupIds(
            Admin admin, ListGroupsOptions options, Set<String> withMembers, List<Throwable> failures)
            throws ExecutionException, InterruptedException {
        var listed = admin.listGroups(options);
        failures.addAll(listed.errors().get());
        for (var group : listed.valid().get()) {
            var state = group.groupState().orElse(GroupState.UNKNOWN);
            if (state != GroupState.EMPTY && state != GroupState.DEAD) {
                withMembers.add(group.groupId());
            }
        }
        return listed.valid().get().stream()
                .map(GroupListing::groupId).collect(Collectors.toSet());
    }
}

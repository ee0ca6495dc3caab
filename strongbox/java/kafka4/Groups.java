package strongbox;

import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.ExecutionException;
import java.util.stream.Collectors;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.GroupListing;
import org.apache.kafka.clients.admin.ListGroupsOptions;
import org.apache.kafka.clients.admin.ListShareGroupOffsetsSpec;

/** Groups that read topics. */
final class Groups {
    private Groups() {}

    /** Those that commit how far they are: of consumers, and of the Streams protocol. */
    static Set<String> committing(Admin admin) throws ExecutionException, InterruptedException {
        Set<String> found = new HashSet<>(listed(admin, ListGroupsOptions.forConsumerGroups()));
        found.addAll(listed(admin, ListGroupsOptions.forStreamsGroups()));
        return found;
    }

    /** How many messages those are behind that share partitions. */
    static Map<String, Long> sharing(Admin admin) throws ExecutionException, InterruptedException {
        Set<String> groups = listed(admin, ListGroupsOptions.forShareGroups());
        var offsets = admin.listShareGroupOffsets(groups.stream()
                .collect(Collectors.toMap(group -> group, group -> new ListShareGroupOffsetsSpec())));
        Map<String, Long> behind = new HashMap<>();
        Metrics.told(groups, offsets::partitionsToOffsetInfo).forEach((group, partitions) ->
                behind.put(group, partitions.values().stream()
                        .filter(Objects::nonNull) // or nobody has read it yet
                        .mapToLong(at -> at.lag().orElse(0L)).sum()));
        return behind;
    }

    private static Set<String> listed(Admin admin, ListGroupsOptions kind)
            throws ExecutionException, InterruptedException {
        return admin.listGroups(kind).valid().get().stream()
                .map(GroupListing::groupId).collect(Collectors.toSet());
    }
}

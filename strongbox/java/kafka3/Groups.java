package strongbox;

import java.util.Map;
import java.util.Set;
import java.util.concurrent.ExecutionException;
import java.util.stream.Collectors;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.ConsumerGroupListing;

/** Groups that read topics. */
final class Groups {
    private Groups() {}

    /** Those that commit how far they are. */
    static Set<String> committing(Admin admin) throws ExecutionException, InterruptedException {
        return admin.listConsumerGroups().valid().get().stream()
                .map(ConsumerGroupListing::groupId).collect(Collectors.toSet());
    }

    /** How far those are behind that share partitions, which only Kafka 4 has. */
    static Map<String, Long> sharing(Admin admin) {
        return Map.of();
    }
}

package strongbox;

import java.util.Set;
import java.util.regex.Pattern;

/** Classifies authorized and denied requests for the audit log. */
final class AuditRules {
    /** Requests that read, write or delete messages or committed offsets. */
    private static final Set<String> DATA_REQUESTS =
            Set.of(
                    "Produce",
                    "Fetch",
                    "ShareFetch",
                    "OffsetCommit",
                    "TxnOffsetCommit",
                    "OffsetDelete",
                    "DeleteRecords",
                    "AlterShareGroupOffsets");

    private static final Set<String> CHANGE_OPERATIONS =
            Set.of("CREATE", "DELETE", "ALTER", "ALTER_CONFIGS", "CREATE_TOKENS");
    private static final Pattern CHANGE_REQUESTS = Pattern.compile("Create|Delete|OffsetDelete");

    private AuditRules() {}

    /**
     * Whether the authorizer's decision is logged; {@code describes} is the setting
     * audit_describes.
     */
    static boolean isLogged(AccessEvent event, boolean describes) {
        if (!event.allowed() || DATA_REQUESTS.contains(event.request())) {
            return true;
        }
        if (isServer(event) && isRoutine(event)) {
            return false;
        }
        if (isChange(event)) {
            return !event.request().endsWith("Acls"); // Audit.logAclChanges logs these
        }
        return describes || event.operation().equals("CLUSTER_ACTION");
    }

    /**
     * Whether servers send this request in normal operation. Kafka 4 authorizes the markers that
     * end each transaction as ALTER on the cluster.
     */
    private static boolean isRoutine(AccessEvent event) {
        return event.operation().equals("CLUSTER_ACTION")
                || event.request().equals("WriteTxnMarkers")
                        && !event.clientId().startsWith("cli-");
    }

    /** Whether the event is an allowed change of metadata, which is logged each time. */
    static boolean isChange(AccessEvent event) {
        return event.allowed() && needsChangeAcl(event) && !DATA_REQUESTS.contains(event.request());
    }

    /**
     * Whether the event's record is marked as a change. The request's name counts too, as Kafka may
     * deny a deletion for lack of DESCRIBE.
     */
    static boolean isMarkedAsChange(AccessEvent event) {
        return needsChangeAcl(event) || CHANGE_REQUESTS.matcher(event.request()).lookingAt();
    }

    /**
     * Whether the event needs an ACL that permits changes. Describe requests do not count:
     * controllers require ALTER for DescribeCluster.
     */
    private static boolean needsChangeAcl(AccessEvent event) {
        return CHANGE_OPERATIONS.contains(event.operation())
                && !event.request().startsWith("Describe");
    }

    /** Whether the event is a broker's replica fetch, of which only the first is logged. */
    static boolean isReplication(AccessEvent event) {
        return event.allowed() && event.operation().equals("CLUSTER_ACTION") && isServer(event);
    }

    /** Whether the principal is that of the cluster's brokers or controllers. */
    static boolean isServer(AccessEvent event) {
        return event.principal().endsWith("@cluster");
    }
}

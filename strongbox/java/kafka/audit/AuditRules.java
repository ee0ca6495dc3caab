package strongbox;

import java.util.Set;
import java.util.regex.Pattern;

/** Classifies authorized and denied requests for the audit log. */
final class AuditRules {
    /** Requests that read, write or delete messages or committed offsets. */
    private static final Set<String> DATA_REQUESTS = Set.of(
            "Produce", "Fetch", "ShareFetch", "OffsetCommit", "TxnOffsetCommit", "OffsetDelete", "DeleteRecords",
            "AlterShareGroupOffsets");
    private static final Set<String> CHANGE_OPERATIONS =
            Set.of("CREATE", "DELETE", "ALTER", "ALTER_CONFIGS", "CREATE_TOKENS");
    private static final Pattern CHANGE_REQUESTS = Pattern.compile("Create|Delete|OffsetDelete");

    private AuditRules() {}

    /** Whether the authorizer's decision is logged; {@code describes} is the setting audit_describes. */
    static boolean isLogged(Use use, boolean describes) {
        if (!use.allowed() || DATA_REQUESTS.contains(use.request())) {
            return true;
        }
        if (isServer(use) && isRoutine(use)) {
            return false;
        }
        if (isChange(use)) {
            return !use.request().endsWith("Acls"); // Audit.changed logs these, with the ACLs
        }
        return describes || use.operation().equals("CLUSTER_ACTION");
    }

    /** Kafka 4 authorizes the markers that end each transaction as ALTER on the cluster. */
    private static boolean isRoutine(Use use) {
        return use.operation().equals("CLUSTER_ACTION")
                || use.request().equals("WriteTxnMarkers") && !use.client().startsWith("cli-");
    }

    /** Whether it is an allowed change of metadata, which is logged each time. */
    static boolean isChange(Use use) {
        return use.allowed() && needsChangeAcl(use) && !DATA_REQUESTS.contains(use.request());
    }

    /** Whether its record gets the change mark. Kafka may deny a deletion for lack of DESCRIBE. */
    static boolean isMarkedAsChange(Use use) {
        return needsChangeAcl(use) || CHANGE_REQUESTS.matcher(use.request()).lookingAt();
    }

    /** Controllers require ALTER for DescribeCluster. */
    private static boolean needsChangeAcl(Use use) {
        return CHANGE_OPERATIONS.contains(use.operation()) && !use.request().startsWith("Describe");
    }

    /** Whether it is a broker's replica fetch, of which only the first is logged. */
    static boolean isReplication(Use use) {
        return use.allowed() && use.operation().equals("CLUSTER_ACTION") && isServer(use);
    }

    /** Whether the principal is that of the cluster's brokers or controllers. */
    static boolean isServer(Use use) {
        return use.who().endsWith("@cluster");
    }
}

package strongbox;

import java.util.HashSet;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import java.util.regex.Pattern;
import org.apache.kafka.common.acl.AccessControlEntryFilter;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.acl.AclPermissionType;
import org.apache.kafka.common.resource.PatternType;
import org.apache.kafka.common.resource.ResourcePatternFilter;
import org.apache.kafka.common.resource.ResourceType;
import org.apache.kafka.server.authorizer.Authorizer;

/**
 * Reads the revoked certificates from Kafka's metadata, which a broker loads before it serves. So a
 * host that was off enforces those that its list lacks. roles/access/stored_revocations.py stores
 * each line of the lists as the principal of an ACL.
 *
 * <p>A compromised broker can create such ACLs, and must not cut the running servers off from each
 * other. So an entry for a server counts only if it was there at the start, and only until the
 * host's list is written again.
 */
final class StoredRevocations {
    private static final String PREFIX = "Revoked:";
    private static final AclBindingFilter CANDIDATES =
            new AclBindingFilter(
                    new ResourcePatternFilter(
                            ResourceType.TRANSACTIONAL_ID, null, PatternType.LITERAL),
                    new AccessControlEntryFilter(
                            null, "*", AclOperation.ALL, AclPermissionType.DENY));
    private static final Pattern OF_SERVER =
            Pattern.compile(" CN=[^,]+,OU=(brokers|controllers|workers),O=[^,]+$");
    private static final long READ_INTERVAL_NS = TimeUnit.SECONDS.toNanos(3);

    // The lock of RevokedCertificates guards these.
    private static Authorizer source;
    private static Set<String> ofServersAtStart = Set.of();
    private static Set<String> enforced = Set.of();
    private static long nextReadNs;

    private StoredRevocations() {}

    /** Enforces an authorizer's entries from now on. Call it once that has loaded its ACLs. */
    static void follow(Authorizer authorizer) {
        synchronized (RevokedCertificates.class) {
            source = authorizer;
            ofServersAtStart = readLines();
            ofServersAtStart.removeIf(line -> !isOfServer(line));
            nextReadNs = System.nanoTime();
            RevokedCertificates.reloadIfChanged();
        }
    }

    /** Leaves the servers' entries to the host's list. */
    static void dropServers() {
        ofServersAtStart = Set.of();
        nextReadNs = System.nanoTime();
    }

    /** Returns the lines to enforce. It is another object after each change. */
    static Set<String> listEnforced() {
        if (source != null && System.nanoTime() - nextReadNs >= 0) {
            Set<String> lines = readLines();
            lines.removeIf(line -> isOfServer(line) && !ofServersAtStart.contains(line));
            if (!lines.equals(enforced)) {
                enforced = lines;
            }
            nextReadNs = System.nanoTime() + READ_INTERVAL_NS;
        }
        return enforced;
    }

    /** Returns the ACLs that store a line. */
    static Set<AclBinding> listAcls(Authorizer authorizer) {
        Set<AclBinding> acls = new HashSet<>();
        for (AclBinding acl : authorizer.acls(CANDIDATES)) {
            if (acl.entry().principal().startsWith(PREFIX)) {
                acls.add(acl);
            }
        }
        return acls;
    }

    static String toLine(AclBinding acl) {
        return acl.entry().principal().substring(PREFIX.length());
    }

    private static Set<String> readLines() {
        Set<String> lines = new HashSet<>();
        listAcls(source).forEach(acl -> lines.add(toLine(acl)));
        return lines;
    }

    private static boolean isOfServer(String line) {
        return OF_SERVER.matcher(line).find();
    }
}

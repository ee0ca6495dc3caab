package strongbox;

import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import org.apache.kafka.common.acl.AccessControlEntry;
import org.apache.kafka.common.acl.AccessControlEntryFilter;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.acl.AclPermissionType;
import org.apache.kafka.common.resource.PatternType;
import org.apache.kafka.common.resource.Resource;
import org.apache.kafka.common.resource.ResourcePattern;
import org.apache.kafka.common.resource.ResourcePatternFilter;
import org.apache.kafka.common.resource.ResourceType;
import org.apache.kafka.server.authorizer.AuthorizableRequestContext;
import org.apache.kafka.server.authorizer.Authorizer;

/**
 * Finds the DENY ACLs of revoked principals and certificates, which only strongbox may delete.
 *
 * <p>A revocation is defined as in roles/access/plan.py and revocation_list.py.
 */
final class Revocations {
    private static final Pattern REVOCABLE =
            Pattern.compile(
                    "User:(?!(?:broker|controller)@cluster$)"
                            + "\\w[\\w.+'-]{0,63}(?:@[A-Za-z0-9.-]{1,253})?");
    private static final AclBindingFilter DENIALS =
            new AclBindingFilter(
                    ResourcePatternFilter.ANY,
                    new AccessControlEntryFilter(
                            null, "*", AclOperation.ALL, AclPermissionType.DENY));
    private static final List<ResourcePattern> RESOURCES =
            List.of(
                    literal(ResourceType.TOPIC, "*"),
                    literal(ResourceType.GROUP, "*"),
                    literal(ResourceType.TRANSACTIONAL_ID, "*"),
                    literal(ResourceType.CLUSTER, Resource.CLUSTER_NAME));

    private Revocations() {}

    private static ResourcePattern literal(ResourceType type, String name) {
        return new ResourcePattern(type, name, PatternType.LITERAL);
    }

    /** Returns the ACLs of revocations that the request would delete, but may not. */
    static List<AclBinding> findProtected(
            Authorizer authorizer,
            AuthorizableRequestContext context,
            List<AclBindingFilter> filters) {
        // kafka-cli has the brokers' principal too, but another client ID.
        boolean isStrongbox =
                context.principal().getName().endsWith("@cluster")
                        && String.valueOf(context.clientId()).startsWith("strongbox");
        Stream<AclBinding> certificates = StoredRevocations.listAcls(authorizer).stream();
        // An earlier release takes these for undeclared ACLs.
        Stream<AclBinding> guarded =
                isStrongbox
                        ? certificates.filter(Revocations::isListed)
                        : Stream.concat(findRevokedPrincipals(authorizer), certificates);
        return guarded.filter(acl -> filters.stream().anyMatch(filter -> filter.matches(acl)))
                .toList();
    }

    /** Says why an ACL stays. A stored list is not quoted, as clients cut a long message. */
    static String describeRefusal(AclBinding kept) {
        String principal = kept.entry().principal();
        if (REVOCABLE.matcher(principal).matches()) {
            return principal
                    + " is revoked, so this request deleted no ACL: leave out its DENY ACLs, or"
                    + " run `strongbox revoke --lift NAME`";
        }
        return "a certificate is revoked, so this request deleted no ACL: leave out the ACLs whose"
                + " principal begins with Revoked:";
    }

    private static boolean isListed(AclBinding acl) {
        return RevokedCertificates.current().isListed(StoredRevocations.toLine(acl));
    }

    private static Stream<AclBinding> findRevokedPrincipals(Authorizer authorizer) {
        Set<AclBinding> denials = new HashSet<>();
        authorizer.acls(DENIALS).forEach(denials::add);
        return denials.stream()
                .filter(acl -> RESOURCES.contains(acl.pattern()))
                .filter(acl -> isRevoked(acl.entry(), denials));
    }

    private static boolean isRevoked(AccessControlEntry denial, Set<AclBinding> denials) {
        return REVOCABLE.matcher(denial.principal()).matches()
                && RESOURCES.stream()
                        .allMatch(resource -> denials.contains(new AclBinding(resource, denial)));
    }
}

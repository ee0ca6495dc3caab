package strongbox;

import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletionStage;
import kafka.security.authorizer.AclAuthorizer;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.resource.ResourceType;
import org.apache.kafka.server.authorizer.AclCreateResult;
import org.apache.kafka.server.authorizer.AclDeleteResult;
import org.apache.kafka.server.authorizer.Action;
import org.apache.kafka.server.authorizer.AuthorizableRequestContext;
import org.apache.kafka.server.authorizer.AuthorizationResult;

/**
 * The authorizer for ZooKeeper mode: Kafka's {@code AclAuthorizer}, plus the audit log and a record
 * of which ACLs are used.
 */
public final class RightsInZookeeper extends AclAuthorizer {
    private final UsageTracker usage = new UsageTracker();

    @Override
    public void configure(Map<String, ?> configs) {
        super.configure(configs);
        StoredRevocations.follow(this);
        usage.configure(configs);
        LogFlusher.start(configs); // the authorizer is the one plugin that every broker has
    }

    @Override
    public List<AuthorizationResult> authorize(
            AuthorizableRequestContext context, List<Action> actions) {
        return usage.authorize(context, actions, super::authorize);
    }

    @Override
    public AuthorizationResult authorizeByResourceType(
            AuthorizableRequestContext context, AclOperation operation, ResourceType resourceType) {
        return usage.authorize(super.authorizeByResourceType(context, operation, resourceType));
    }

    @Override
    public List<? extends CompletionStage<AclCreateResult>> createAcls(
            AuthorizableRequestContext context, List<AclBinding> acls) {
        return usage.auditCreatedAcls(context, acls, super.createAcls(context, acls));
    }

    @Override
    public List<? extends CompletionStage<AclDeleteResult>> deleteAcls(
            AuthorizableRequestContext context, List<AclBindingFilter> filters) {
        return usage.deleteAcls(this, context, filters, super::deleteAcls);
    }

    @Override
    public void close() {
        usage.close();
        super.close();
    }
}

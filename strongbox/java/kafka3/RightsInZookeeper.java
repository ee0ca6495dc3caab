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

/** Kafka's own rights, which ZooKeeper keeps, and a note of those that are used. */
public final class RightsInZookeeper extends AclAuthorizer {
    private final Uses uses = new Uses();

    @Override
    public void configure(Map<String, ?> configs) {
        super.configure(configs);
        uses.configure(configs);
    }

    @Override
    public List<AuthorizationResult> authorize(AuthorizableRequestContext context, List<Action> actions) {
        return uses.judged(context, actions, super::authorize);
    }

    @Override
    public AuthorizationResult authorizeByResourceType(
            AuthorizableRequestContext context, AclOperation operation, ResourceType kind) {
        return uses.judged(super.authorizeByResourceType(context, operation, kind));
    }

    @Override
    public List<? extends CompletionStage<AclCreateResult>> createAcls(
            AuthorizableRequestContext context, List<AclBinding> rights) {
        return uses.given(context, rights, super.createAcls(context, rights));
    }

    @Override
    public List<? extends CompletionStage<AclDeleteResult>> deleteAcls(
            AuthorizableRequestContext context, List<AclBindingFilter> rights) {
        return uses.revoked(context, super.deleteAcls(context, rights));
    }

    @Override
    public void close() {
        uses.close();
        super.close();
    }
}

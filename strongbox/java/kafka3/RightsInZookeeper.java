package strongbox;

import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletionStage;
import kafka.security.authorizer.AclAuthorizer;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.resource.ResourcePattern;
import org.apache.kafka.common.resource.ResourceType;
import org.apache.kafka.server.authorizer.AclCreateResult;
import org.apache.kafka.server.authorizer.AclDeleteResult;
import org.apache.kafka.server.authorizer.Action;
import org.apache.kafka.server.authorizer.AuthorizableRequestContext;
import org.apache.kafka.server.authorizer.AuthorizationResult;

/**
 * The authorizer for ZooKeeper mode: Kafka's {@code AclAuthorizer}, plus the audit log, a record of
 * which ACLs are used, and the refusal of plaintext in encrypted topics.
 */
public final class RightsInZookeeper extends AclAuthorizer {
    private final UsageTracker usage = new UsageTracker();
    private final EncryptedTopics encrypted = new EncryptedTopics(this);
    private final PlaintextFilter plaintext = new PlaintextFilter(encrypted);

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
        List<AuthorizationResult> results = usage.authorize(context, actions, super::authorize);
        return plaintext.apply(
                context,
                actions,
                results,
                (topic, cause) -> usage.auditRefusedBatch(context, topic, cause));
    }

    @Override
    public AuthorizationResult authorizeByResourceType(
            AuthorizableRequestContext context, AclOperation operation, ResourceType resourceType) {
        return usage.authorize(super.authorizeByResourceType(context, operation, resourceType));
    }

    @Override
    public List<? extends CompletionStage<AclCreateResult>> createAcls(
            AuthorizableRequestContext context, List<AclBinding> acls) {
        return usage.createAcls(context, acls, super::createAcls);
    }

    @Override
    public List<? extends CompletionStage<AclDeleteResult>> deleteAcls(
            AuthorizableRequestContext context, List<AclBindingFilter> filters) {
        return usage.deleteAcls(this, context, filters, super::deleteAcls);
    }

    @Override
    public void updateCache(ResourcePattern resource, VersionedAcls acls) {
        if (EncryptedTopics.isRule(resource.resourceType(), resource.name())) {
            encrypted.change(() -> super.updateCache(resource, acls));
        } else {
            super.updateCache(resource, acls);
        }
    }

    @Override
    public void close() {
        usage.close();
        super.close();
    }
}

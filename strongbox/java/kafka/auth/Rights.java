package strongbox;

import java.io.IOException;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletionStage;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.resource.ResourceType;
import org.apache.kafka.metadata.authorizer.StandardAcl;
import org.apache.kafka.metadata.authorizer.StandardAuthorizer;
import org.apache.kafka.server.authorizer.AclCreateResult;
import org.apache.kafka.server.authorizer.AclDeleteResult;
import org.apache.kafka.server.authorizer.Action;
import org.apache.kafka.server.authorizer.AuthorizableRequestContext;
import org.apache.kafka.server.authorizer.AuthorizationResult;

/**
 * The authorizer for KRaft: Kafka's {@code StandardAuthorizer}, plus the audit log, a record of
 * which ACLs are used, and the refusal of plaintext in encrypted topics.
 */
public final class Rights extends StandardAuthorizer {
    private final UsageTracker usage = new UsageTracker();
    private final EncryptedTopics encrypted = new EncryptedTopics(this);
    private final PlaintextFilter plaintext = new PlaintextFilter(encrypted);

    @Override
    public void configure(Map<String, ?> configs) {
        super.configure(configs);
        usage.configure(configs);
        LogFlusher.start(configs); // the authorizer is the one plugin that every broker has
    }

    @Override
    public void completeInitialLoad() {
        StoredRevocations.follow(this); // before the listeners open
        super.completeInitialLoad();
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
    public void loadSnapshot(Map<Uuid, StandardAcl> acls) {
        encrypted.change(() -> super.loadSnapshot(acls));
    }

    @Override
    public void addAcl(Uuid id, StandardAcl acl) {
        if (EncryptedTopics.isRule(acl.resourceType(), acl.resourceName())) {
            encrypted.change(() -> super.addAcl(id, acl));
        } else {
            super.addAcl(id, acl);
        }
    }

    @Override
    public void removeAcl(Uuid id) {
        encrypted.change(() -> super.removeAcl(id));
    }

    @Override
    public void close() throws IOException {
        usage.close();
        super.close();
    }
}

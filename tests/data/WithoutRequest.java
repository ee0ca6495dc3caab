package strongbox;

import java.lang.reflect.Proxy;
import java.util.Collections;
import java.util.List;
import java.util.stream.Stream;
import org.apache.kafka.common.acl.AccessControlEntry;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.acl.AclPermissionType;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.resource.PatternType;
import org.apache.kafka.common.resource.ResourcePattern;
import org.apache.kafka.common.resource.ResourceType;
import org.apache.kafka.server.authorizer.Action;
import org.apache.kafka.server.authorizer.AuthorizableRequestContext;
import org.apache.kafka.server.authorizer.AuthorizationResult;
import org.apache.kafka.server.authorizer.Authorizer;

/**
 * For each argument, the principal of a rule for the topic cards, prints the results of a write to
 * cards and to receipts. No Kafka provides the request, as in a release that has moved it.
 */
public final class WithoutRequest {
    public static void main(String[] principals) {
        var resource = literal(ResourceType.TRANSACTIONAL_ID, "strongbox-encrypted:cards");
        var context = stub(AuthorizableRequestContext.class, (int) ApiKeys.PRODUCE.id);
        List<Action> writes =
                Stream.of("cards", "receipts")
                        .map(topic -> literal(ResourceType.TOPIC, topic))
                        .map(topic -> new Action(AclOperation.WRITE, topic, 1, true, true))
                        .toList();
        var allowed = Collections.nCopies(2, AuthorizationResult.ALLOWED);
        for (String principal : principals) {
            var entry =
                    new AccessControlEntry(principal, "*", AclOperation.WRITE, AclPermissionType.DENY);
            var acls = stub(Authorizer.class, List.of(new AclBinding(resource, entry)));
            var filter = new PlaintextFilter(new EncryptedTopics(acls));
            System.out.println(filter.apply(context, writes, allowed, (topic, cause) -> {}));
        }
        System.exit(0); // Kafka's metrics have threads
    }

    private static ResourcePattern literal(ResourceType type, String name) {
        return new ResourcePattern(type, name, PatternType.LITERAL);
    }

    private static <T> T stub(Class<T> type, Object answer) {
        Class<?>[] types = {type};
        return type.cast(
                Proxy.newProxyInstance(type.getClassLoader(), types, (it, method, given) -> answer));
    }
}

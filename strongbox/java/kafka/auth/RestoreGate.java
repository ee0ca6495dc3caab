package strongbox;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.regex.Pattern;
import org.apache.kafka.common.security.auth.KafkaPrincipal;
import org.apache.kafka.server.authorizer.Action;
import org.apache.kafka.server.authorizer.AuthorizableRequestContext;
import org.apache.kafka.server.authorizer.AuthorizationResult;

/**
 * Denies applications everything while the ACLs or passwords are those of a snapshot. The host's
 * list of revoked certificates says so: see roles/tls/restore_gate.py.
 */
final class RestoreGate {
    // deploys/site.py starts the Connect workers. See worker_acls in roles/connect/files.py.
    private static final String WORKERS = "User:connect";
    private static final Pattern OF_WORKERS = Pattern.compile("(connect-cluster-)?workers-.+");

    private final Set<String> superUsers;

    RestoreGate(Map<String, ?> configs) {
        superUsers = Set.copyOf(List.of(String.valueOf(configs.get("super.users")).split(";")));
    }

    /** Returns the decisions of the ACLs, with those denied that an unfinished restore forbids. */
    List<AuthorizationResult> restrict(
            AuthorizableRequestContext context,
            List<Action> actions,
            List<AuthorizationResult> results) {
        RevokedCertificates revoked = RevokedCertificates.current();
        if (revoked == null || !revoked.isRestoreUnfinished()) {
            return results;
        }
        KafkaPrincipal principal = context.principal();
        String name = principal.getPrincipalType() + ":" + principal.getName();
        if (superUsers.contains(name)) {
            return results;
        }
        List<AuthorizationResult> restricted = new ArrayList<>();
        for (int index = 0; index < actions.size(); index++) {
            String resource = actions.get(index).resourcePattern().name();
            boolean isOfWorkers = name.equals(WORKERS) && OF_WORKERS.matcher(resource).matches();
            restricted.add(isOfWorkers ? results.get(index) : AuthorizationResult.DENIED);
        }
        return restricted;
    }
}

package strongbox;

import org.apache.kafka.common.security.auth.AuthenticationContext;
import org.apache.kafka.common.security.auth.KafkaPrincipal;
import org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder;

/**
 * Lets nobody in whose name no application's certificate could have. Kafka takes the name of who logs
 * in as it is, and a user called admin@operators would be a super user.
 */
public final class PasswordNames extends DefaultKafkaPrincipalBuilder {
    public PasswordNames() {
        super(null, null);
    }

    @Override
    public KafkaPrincipal build(AuthenticationContext context) {
        KafkaPrincipal found = super.build(context);
        if (!found.getName().matches("[A-Za-z0-9._-]+") || found.equals(KafkaPrincipal.ANONYMOUS)) {
            throw Audit.refused(context, found.getName(), "refused: its name could be that of somebody else");
        }
        return found;
    }
}

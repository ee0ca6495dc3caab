package strongbox;

import java.util.regex.Pattern;
import org.apache.kafka.common.security.auth.AuthenticationContext;
import org.apache.kafka.common.security.auth.KafkaPrincipal;
import org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder;

/**
 * Principal builder for SCRAM that rejects user names which no application's certificate could
 * have.
 *
 * <p>Kafka uses the login name as the principal, so a user called admin@operators would be a super
 * user.
 */
public final class PasswordNames extends DefaultKafkaPrincipalBuilder {
    private static final Pattern NAME = Pattern.compile("[A-Za-z0-9._-]+");

    public PasswordNames() {
        super(null, null);
    }

    @Override
    public KafkaPrincipal build(AuthenticationContext context) {
        KafkaPrincipal principal = super.build(context);
        if (!NAME.matcher(principal.getName()).matches()
                || principal.equals(KafkaPrincipal.ANONYMOUS)) {
            throw Audit.refuseLogin(
                    context,
                    principal.getName(),
                    "refused: its name could be that of somebody else");
        }
        return principal;
    }
}

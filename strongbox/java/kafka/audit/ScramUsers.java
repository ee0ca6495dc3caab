package strongbox;

import java.security.NoSuchAlgorithmException;
import java.security.Provider;
import java.security.Security;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicReference;
import javax.security.auth.callback.Callback;
import javax.security.auth.callback.CallbackHandler;
import javax.security.auth.callback.NameCallback;
import javax.security.sasl.SaslException;
import javax.security.sasl.SaslServer;
import org.apache.kafka.common.security.scram.ScramCredentialCallback;
import org.apache.kafka.common.security.scram.internals.ScramMechanism;
import org.apache.kafka.common.security.scram.internals.ScramSaslServer;

/**
 * Notes the user of a failed SCRAM login, which Kafka does not report. Kafka's own server still
 * decides each login.
 *
 * <p>A name counts only if Kafka has a credential for it: any other may be a password that was
 * typed into the wrong field, and would get an audit budget of its own.
 */
final class ScramUsers extends Provider {
    private static final long serialVersionUID = 1;
    private static final String TYPE = "SaslServerFactory";
    private static final ThreadLocal<String> FAILED = ThreadLocal.withInitial(() -> "");

    private ScramUsers() {
        super("strongbox-scram", "1", "Kafka's SCRAM server, with the names of failed logins");
        for (String name : ScramMechanism.mechanismNames()) {
            putService(
                    new Service(this, TYPE, name, Factory.class.getName(), null, null) {
                        @Override
                        public Object newInstance(Object parameter) {
                            return new Factory();
                        }
                    });
        }
    }

    /** Registers this provider ahead of Kafka's, and behind those of the JDK. */
    static void install() {
        Provider[] kafka = Security.getProviders(TYPE + ".SCRAM-SHA-512");
        List<Provider> all = List.of(Security.getProviders());
        int index = kafka == null ? all.size() : all.indexOf(kafka[0]);
        Security.insertProviderAt(new ScramUsers(), index + 1);
    }

    /** Returns the user whose login has just failed in this thread; empty if it is unknown. */
    static String takeFailedUser() {
        String user = FAILED.get();
        FAILED.remove();
        return user;
    }

    private static String findKnownUser(Callback[] callbacks) {
        String name = "";
        boolean isKnown = false;
        for (Callback callback : callbacks) {
            if (callback instanceof NameCallback named) {
                name = named.getDefaultName();
            } else if (callback.getClass() == ScramCredentialCallback.class) { // not a token's
                isKnown = ((ScramCredentialCallback) callback).scramCredential() != null;
            }
        }
        return isKnown ? name : "";
    }

    private static final class Factory extends ScramSaslServer.ScramSaslServerFactory {
        @Override
        public SaslServer createSaslServer(
                String mechanism,
                String protocol,
                String serverName,
                Map<String, ?> props,
                CallbackHandler handler)
                throws SaslException {
            AtomicReference<String> user = new AtomicReference<>("");
            CallbackHandler recordingHandler =
                    callbacks -> {
                        handler.handle(callbacks);
                        user.set(findKnownUser(callbacks));
                    };
            try {
                return new ScramSaslServer(
                        ScramMechanism.forMechanismName(mechanism), props, recordingHandler) {
                    @Override
                    public byte[] evaluateResponse(byte[] response) throws SaslException {
                        try {
                            return super.evaluateResponse(response);
                        } catch (SaslException refused) {
                            FAILED.set(user.get());
                            throw refused;
                        }
                    }
                };
            } catch (NoSuchAlgorithmException missing) {
                throw new SaslException("no hash algorithm for " + mechanism, missing);
            }
        }
    }
}

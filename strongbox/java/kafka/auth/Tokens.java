package strongbox;

import java.io.IOException;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicInteger;
import javax.security.auth.callback.Callback;
import javax.security.auth.callback.UnsupportedCallbackException;
import javax.security.auth.login.AppConfigurationEntry;
import org.apache.kafka.common.security.auth.AuthenticateCallbackHandler;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallback;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Kafka's own check of tokens, for a broker that has to start while the provider is away. Kafka's asks
 * for the provider's keys at the start, and the broker ends when there is no answer. Until the keys have
 * come nobody logs in on this listener; all others work.
 */
public final class Tokens implements AuthenticateCallbackHandler {
    private static final Logger LOG = LoggerFactory.getLogger(Tokens.class);
    private static final long AGAIN_MS = 5000;
    // Kafka 3.9 keeps what failed for the next one with the same settings, which then refuses every token.
    private static final AtomicInteger FAILED = new AtomicInteger();
    private static String said = "";

    private volatile OAuthBearerValidatorCallbackHandler ready;
    private volatile boolean closed;

    /** A broker logs in nowhere itself. Without this, Kafka takes options for its keys' TLS as a token's. */
    public static final class NoLogin implements AuthenticateCallbackHandler {
        @Override
        public void configure(Map<String, ?> configs, String mechanism, List<AppConfigurationEntry> jaas) { }

        @Override
        public void handle(Callback[] callbacks) { }

        @Override
        public void close() { }
    }

    @Override
    public void configure(Map<String, ?> configs, String mechanism, List<AppConfigurationEntry> jaas) {
        Thread asks = new Thread(() -> ask(configs, mechanism, jaas), "strongbox-tokens");
        asks.setDaemon(true);
        asks.start();
    }

    private void ask(Map<String, ?> configs, String mechanism, List<AppConfigurationEntry> jaas) {
        while (!closed && ready == null) {
            var next = new OAuthBearerValidatorCallbackHandler();
            try {
                configured(next, configs, mechanism, jaas);
                ready = next;
                tell("Tokens are accepted");
            } catch (RuntimeException away) {
                next.close();
                Throwable cause = away;
                while (cause.getCause() != null) {
                    cause = cause.getCause();
                }
                tell("No token is accepted until the provider's keys have come: " + cause);
                synchronized (FAILED) {
                    try {
                        FAILED.wait(AGAIN_MS); // or until another has got them
                    } catch (InterruptedException end) {
                        return;
                    }
                }
            }
        }
    }

    /** Once, though each network thread has one of these. */
    private static synchronized void tell(String what) {
        if (!what.equals(said)) {
            LOG.warn(what);
            said = what;
        }
    }

    /** One after the other: each network thread has a handler, and they share what the first one made. */
    private static void configured(
            OAuthBearerValidatorCallbackHandler next, Map<String, ?> configs, String mechanism,
            List<AppConfigurationEntry> jaas) {
        synchronized (FAILED) {
            Map<String, Object> own = new HashMap<>(configs);
            own.put("strongbox.failed", FAILED.incrementAndGet());
            next.configure(own, mechanism, jaas);
            FAILED.decrementAndGet();
            FAILED.notifyAll();
        }
    }

    @Override
    public void handle(Callback[] callbacks) throws IOException, UnsupportedCallbackException {
        var now = ready;
        if (now != null) {
            now.handle(callbacks);
        }
        for (Callback callback : callbacks) {
            if (callback instanceof OAuthBearerValidatorCallback asked) {
                if (now == null) {
                    asked.error("temporarily_unavailable", null, null);
                }
                if (asked.token() == null) {
                    Audit.rejectedToken();
                }
            }
        }
    }

    @Override
    public void close() {
        closed = true;
        if (ready != null) {
            ready.close();
        }
    }
}

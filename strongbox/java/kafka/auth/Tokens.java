package strongbox;

import java.io.IOException;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.security.auth.callback.Callback;
import javax.security.auth.callback.UnsupportedCallbackException;
import javax.security.auth.login.AppConfigurationEntry;
import org.apache.kafka.common.security.auth.AuthenticateCallbackHandler;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallback;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Wraps Kafka's OAuth token validator so that a broker starts while the identity provider is
 * unreachable.
 *
 * <p>Kafka's validator fetches the provider's keys at startup, and the broker exits if that fails.
 * Here, logins on this listener fail until the keys have been fetched; the other listeners work.
 */
public final class Tokens implements AuthenticateCallbackHandler {
    private static final Logger LOG = LoggerFactory.getLogger(Tokens.class);
    private static final long RETRY_INTERVAL_MS = 5000;
    // Kafka 3.9 caches a failed key resolver for the next validator with the same settings, which
    // then rejects every token. Adding this count to the settings makes them differ after a
    // failure.
    private static final AtomicInteger FAILURES = new AtomicInteger();
    private static final String REFRESH_LOGGER =
            "org.apache.kafka.common.security.oauthbearer.internals.secured.RefreshingHttpsJwks";
    private static final Pattern REFRESH_RESULT =
            Pattern.compile("OAuth JWKS refresh of (\\S+) (complete|encountered an error)");
    // Why the last download of a provider's keys failed, by their URL.
    private static final Map<String, String> ERRORS = new ConcurrentHashMap<>();
    private static String lastMessage = "";

    static {
        // Kafka reports its periodic refresh of the keys only in its log.
        LogTap.attach(REFRESH_LOGGER, Tokens::onRefreshLogLine);
        LogTap.pinAtInfo(REFRESH_LOGGER);
    }

    private volatile OAuthBearerValidatorCallbackHandler validator;
    private volatile boolean closed;

    /**
     * A login handler that does nothing, as a broker never logs in with a token. Without it, Kafka
     * would read the TLS options for fetching the provider's keys as options of a token.
     */
    public static final class NoLogin implements AuthenticateCallbackHandler {
        @Override
        public void configure(
                Map<String, ?> configs, String mechanism, List<AppConfigurationEntry> jaas) {}

        @Override
        public void handle(Callback[] callbacks) { }

        @Override
        public void close() { }
    }

    @Override
    public void configure(
            Map<String, ?> configs, String mechanism, List<AppConfigurationEntry> jaas) {
        String url = getKeysUrl(configs, mechanism);
        BackgroundTask.named("keys").watch(url, () -> checkLastDownload(url));
        Thread thread =
                new Thread(() -> configureUntilReady(configs, mechanism, jaas), "strongbox-tokens");
        thread.setDaemon(true);
        thread.start();
    }

    private static String getKeysUrl(Map<String, ?> configs, String mechanism) {
        String name = "sasl.oauthbearer.jwks.endpoint.url";
        Object ofMechanism = configs.get(mechanism.toLowerCase(Locale.ROOT) + "." + name);
        return String.valueOf(ofMechanism == null ? configs.get(name) : ofMechanism);
    }

    private static void checkLastDownload(String url) throws IOException {
        String error = ERRORS.get(url);
        if (error != null) {
            throw new IOException(error);
        }
    }

    private static void onRefreshLogLine(String line) {
        Matcher result = REFRESH_RESULT.matcher(line);
        if (!result.find()) {
            return;
        }
        if (result.group(2).equals("complete")) {
            ERRORS.remove(result.group(1));
        } else {
            ERRORS.put(result.group(1), "the previous keys stay in use until the next refresh");
        }
    }

    private void configureUntilReady(
            Map<String, ?> configs, String mechanism, List<AppConfigurationEntry> jaas) {
        while (!closed && validator == null) {
            var candidate = new OAuthBearerValidatorCallbackHandler();
            try {
                configureValidator(candidate, configs, mechanism, jaas);
                validator = candidate;
                ERRORS.remove(getKeysUrl(configs, mechanism));
                logOnce("Tokens are accepted");
            } catch (RuntimeException unreachable) {
                candidate.close();
                Throwable cause = unreachable;
                while (cause.getCause() != null) {
                    cause = cause.getCause();
                }
                ERRORS.put(getKeysUrl(configs, mechanism), "no token is accepted: " + cause);
                logOnce("No token is accepted until the provider's keys have come: " + cause);
                synchronized (FAILURES) {
                    try {
                        FAILURES.wait(RETRY_INTERVAL_MS); // or until another handler has the keys
                    } catch (InterruptedException interrupted) {
                        return;
                    }
                }
            }
        }
    }

    /**
     * Logs a message unless it repeats the last one, as each network thread has its own handler.
     */
    private static synchronized void logOnce(String message) {
        if (!message.equals(lastMessage)) {
            LOG.warn(message);
            lastMessage = message;
        }
    }

    /**
     * Configures one validator at a time: each network thread has one, and they share the key
     * resolver that the first one creates.
     */
    private static void configureValidator(
            OAuthBearerValidatorCallbackHandler candidate, Map<String, ?> configs, String mechanism,
            List<AppConfigurationEntry> jaas) {
        synchronized (FAILURES) {
            Map<String, Object> ownConfigs = new HashMap<>(configs);
            ownConfigs.put("strongbox.failed", FAILURES.incrementAndGet());
            candidate.configure(ownConfigs, mechanism, jaas);
            FAILURES.decrementAndGet();
            FAILURES.notifyAll();
        }
    }

    @Override
    public void handle(Callback[] callbacks) throws IOException, UnsupportedCallbackException {
        var current = validator;
        if (current != null) {
            current.handle(callbacks);
        }
        for (Callback callback : callbacks) {
            if (callback instanceof OAuthBearerValidatorCallback validation) {
                if (current == null) {
                    validation.error("temporarily_unavailable", null, null);
                }
                if (validation.token() == null) {
                    Audit.noteRejectedToken();
                }
            }
        }
    }

    @Override
    public void close() {
        closed = true;
        if (validator != null) {
            validator.close();
        }
    }
}

package strongbox;

import com.fasterxml.jackson.core.JsonProcessingException;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.cert.X509Certificate;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import javax.ws.rs.container.ContainerRequestContext;
import javax.ws.rs.container.ContainerRequestFilter;
import javax.ws.rs.container.PreMatching;
import javax.ws.rs.core.PathSegment;
import javax.ws.rs.core.Response;
import org.apache.kafka.common.config.types.Password;
import org.apache.kafka.common.security.ssl.DefaultSslEngineFactory;
import org.apache.kafka.connect.rest.ConnectRestExtension;
import org.apache.kafka.connect.rest.ConnectRestExtensionContext;
import org.eclipse.jetty.server.Server;
import org.eclipse.jetty.server.SslConnectionFactory;
import org.eclipse.jetty.servlet.ServletContextHandler;
import org.eclipse.jetty.util.ssl.SslContextFactory;
import org.glassfish.jersey.server.spi.AbstractContainerLifecycleListener;
import org.glassfish.jersey.server.spi.Container;
import org.glassfish.jersey.servlet.ServletContainer;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import strongbox.RestCallers.Caller;
import strongbox.RestCallers.Role;

/**
 * Authorizes and audits the requests to Connect's REST API, and reloads the port's certificates
 * without a restart.
 */
public final class RestGate implements ConnectRestExtension {
    private static final Logger LOG = LoggerFactory.getLogger(RestGate.class);
    private static final ObjectMapper JSON = new ObjectMapper();

    private final Map<String, Object> tlsConfigs = new HashMap<>();
    // RenewedTls refers to its instances only weakly: without this field, reloading would stop.
    private Stores stores;
    private RestCallers callers;
    private ConnectorRules rules;
    private AuditLog audit;

    @Override
    public void configure(Map<String, ?> configs) {
        for (String name :
                List.of(
                        "protocol",
                        "keystore.type",
                        "keystore.location",
                        "truststore.type",
                        "truststore.location")) {
            tlsConfigs.put("ssl." + name, configs.get("listeners.https.ssl." + name));
        }
        // Kafka 4 requires these. They only serve to test new stores; the port has its own
        // settings.
        tlsConfigs.put("ssl.cipher.suites", List.of());
        tlsConfigs.put("ssl.enabled.protocols", List.of());
        RevokedCertificates.reloadIfChanged();
        Path operators = Path.of((String) configs.get("strongbox.operators"));
        callers = new RestCallers(operators);
        BackgroundTask.named("lists").watch(operators, () -> Files.readAllLines(operators));
        rules = new ConnectorRules(
                Path.of((String) configs.get("strongbox.secrets")),
                Path.of((String) tlsConfigs.get("ssl.keystore.location")).getParent());
        audit = new AuditLog(configs);
    }

    @Override
    public void register(ConnectRestExtensionContext context) {
        audit.start();
        context.configurable().register(new Gate(callers));
        context.configurable().register(new Configurations(rules));
        context.configurable().register(new RestAudit(audit));
        context.configurable()
                .register(
                        new AbstractContainerLifecycleListener() {
                            @Override
                            public void onStartup(Container container) {
                                var servlet = ((ServletContainer) container).getServletContext();
                                Server server =
                                        ServletContextHandler.getServletContextHandler(servlet)
                                                .getServer();
                                stores = new Stores(server);
                                stores.configure(tlsConfigs);
                                try {
                                    // Tells `strongbox revoke` that this process honours
                                    // revocations.
                                    Files.writeString(
                                            Path.of(
                                                    System.getenv("RUNTIME_DIRECTORY"),
                                                    "checks-operators"),
                                            "");
                                } catch (IOException unwritable) {
                                    LOG.warn(
                                            "`strongbox revoke` will report this worker "
                                                    + "as outdated",
                                            unwritable);
                                }
                            }
                        });
    }

    @Override
    public String version() {
        return "1";
    }

    @Override
    public void close() {
        audit.close();
    }

    /**
     * Rejects callers without a role, and changes by viewers. TLS alone is not enough: the port's
     * CA also signs for Prometheus, brokers and operators who may not use Connect.
     */
    @PreMatching
    private static final class Gate implements ContainerRequestFilter {
        private final RestCallers callers;

        Gate(RestCallers callers) {
            this.callers = callers;
        }

        @Override
        public void filter(ContainerRequestContext request) {
            var chain =
                    (X509Certificate[])
                            request.getProperty("javax.servlet.request.X509Certificate");
            Caller caller = chain == null ? callers.identify("") : identify(chain[0]);
            request.setProperty(RestAudit.CALLER, caller);
            if (caller.role() == Role.NONE) {
                refuse(request, caller.refusal());
            } else if (caller.role() == Role.VIEWER && !isRead(request)) {
                refuse(request, caller.principal() + " is in connect_viewers, so it may only read");
            }
        }

        /** Does for each request what CheckedEngine, which Jetty does not use, does for Kafka. */
        private Caller identify(X509Certificate certificate) {
            var client = new ClientCertificate("REST", false, certificate);
            Caller caller = callers.identify(client.subject());
            String refusal = client.findLoginRefusal(RevokedCertificates.current());
            if (refusal != null) {
                return new Caller(caller.principal(), Role.NONE, refusal);
            }
            if (client.isOfClient()) {
                CertificatesInUse.close(CertificatesInUse.open(client, ""));
            }
            return caller;
        }
    }

    /** Applies ConnectorRules to every request that carries a connector's configuration. */
    private static final class Configurations implements ContainerRequestFilter {
        private static final boolean KAFKA_3 = Response.class.getName().startsWith("javax");
        private static final List<String> TASK_PATHS = List.of("/tasks", "/tasks-config");

        private final ConnectorRules rules;

        Configurations(ConnectorRules rules) {
            this.rules = rules;
        }

        @Override
        public void filter(ContainerRequestContext request) throws IOException {
            if (isRead(request)) {
                // Connect masks a secret only in the property that referred to it, not in a copy.
                if (caller(request).role() == Role.VIEWER && TASK_PATHS.contains(action(request))) {
                    refuse(
                            request,
                            caller(request).principal()
                                    + " is in connect_viewers, and a task's configuration "
                                    + "can contain secrets");
                }
                return;
            }
            byte[] rawBody = request.getEntityStream().readAllBytes();
            JsonNode body;
            try {
                body = JSON.readTree(rawBody);
            } catch (JsonProcessingException invalid) {
                refuse(request, 400, "the request's body is not valid JSON");
                return;
            }
            // Connect then reads exactly the configuration that was checked. A worker's list of
            // tasks must keep its bytes, as they are signed.
            request.setEntityStream(
                    new ByteArrayInputStream(
                            body.isObject() ? JSON.writeValueAsBytes(body) : rawBody));
            String connectorInPath = request.getUriInfo().getPathParameters().getFirst("connector");
            String connector =
                    connectorInPath == null ? body.path("name").asText().trim() : connectorInPath;
            request.setProperty(RestAudit.CONNECTOR, connector);
            // Kafka 3's response contains resolved secrets (CVE-2026-116593). Workers may still
            // validate, as they have those secrets in files.
            if (KAFKA_3 && isValidation(request) && caller(request).role() != Role.WORKER) {
                refuse(request, "with this release the answer would have secrets in clear");
                return;
            }
            rules.findViolation(connector, body)
                    .or(() -> rules.findViolation(connector, body.path("config")))
                    .ifPresent(reason -> refuse(request, reason));
        }
    }

    static boolean isRead(ContainerRequestContext request) {
        return List.of("GET", "HEAD").contains(request.getMethod());
    }

    /**
     * Returns the path as Jersey matches it: decoded, without matrix parameters and empty segments.
     */
    static List<String> segments(ContainerRequestContext request) {
        return request.getUriInfo().getPathSegments().stream()
                .map(PathSegment::getPath).filter(segment -> !segment.isEmpty()).toList();
    }

    /** Returns the part of the path after the connector's name, such as {@code /pause}. */
    static String action(ContainerRequestContext request) {
        return segments(request).stream()
                .skip(2)
                .map(segment -> "/" + segment)
                .collect(Collectors.joining());
    }

    static boolean isValidation(ContainerRequestContext request) {
        return request.getUriInfo().getMatchedResources().stream()
                .anyMatch(
                        resource ->
                                resource.getClass().getSimpleName().startsWith("ConnectorPlugins"));
    }

    private static Caller caller(ContainerRequestContext request) {
        return (Caller) request.getProperty(RestAudit.CALLER);
    }

    private static void refuse(ContainerRequestContext request, String reason) {
        refuse(request, 403, reason);
    }

    private static void refuse(ContainerRequestContext request, int status, String reason) {
        String requestLine = request.getMethod() + " " + request.getUriInfo().getPath(false);
        LOG.warn(
                "Refused {} of {}: {}",
                requestLine,
                caller(request).principal(),
                reason.replaceAll("\\p{Cntrl}", " "));
        request.setProperty(RestAudit.REFUSED, reason);
        request.abortWith(
                Response.status(status)
                        .type("application/json")
                        .entity(
                                JSON.createObjectNode()
                                        .put("error_code", status)
                                        .put("message", reason)
                                        .toString())
                        .build());
    }

    /** Passes renewed stores on to Jetty, which otherwise opens the port's stores only once. */
    private static final class Stores extends RenewedTls {
        private final Server server;

        Stores(Server server) {
            this.server = server;
        }

        @Override
        synchronized void activate(DefaultSslEngineFactory next, Password password)
                throws GeneralSecurityException {
            super.activate(next, password);
            Stream.of(server.getConnectors())
                    .map(connector -> connector.getConnectionFactory(SslConnectionFactory.class))
                    .filter(factory -> factory != null)
                    .forEach(factory -> reload(factory.getSslContextFactory(), next, password));
        }

        private static void reload(
                SslContextFactory port, DefaultSslEngineFactory next, Password password) {
            try {
                port.reload(factory -> {
                    factory.setTrustStore(next.truststore());
                    // The port's keystore is PKCS#12, so only the previous key has no password.
                    if (password == null) {
                        factory.setKeyStore(factory.getKeyStore());
                    } else {
                        factory.setKeyStore(next.keystore());
                        factory.setKeyManagerPassword(password.value());
                    }
                });
            } catch (Exception unusable) {
                throw new IllegalStateException(unusable);
            }
        }
    }
}

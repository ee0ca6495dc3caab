package strongbox;

import java.util.List;
import java.util.Map;
import javax.servlet.http.HttpServletRequest;
import javax.ws.rs.container.ContainerRequestContext;
import javax.ws.rs.container.ContainerResponseContext;
import javax.ws.rs.container.ContainerResponseFilter;
import javax.ws.rs.core.Context;

/**
 * Writes an audit event for each change, validation and refusal at Connect's REST API. A request's
 * body is never logged.
 */
public final class RestAudit implements ContainerResponseFilter {
    /** Names of the request properties that RestGate sets. */
    static final String CALLER = "strongbox.caller";
    static final String CONNECTOR = "strongbox.connector";
    static final String REFUSED = "strongbox.refused";

    private static final Map<String, String> CHANGES = Map.of(
            "POST ", "CreateConnector",
            "DELETE ", "DeleteConnector",
            "PUT /config", "AlterConnectorConfig",
            "PATCH /config", "AlterConnectorConfig",
            "PUT /pause", "PauseConnector",
            "PUT /resume", "ResumeConnector",
            "PUT /stop", "StopConnector",
            "POST /restart", "RestartConnector",
            "PATCH /offsets", "AlterConnectorOffsets",
            "DELETE /offsets", "DeleteConnectorOffsets");

    private final AuditLog log;

    @Context
    private HttpServletRequest servlet;

    RestAudit(AuditLog log) {
        this.log = log;
    }

    @Override
    public void filter(ContainerRequestContext request, ContainerResponseContext response) {
        if (!(request.getProperty(CALLER) instanceof RestCallers.Caller caller)) {
            return;
        }
        // Connect itself refuses a configuration with 400, and a forged request of a worker with
        // 403.
        boolean allowed =
                request.getProperty(REFUSED) == null
                        && !List.of(400, 403).contains(response.getStatus());
        List<String> path = RestGate.segments(request);
        String connectorInPath =
                path.size() > 1 && path.get(0).equals("connectors") ? path.get(1) : "";
        String action = RestGate.action(request);
        boolean isRead = RestGate.isRead(request);
        boolean isValidation = RestGate.isValidation(request);
        // Workers hand task configurations to their leader, have it fence old tasks, and validate
        // for dry runs. An operator's validation is logged: it can send a connector's secret to any
        // host.
        boolean isRoutine =
                caller.role() == RestCallers.Role.WORKER
                        && (isValidation || action.matches("/(tasks|fence)"));
        if (allowed && (isRead || isRoutine)) {
            return;
        }
        String requestName = isRead ? "DescribeConnector"
                : isValidation ? "ValidateConnectorConfig"
                : action.matches("/tasks/.*/restart") ? "RestartTask"
                : CHANGES.getOrDefault(request.getMethod() + " " + action, "AlterConnector");
        String operation = isRead || isValidation ? "DESCRIBE"
                : requestName.equals("CreateConnector") ? "CREATE"
                : requestName.equals("DeleteConnector") ? "DELETE" : "ALTER";
        String connector =
                request.getProperty(CONNECTOR) instanceof String fromRequest
                        ? fromRequest
                        : connectorInPath;
        String agent = request.getHeaderString("User-Agent");
        log.record(
                List.of(
                        new AccessEvent(
                                caller.principal(),
                                "REST",
                                servlet.getRemoteAddr().replaceAll("[\\[\\]]", ""),
                                UsageTracker.truncate(agent == null ? "" : agent),
                                "",
                                requestName,
                                operation,
                                "CONNECTOR",
                                UsageTracker.truncate(connector),
                                allowed)));
    }
}

package strongbox.messages;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assumptions.assumeTrue;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.file.Files;
import java.nio.file.Path;

/**
 * A real OpenBao on the loopback interface, with the transit engine. The clone's {@code .venv} has
 * it, or that of {@code -Dpython=INTERPRETER}.
 */
final class TestOpenBao {
    private static final Path PROJECT = Path.of("..", "..", "..").toAbsolutePath().normalize();

    final String address;
    final String ca;
    private final Process process;
    private final HttpClient client;

    TestOpenBao(Path folder) throws Exception {
        String python =
                System.getProperty("python", PROJECT.resolve(".venv/bin/python").toString());
        assumeTrue(Files.exists(Path.of(python)), "no Python");
        ProcessBuilder builder =
                new ProcessBuilder(python, "src/test/resources/vault.py", folder.toString());
        builder.environment().put("PYTHONPATH", PROJECT + "/libraries/python/tests");
        process = builder.redirectError(ProcessBuilder.Redirect.INHERIT).start();
        String output =
                new BufferedReader(new InputStreamReader(process.getInputStream(), UTF_8))
                        .readLine();
        assertNotNull(output, "OpenBao has not started");
        address = output.split(" ")[0];
        ca = output.split(" ")[1];
        client = HttpClient.newBuilder().sslContext(TrustedCertificates.in(ca)).build();
    }

    /** Sends an administrator's request. In the JSON, ' stands for ". */
    JsonNode does(String method, String path, String body) throws Exception {
        return call("root-token", method, path, body);
    }

    /** Returns a new token that may use the transit key {@code orders}. */
    String token(String options) throws Exception {
        return does("POST", "auth/token/create", "{'policies':['orders']," + options + "}")
                .at("/auth/client_token")
                .asText();
    }

    JsonNode call(String token, String method, String path, String body) throws Exception {
        HttpResponse<String> answer =
                client.send(
                        HttpRequest.newBuilder(URI.create(address + "/v1/" + path))
                                .header("X-Vault-Token", token)
                                .method(
                                        method,
                                        HttpRequest.BodyPublishers.ofString(
                                                body.replace('\'', '"')))
                                .build(),
                        HttpResponse.BodyHandlers.ofString());
        assertEquals(2, answer.statusCode() / 100, path + ": " + answer.body());
        return new ObjectMapper().readTree(answer.body());
    }

    void end() throws Exception {
        process.getOutputStream().close();
        process.waitFor();
    }
}

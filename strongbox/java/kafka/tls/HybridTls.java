package strongbox;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.SSLParameters;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.config.types.Password;
import org.slf4j.LoggerFactory;

/**
 * {@link RenewedTls} for a listener that accepts only TLS 1.3 with a hybrid ML-KEM key exchange.
 *
 * <p>Outgoing connections keep Java's default groups, so a server that is restarted with this class
 * still reaches servers that do not use it yet. Named groups are set by reflection, as Java 17 has
 * no method for them.
 */
public class HybridTls extends RenewedTls {
    /** Also checks the server's own certificate, as {@link RenewedTls.OfPeers} does. */
    public static final class OfPeers extends HybridTls {
        @Override
        void validateStores(KeyStore keystore, KeyStore truststore, Password password)
                throws GeneralSecurityException {
            super.validateStores(keystore, truststore, password);
            checkOwnCertificate(keystore, truststore);
        }
    }

    private static final List<String> GROUPS =
            List.of("X25519MLKEM768", "SecP256r1MLKEM768", "SecP384r1MLKEM1024");

    @Override
    public void configure(Map<String, ?> configs) {
        super.configure(configs);
        // A Java without these groups accepts their names, and then fails every handshake.
        if (!offersHybrid(createClientSslEngine("localhost", 0, null))) {
            close();
            throw new KafkaException(
                    "Java "
                            + Runtime.version()
                            + " has no hybrid key exchange ("
                            + GROUPS.get(0)
                            + "), which a listener requires: set common_java to a Java "
                            + "that has it, or the listener's key"
                            + " exchange to 'any'");
        }
        createMarkerFile("hybrid-required-" + keystoreName());
    }

    @Override
    public SSLEngine createServerSslEngine(String host, int port) {
        SSLEngine engine = super.createServerSslEngine(host, port);
        SSLParameters parameters = engine.getSSLParameters();
        parameters.setProtocols(new String[] {"TLSv1.3"});
        try {
            SSLParameters.class.getMethod("setNamedGroups", String[].class)
                    .invoke(parameters, (Object) GROUPS.toArray(String[]::new));
        } catch (ReflectiveOperationException missing) {
            throw new KafkaException("this Java cannot restrict the key exchange", missing);
        }
        engine.setSSLParameters(parameters);
        return engine;
    }

    /** Whether a client engine's ClientHello has a hybrid group. */
    static boolean offersHybrid(SSLEngine client) {
        try {
            String[] groups = (String[]) SSLParameters.class.getMethod("getNamedGroups")
                    .invoke(client.getSSLParameters());
            return groups != null && !Collections.disjoint(GROUPS, List.of(groups));
        } catch (ReflectiveOperationException missing) {
            return false;
        }
    }

    /**
     * Creates an empty file that tells deploys which key exchange this process offers or requires;
     * see hybrid_support_probe.py.
     */
    static void createMarkerFile(String name) {
        String folder = System.getenv("RUNTIME_DIRECTORY"); // set by systemd
        try {
            if (folder != null) {
                Files.write(Path.of(folder, name), new byte[0]);
            }
        } catch (IOException failed) {
            LoggerFactory.getLogger(HybridTls.class)
                    .warn("Cannot create {} in {}: {}", name, folder, failed.toString());
        }
    }
}

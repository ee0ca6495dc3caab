package strongbox.messages;

import static strongbox.messages.PropertyNames.VAULT_CA_FILE;

import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.Certificate;
import java.security.cert.CertificateFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;
import org.apache.kafka.common.config.ConfigException;
import strongbox.messages.custody.SavedText;

/**
 * Builds a TLS context that verifies Vault's certificate with a CA file instead of Java's
 * truststore.
 */
final class TrustedCertificates {
    private TrustedCertificates() {}

    static SSLContext in(String file) {
        try {
            byte[] data = SavedText.withoutMark(Files.readAllBytes(Path.of(file)));
            KeyStore store = KeyStore.getInstance(KeyStore.getDefaultType());
            store.load(null, null);
            for (Certificate certificate :
                    CertificateFactory.getInstance("X.509")
                            .generateCertificates(new ByteArrayInputStream(data))) {
                store.setCertificateEntry("ca " + store.size(), certificate);
            }
            if (store.size() > 0) {
                TrustManagerFactory trust =
                        TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
                trust.init(store);
                SSLContext context = SSLContext.getInstance("TLS");
                context.init(null, trust.getTrustManagers(), null);
                return context;
            }
        } catch (IOException e) {
            throw configError(file, "cannot be read");
        } catch (GeneralSecurityException e) {
            // Reported below.
        }
        throw configError(file, "contains no PEM certificates in UTF-8");
    }

    private static ConfigException configError(String file, String problem) {
        return new ConfigException(VAULT_CA_FILE + " = " + file + ": it " + problem);
    }
}

package strongbox;

import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.attribute.FileTime;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.Certificate;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.security.cert.X509Certificate;
import java.util.Arrays;
import java.util.Base64;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509TrustManager;
import org.apache.kafka.common.Configurable;
import org.apache.kafka.common.security.auth.AuthenticationContext;
import org.apache.kafka.common.security.auth.KafkaPrincipal;
import org.apache.kafka.common.security.auth.SslAuthenticationContext;
import org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder;

/**
 * Principal builder that maps the certificate subjects on a listener's list to principals, and
 * rejects all others.
 *
 * <p>Kafka calls it for every request, so a client that is removed from the list is cut off even on
 * an open connection.
 *
 * <p>A line of the list has, separated by spaces, either the listener, the principal's name and the
 * subject, or the listener and the certificate of a CA that signs for these subjects. The
 * truststore may have other CAs for a while, which sign the same subjects for other clients.
 */
public final class ListedNames extends DefaultKafkaPrincipalBuilder implements Configurable {
    private final Map<String, String> principalsBySubject = new HashMap<>();
    // The principals of the certificates whose chains were verified since the list last changed.
    private final Map<Certificate, String> verified = new HashMap<>();
    private Path listFile;
    private FileTime loadedModified;
    private KeyStore issuers;

    public ListedNames() {
        super(null, null);
    }

    @Override
    public void configure(Map<String, ?> configs) {
        listFile = Path.of((String) configs.get("strongbox.applications"));
        watchList(listFile);
    }

    /** Has an unusable list reported, as otherwise only the clients that it locks out see that. */
    static void watchList(Path listFile) {
        BackgroundTask.named("lists").watch(listFile, () -> validateList(listFile));
    }

    private static void validateList(Path listFile) throws GeneralSecurityException, IOException {
        for (String line : Files.readAllLines(listFile)) {
            String[] fields = line.split(" ", 3);
            if (fields.length == 1 && !line.isEmpty()) {
                throw new IOException("it has an invalid line");
            }
            if (fields.length == 2 && !fields[0].contains(":")) {
                decodeCertificate(fields[1]);
            }
        }
    }

    private static Certificate decodeCertificate(String base64) throws CertificateException {
        var encoded = new ByteArrayInputStream(Base64.getDecoder().decode(base64));
        return CertificateFactory.getInstance("X.509").generateCertificate(encoded);
    }

    @Override
    public synchronized KafkaPrincipal build(AuthenticationContext context) {
        try {
            FileTime modified = Files.getLastModifiedTime(listFile);
            if (!modified.equals(loadedModified)) {
                loadedModified = null;
                reloadList(context.listenerName());
                loadedModified = modified;
            }
            var chain = ((SslAuthenticationContext) context).session().getPeerCertificates();
            String name = verified.get(chain[0]);
            if (name == null) {
                name =
                        authenticate(
                                context.listenerName(),
                                Arrays.copyOf(chain, chain.length, X509Certificate[].class));
                verified.put(chain[0], name);
            }
            return new KafkaPrincipal(KafkaPrincipal.USER_TYPE, name);
        } catch (GeneralSecurityException | IOException error) {
            throw Audit.refuseLogin(context, "", "refused: " + error);
        }
    }

    /**
     * Returns the principal's name if the subject is listed and a listed CA has signed the chain.
     */
    private String authenticate(String listener, X509Certificate... chain)
            throws GeneralSecurityException {
        String subject = ClientCertificate.formatSubject(chain[0]);
        String name = principalsBySubject.get(subject);
        if (name == null) {
            throw new CertificateException("not among the applications of " + listener + ": "
                + subject.replaceAll("\\p{Cntrl}", "?"));
        }
        var trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        trust.init(issuers);
        ((X509TrustManager) trust.getTrustManagers()[0]).checkClientTrusted(chain, "UNKNOWN");
        return name;
    }

    /** Returns the fields of those lines of the list whose first field is the listener's name. */
    static List<String[]> readEntries(Path listFile, String listener) throws IOException {
        return Files.readAllLines(listFile).stream()
                .map(line -> line.split(" ", 3))
                .filter(fields -> fields[0].equals(listener))
                .toList();
    }

    private void reloadList(String listener) throws GeneralSecurityException, IOException {
        principalsBySubject.clear();
        verified.clear();
        issuers = KeyStore.getInstance(KeyStore.getDefaultType());
        issuers.load(null, null);
        for (String[] fields : readEntries(listFile, listener)) {
            if (fields.length == 3) {
                principalsBySubject.put(fields[2], fields[1]);
            } else {
                issuers.setCertificateEntry(
                        String.valueOf(issuers.size()), decodeCertificate(fields[1]));
            }
        }
    }
}

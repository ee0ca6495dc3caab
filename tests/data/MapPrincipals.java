import java.io.BufferedReader;
import java.io.ByteArrayInputStream;
import java.io.InputStreamReader;
import java.lang.reflect.Proxy;
import java.net.InetAddress;
import java.security.cert.Certificate;
import java.security.cert.CertificateFactory;
import java.util.Base64;
import java.util.Map;
import javax.net.ssl.SSLSession;
import org.apache.kafka.common.security.auth.SslAuthenticationContext;
import strongbox.ListedNames;

/**
 * LIST: for each certificate that comes on stdin, DER in base64, prints the principal that the
 * list maps it to on the listener COMPANY, or "refused: " and why.
 */
public class MapPrincipals {
    public static void main(String[] args) throws Exception {
        var certificates = CertificateFactory.getInstance("X.509");
        var lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = lines.readLine()) != null;) {
            var presented = certificates.generateCertificate(
                new ByteArrayInputStream(Base64.getDecoder().decode(line)));
            var session = (SSLSession) Proxy.newProxyInstance(MapPrincipals.class.getClassLoader(),
                new Class<?>[] {SSLSession.class}, (self, method, words) -> new Certificate[] {presented});
            var builder = new ListedNames();
            builder.configure(Map.of("strongbox.applications", args[0]));
            try {
                System.out.println(builder.build(new SslAuthenticationContext(
                    session, InetAddress.getLoopbackAddress(), "COMPANY")).getName());
            } catch (SecurityException error) {
                System.out.println(error.getMessage());
            }
        }
    }
}

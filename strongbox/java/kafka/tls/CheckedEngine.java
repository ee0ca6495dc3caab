package strongbox;

import java.nio.ByteBuffer;
import java.security.cert.X509Certificate;
import java.util.List;
import java.util.regex.Pattern;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.SSLEngineResult;
import javax.net.ssl.SSLEngineResult.HandshakeStatus;
import javax.net.ssl.SSLException;
import javax.net.ssl.SSLHandshakeException;
import javax.net.ssl.SSLParameters;
import javax.net.ssl.SSLPeerUnverifiedException;
import javax.net.ssl.SSLSession;

/**
 * The TLS engine of a connection. It refuses a client certificate that is expired or revoked when
 * the handshake ends, and passes no more data once the certificate is revoked. An outgoing
 * connection does the same for a revoked server certificate.
 *
 * <p>A trust manager could not do this: it sees neither resumed sessions nor open connections.
 * Kafka uses an engine from one thread.
 *
 * <p>What it sends goes through a {@link RecordJoiner}. An outgoing request may first have to wait
 * for the {@link GroupCommit}.
 */
final class CheckedEngine extends SSLEngine {
    /** Is told of each refusal, in the connection's network thread. */
    interface RefusalListener {
        void onRefusal(String principal, String address, String reason);
    }

    static volatile RefusalListener refusalListener = (principal, address, reason) -> {};

    // See build_ca_subject in certificate_profiles.py.
    private static final Pattern CLUSTER_CA =
            Pattern.compile("CN=(\\S+) (?:cluster|clients) CA g\\d+,O=\\1");

    private final SSLEngine delegate;
    private final RecordJoiner joiner;
    private final String listener;
    private final boolean isExternal;
    private final boolean isOutgoing;
    private final List<X509Certificate> trusted;
    // The version of the list that the peer has passed; null until it has passed one.
    private RevokedCertificates passed;
    private ClientCertificate client;
    private String refusal;
    private boolean isEstablished;
    private boolean hasResponded;
    private boolean isClosing;
    // From a request's first bytes to its response's. Brokers send one request at a time.
    private boolean isRequestUnderWay;
    private CertificatesInUse.Use use;

    CheckedEngine(
            SSLEngine delegate,
            String listener,
            boolean isExternal,
            List<X509Certificate> trusted,
            boolean joinsRecords) {
        super(delegate.getPeerHost(), delegate.getPeerPort());
        this.delegate = delegate;
        this.joiner = new RecordJoiner(delegate, joinsRecords);
        this.listener = listener;
        this.isExternal = isExternal;
        this.isOutgoing = delegate.getUseClientMode();
        this.trusted = trusted;
    }

    static CheckedEngine ofOutgoing(SSLEngine delegate) {
        return new CheckedEngine(delegate, "", false, List.of(), false);
    }

    @Override
    public SSLEngineResult unwrap(ByteBuffer source, ByteBuffer[] targets, int offset, int length)
            throws SSLException {
        checkPeer();
        SSLEngineResult result = delegate.unwrap(source, targets, offset, length);
        checkAtEndOfHandshake(result, result.bytesProduced());
        if (result.bytesProduced() > 0) {
            isRequestUnderWay = false;
        }
        return result;
    }

    @Override
    public SSLEngineResult wrap(ByteBuffer[] sources, int offset, int length, ByteBuffer target)
            throws SSLException {
        try {
            return wrapIfAdmitted(sources, offset, length, target);
        } catch (SSLException | RuntimeException failed) {
            // Kafka has cleared the target, and would send all that remains of it when it closes.
            target.limit(target.position());
            throw failed;
        }
    }

    private SSLEngineResult wrapIfAdmitted(
            ByteBuffer[] sources, int offset, int length, ByteBuffer target) throws SSLException {
        if (!isClosing) { // a closing engine sends no application data
            checkPeer();
            if (isOutgoing && isEstablished && !isRequestUnderWay) {
                GroupCommit.awaitBeforeRequest();
            }
        }
        SSLEngineResult result = joiner.wrap(sources, offset, length, target);
        isRequestUnderWay |= result.bytesConsumed() > 0;
        checkAtEndOfHandshake(result, result.bytesConsumed());
        // Not at the handshake: a subject that the listener does not list gets no response, and so
        // takes no memory.
        if (!hasResponded && result.bytesConsumed() > 0) {
            hasResponded = true;
            if (client != null && client.isOfClient()) {
                use = CertificatesInUse.open(client, getPeerHost());
            }
        }
        return result;
    }

    @Override
    public void closeOutbound() {
        isClosing = true;
        joiner.close();
        if (use != null) {
            CertificatesInUse.close(use);
            use = null;
        }
        delegate.closeOutbound();
    }

    /** The session does not show this moment: in TLS 1.3, it exists before the client is known. */
    private void checkAtEndOfHandshake(SSLEngineResult result, int applicationBytes)
            throws SSLException {
        if (!isEstablished
                && (result.getHandshakeStatus() == HandshakeStatus.FINISHED
                        || applicationBytes > 0)) {
            client = readClient();
            isEstablished = true;
            checkPeer();
        }
    }

    /** Throws if the peer is refused. While the list is unchanged, this is one comparison. */
    private void checkPeer() throws SSLException {
        RevokedCertificates revoked = RevokedCertificates.current();
        if (revoked == passed || !isEstablished) {
            return;
        }
        if (refusal == null) {
            if (passed != null && passed.isRestoreUnfinished() && !revoked.isRestoreUnfinished()) {
                requireNewLogin();
            }
            if (client != null) {
                refusal =
                        passed == null && !getUseClientMode()
                                ? client.findLoginRefusal(revoked)
                                : revoked.findRefusal(client);
            }
            if (refusal == null) {
                passed = revoked;
                return;
            }
            if (getUseClientMode()) { // Kafka logs it; the audit log is for logins
                refusal = client.subject() + ": " + refusal;
            } else {
                refusalListener.onRefusal(client.owner(), getPeerHost(), refusal);
            }
        }
        throw new SSLHandshakeException(refusal);
    }

    /** Ends a client's connection, which may have logged in with a password of a snapshot. */
    private void requireNewLogin() throws SSLException {
        if (!getUseClientMode() && (client == null || client.isOfClient())) {
            throw new SSLException("the restore has finished, so the client must log in again");
        }
    }

    private ClientCertificate readClient() throws SSLException {
        try {
            var peer =
                    ClientCertificate.ofChain(
                            listener, isExternal, getSession().getPeerCertificates(), trusted);
            // An external CA chooses a server's subject. An entry for it would pass as a client's,
            // which any broker can have copied to all hosts.
            boolean isExempt =
                    getUseClientMode() && !CLUSTER_CA.matcher(peer.issuer().getName()).matches();
            return isExempt ? null : peer;
        } catch (SSLPeerUnverifiedException noCertificate) {
            if (getNeedClientAuth()) {
                throw noCertificate;
            }
            return null;
        }
    }

    @Override
    public Runnable getDelegatedTask() {
        return delegate.getDelegatedTask();
    }

    @Override
    public void closeInbound() throws SSLException {
        delegate.closeInbound();
    }

    @Override
    public boolean isInboundDone() {
        return delegate.isInboundDone();
    }

    @Override
    public boolean isOutboundDone() {
        return delegate.isOutboundDone();
    }

    @Override
    public String[] getSupportedCipherSuites() {
        return delegate.getSupportedCipherSuites();
    }

    @Override
    public String[] getEnabledCipherSuites() {
        return delegate.getEnabledCipherSuites();
    }

    @Override
    public void setEnabledCipherSuites(String[] suites) {
        delegate.setEnabledCipherSuites(suites);
    }

    @Override
    public String[] getSupportedProtocols() {
        return delegate.getSupportedProtocols();
    }

    @Override
    public String[] getEnabledProtocols() {
        return delegate.getEnabledProtocols();
    }

    @Override
    public void setEnabledProtocols(String[] protocols) {
        delegate.setEnabledProtocols(protocols);
    }

    @Override
    public SSLSession getSession() {
        return joiner.getSession();
    }

    @Override
    public SSLSession getHandshakeSession() {
        return delegate.getHandshakeSession();
    }

    @Override
    public void beginHandshake() throws SSLException {
        delegate.beginHandshake();
    }

    @Override
    public HandshakeStatus getHandshakeStatus() {
        return delegate.getHandshakeStatus();
    }

    @Override
    public void setUseClientMode(boolean mode) {
        delegate.setUseClientMode(mode);
    }

    @Override
    public boolean getUseClientMode() {
        return delegate.getUseClientMode();
    }

    @Override
    public void setNeedClientAuth(boolean need) {
        delegate.setNeedClientAuth(need);
    }

    @Override
    public boolean getNeedClientAuth() {
        return delegate.getNeedClientAuth();
    }

    @Override
    public void setWantClientAuth(boolean want) {
        delegate.setWantClientAuth(want);
    }

    @Override
    public boolean getWantClientAuth() {
        return delegate.getWantClientAuth();
    }

    @Override
    public void setEnableSessionCreation(boolean enable) {
        delegate.setEnableSessionCreation(enable);
    }

    @Override
    public boolean getEnableSessionCreation() {
        return delegate.getEnableSessionCreation();
    }

    @Override
    public SSLParameters getSSLParameters() {
        return delegate.getSSLParameters();
    }

    @Override
    public void setSSLParameters(SSLParameters parameters) {
        delegate.setSSLParameters(parameters);
    }

    @Override
    public String getApplicationProtocol() {
        return delegate.getApplicationProtocol();
    }
}

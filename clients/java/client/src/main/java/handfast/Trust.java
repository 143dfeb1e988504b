package handfast;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.io.ByteArrayInputStream;
import java.io.EOFException;
import java.io.IOException;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.MessageDigest;
import java.security.cert.Certificate;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.security.cert.X509Certificate;
import java.util.HexFormat;
import java.util.Locale;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.net.ssl.HttpsURLConnection;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.SSLException;
import javax.net.ssl.SSLParameters;
import javax.net.ssl.TrustManager;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509TrustManager;

/** Verifies a server by the fingerprint in its URL, or else by the trust store of the JVM. */
final class Trust {
    private static final Pattern CERTIFICATE =
        Pattern.compile("-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----");
    private static final int RESPONSE_BYTES_MAX = 64 << 10;

    private final String fingerprint;
    private final TrustStore store = new TrustStore();
    private volatile SSLContext context;

    /** The fingerprint may be empty. */
    Trust(String fingerprint) {
        if (!fingerprint.isEmpty() && !fingerprint.matches("sha256:\\p{XDigit}{64}")) {
            throw new IllegalArgumentException(
                fingerprint + " is not a fingerprint; expected sha256: and 64 hexadecimal digits");
        }
        this.fingerprint = fingerprint.toLowerCase(Locale.ROOT);
    }

    /** Throws a {@link GeneralSecurityException} if the server is not the expected one. */
    Link connect(Address address, long withinMs) throws IOException, GeneralSecurityException {
        if (fingerprint.isEmpty()) {
            context = store.context();
        } else if (context == null) {
            context = pinned(fetchAuthority(address, withinMs));
        }
        try {
            // A pinned authority signs only for its own servers, so their names do not matter.
            return Link.open(address, () -> engine(context, address, fingerprint.isEmpty()), withinMs);
        } catch (SSLException error) {
            if (error.getCause() instanceof CertificateException cause) {
                throw new CertificateException("its certificate is not accepted (" + cause.getMessage()
                    + "); use the URL with the fingerprint that `handfast user add` printed", cause);
            }
            throw error;
        }
    }

    /** Makes an HTTP request verify the server as {@link #connect} has done. */
    void configure(HttpsURLConnection http) {
        http.setSSLSocketFactory(context.getSocketFactory());
        if (!fingerprint.isEmpty()) {
            http.setHostnameVerifier((name, session) -> true);
        }
    }

    private static SSLEngine engine(SSLContext context, Address address, boolean checksName) {
        SSLEngine engine = context.createSSLEngine(address.host(), address.port());
        engine.setUseClientMode(true);
        if (checksName) {
            SSLParameters parameters = engine.getSSLParameters();
            parameters.setEndpointIdentificationAlgorithm("HTTPS");
            engine.setSSLParameters(parameters);
        }
        return engine;
    }

    private SSLContext pinned(Certificate authority) throws IOException, GeneralSecurityException {
        byte[] digest = MessageDigest.getInstance("SHA-256").digest(authority.getPublicKey().getEncoded());
        String found = "sha256:" + HexFormat.of().formatHex(digest);
        if (!found.equals(fingerprint)) {
            throw new CertificateException("it shows " + found + ", and " + fingerprint
                + " was expected: this is another server, or the connection is intercepted");
        }
        KeyStore store = KeyStore.getInstance(KeyStore.getDefaultType());
        store.load(null, null);
        store.setCertificateEntry("authority", authority);
        TrustManagerFactory factory = TrustManagerFactory.getInstance("PKIX");
        factory.init(store);
        return context(factory.getTrustManagers());
    }

    private static SSLContext context(TrustManager... managers) throws GeneralSecurityException {
        SSLContext context = SSLContext.getInstance("TLS");
        context.init(null, managers, null);
        return context;
    }

    /** Fetches the certificate of the server's authority over an unverified connection, which carries no secret. */
    private static Certificate fetchAuthority(Address address, long withinMs)
            throws IOException, GeneralSecurityException {
        SSLContext unverified = context(new Unverified());
        Link link = Link.open(address, () -> engine(unverified, address, false), withinMs);
        try {
            link.write(ISO_8859_1.encode("GET /ca.pem HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"));
            long until = Clock.now() + withinMs;
            while (link.received().position() < RESPONSE_BYTES_MAX) {
                Matcher found = CERTIFICATE.matcher(link.readText(until));
                if (found.find()) {
                    return CertificateFactory.getInstance("X.509")
                        .generateCertificate(new ByteArrayInputStream(found.group().getBytes(ISO_8859_1)));
                }
            }
        } catch (EOFException end) {
            // A server that closes the connection without a response is restarting or overloaded.
            if (link.text().isEmpty() || Session.isOverloaded(link.text())) {
                throw end;
            }
        } finally {
            link.close();
        }
        throw new CertificateException("it has no authority of its own, which the fingerprint in the URL could name");
    }

    /** Accepts any server, for the download of a certificate that is then compared with the fingerprint. */
    private static final class Unverified implements X509TrustManager {
        @Override
        public void checkClientTrusted(X509Certificate[] chain, String type) throws CertificateException {
            throw new CertificateException("this side is the client");
        }

        @Override
        public void checkServerTrusted(X509Certificate[] chain, String type) { }

        @Override
        public X509Certificate[] getAcceptedIssuers() {
            return new X509Certificate[0];
        }
    }
}

package handfast;

import java.io.File;
import java.io.IOException;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.X509Certificate;
import java.util.List;
import java.util.Set;
import javax.net.ssl.KeyManager;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509TrustManager;

/** Follows the trust store of the JVM, which its default context reads only once (S40). */
final class TrustStore {
    private Set<X509Certificate> authorities = Set.of();
    private SSLContext context;

    /** A missing or unusable store leaves the earlier context in use. */
    synchronized SSLContext context() throws GeneralSecurityException {
        SSLContext ofJvm = SSLContext.getDefault();
        if (!"Default".equals(ofJvm.getProtocol())) {
            // The application has installed its own, and decides whom that trusts.
            return ofJvm;
        }
        try {
            reload();
        } catch (IOException | GeneralSecurityException | IllegalArgumentException error) {
            Server.LOG.log(System.Logger.Level.DEBUG, "the trust store cannot be read again", error);
        }
        return context == null ? ofJvm : context;
    }

    private void reload() throws IOException, GeneralSecurityException {
        String file = System.getProperty("javax.net.ssl.trustStore");
        if (file != null && !new File(file).canRead()) {
            // The JVM would take its bundled CAs instead.
            throw new IOException(file + " cannot be read");
        }
        // The JVM parses the file again only if its modification time has changed.
        TrustManagerFactory factory = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        factory.init((KeyStore) null);
        X509TrustManager manager = (X509TrustManager) factory.getTrustManagers()[0];
        Set<X509Certificate> current = Set.copyOf(List.of(manager.getAcceptedIssuers()));
        if (!current.isEmpty() && !current.equals(authorities)) {
            SSLContext next = SSLContext.getInstance("TLS");
            next.init(keyManagers(), factory.getTrustManagers(), null);
            context = next;
            authorities = current;
        }
    }

    /** Loads the client certificate that the default context has, if any. */
    private static KeyManager[] keyManagers() throws IOException, GeneralSecurityException {
        String file = System.getProperty("javax.net.ssl.keyStore", "");
        if (file.isEmpty()) {
            return new KeyManager[0];
        }
        char[] password = System.getProperty("javax.net.ssl.keyStorePassword", "").toCharArray();
        KeyManagerFactory factory = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
        factory.init(KeyStore.getInstance(new File(file), password), password);
        return factory.getKeyManagers();
    }
}

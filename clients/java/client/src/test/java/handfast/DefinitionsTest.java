package handfast;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.io.InputStream;
import java.net.URI;
import java.nio.file.Path;
import java.security.MessageDigest;
import java.security.cert.CertificateFactory;
import java.util.HexFormat;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

/** The one request that goes over HTTP, and must keep the client's fingerprint and key. */
@Timeout(180)
class DefinitionsTest {
    private static String pinnedUrl(TestServer server) throws Exception {
        try (InputStream pem = URI.create(server.url() + "/ca.pem").toURL().openStream()) {
            byte[] key = CertificateFactory.getInstance("X.509").generateCertificate(pem).getPublicKey().getEncoded();
            return server.url().replace("http:", "https:") + "#sha256:"
                + HexFormat.of().formatHex(MessageDigest.getInstance("SHA-256").digest(key));
        }
    }

    @Test
    void aFileIsAppliedOverTlsAsTheClientsUser(@TempDir Path directory) throws Exception {
        // On loopback, only an authority for clients turns TLS on.
        Child.run(List.of("openssl", "req", "-x509", "-subj", "/CN=clients", "-newkey", "ed25519", "-nodes",
            "-keyout", directory + "/clients.key", "-out", directory + "/clients.pem"));
        try (TestServer server = new TestServer(directory, "--client-ca", directory + "/clients.pem")) {
            String user = server.run("user", "add", "shop", "--output", "json");
            String key = user.replaceFirst("(?s).*\"key\": ?\"([^\"]+)\".*", "$1");
            try (Handfast hf = Handfast.connect(pinnedUrl(server), key)) {
                hf.applyDefinitions("[queues.orders]\nmax-attempts = 3".getBytes(UTF_8));
                assertEquals(3, hf.queue("orders").maxAttempts().getAsInt());
                RefusedException refused =
                    assertThrows(RefusedException.class, () -> hf.applyDefinitions("[users.ann]".getBytes(UTF_8)));
                assertEquals(RefusedException.ACCESS_DENIED, refused.code());
            }
        }
    }
}

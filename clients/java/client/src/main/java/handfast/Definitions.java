package handfast;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.io.InputStream;
import java.net.HttpURLConnection;
import java.net.Proxy;
import java.net.URI;
import javax.net.ssl.HttpsURLConnection;

/** Applies a file of definitions. The server takes one only over HTTP. */
final class Definitions {
    private static final int TIMEOUT_MS = 120_000;
    private static final int PROBLEM_BYTES_MAX = 8 << 10;

    private Definitions() { }

    /** A session must have reached the address before, so that its authority is known. */
    static void apply(Server server, Address address, byte[] file) {
        try {
            HttpURLConnection http = open(server, address);
            try {
                http.getOutputStream().write(file);
                if (http.getResponseCode() != HttpURLConnection.HTTP_OK) {
                    throw refusal(server, http);
                }
            } finally {
                http.disconnect();
            }
        } catch (IOException error) {
            throw new RequestException(
                server + " has not confirmed the definitions: " + Session.reason(error), true, true, error);
        }
    }

    private static HttpURLConnection open(Server server, Address address) throws IOException {
        URI uri = URI.create((address.tls() ? "https://" : "http://") + address + "/v1/definitions");
        HttpURLConnection http = (HttpURLConnection) uri.toURL().openConnection(Proxy.NO_PROXY);
        if (http instanceof HttpsURLConnection secure) {
            server.trust().configure(secure);
        }
        String key = server.currentKey();
        // The key is never sent where others can read it.
        if (!key.isEmpty() && (address.tls() || address.isLocal())) {
            http.setRequestProperty("Authorization", "Bearer " + key);
        }
        http.setRequestProperty("Content-Type", "application/toml");
        http.setRequestProperty("Accept", "application/json");
        http.setInstanceFollowRedirects(false);
        http.setConnectTimeout(TIMEOUT_MS);
        http.setReadTimeout(TIMEOUT_MS);
        http.setDoOutput(true);
        return http;
    }

    private static RefusedException refusal(Server server, HttpURLConnection http) throws IOException {
        int code = switch (http.getResponseCode()) {
            case HttpURLConnection.HTTP_UNAUTHORIZED, HttpURLConnection.HTTP_FORBIDDEN ->
                RefusedException.ACCESS_DENIED;
            case HttpURLConnection.HTTP_UNAVAILABLE -> RefusedException.UNKNOWN;
            default -> RefusedException.INVALID;
        };
        InputStream body = http.getErrorStream();
        String problem = body == null ? http.getHeaderField(0) : new String(body.readNBytes(PROBLEM_BYTES_MAX), UTF_8);
        return new RefusedException(code, server + " has refused the definitions: " + problem);
    }
}

package handfast;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.attribute.PosixFilePermissions;
import java.util.Collections;
import java.util.List;
import java.util.Locale;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.IntStream;

/**
 * Looks up the API key for a queue manager that is registered with a coordinator.
 *
 * <p>The coordinator names the address, so the client's own key never goes there, and a key from the environment goes
 * only to this host (S13). Other keys come from a secret file or from PostgreSQL's password file, which both name their
 * server.
 */
final class ServiceKeys {
    private static final String FIELD = "((?:\\\\.|[^:\\\\])*)";
    private static final Pattern LINE = Pattern.compile(String.join(":", Collections.nCopies(5, FIELD)));
    /** A queue manager is registered without a user, so one before the key is ignored. */
    private static final Pattern SECRET = Pattern.compile("(https?://)[^:@]*:([^@]+)@([^@#]+)(?:#[^@]*)?");

    private ServiceKeys() { }

    /** The key of a list goes to each of its addresses, so it must be allowed for all. No key is an empty string. */
    static String find(String name, String url) {
        List<Address> addresses = Address.parse(url.split("#")[0]);
        String filed = fromSecretFile(
            Handfast.variable("HANDFAST_SECRETS", ""), Handfast.variable("CREDENTIALS_DIRECTORY", ""), name, addresses);
        if (!filed.isEmpty()) {
            return filed;
        }
        String variable = "HANDFAST_PASSWORD_" + name.toUpperCase(Locale.ROOT).replace('-', '_');
        String given = Handfast.variable(variable, "");
        if (!given.isEmpty() && addresses.stream().allMatch(Address::isLocal)) {
            return given;
        }
        List<String> lines = passwordFile();
        List<String> keys = addresses.stream().map(address -> keyOf(address, lines)).distinct().toList();
        if (keys.size() == 1 && !keys.get(0).isEmpty()) {
            return keys.get(0);
        }
        if (!given.isEmpty()) {
            throw new JoinException(variable + " is sent only to this host; add HOST:PORT:handfast:handfast:KEY to "
                + "~/.pgpass, with mode 0600, for each of " + addresses);
        }
        return "";
    }

    /** A directory that is not set is an empty string. */
    static String fromSecretFile(String own, String ofSystemd, String name, List<Address> addresses) {
        if (!own.isEmpty() && !Files.isDirectory(Path.of(own))) {
            throw new JoinException("HANDFAST_SECRETS must name a directory, and " + own + " is none");
        }
        String directory = own.isEmpty() ? ofSystemd : own;
        if (directory.isEmpty() || !name.matches("[^/\\\\]+") || !Files.exists(Path.of(directory, name))) {
            return "";
        }
        Path file = Path.of(directory, name);
        try {
            String text = SecretFiles.read(file);
            // systemd's directory may have a bare password under this name.
            if (own.isEmpty() && !text.contains("://")) {
                return "";
            }
            Matcher found = SECRET.matcher(text);
            if (!found.matches()) {
                throw new IllegalArgumentException(
                    file + " must have a URL with the key, such as https://:KEY@" + addresses.get(0));
            }
            List<Address> allowed = Address.parse(found.group(1) + found.group(3));
            if (!allowed.containsAll(addresses)) {
                throw new JoinException(file + " is for " + urls(allowed) + ", but " + name + " is registered at "
                    + urls(addresses) + "; no key was sent");
            }
            return Session.unescape(found.group(2));
        } catch (IllegalArgumentException error) {
            throw new JoinException("the secret file of " + name + " cannot be used: " + error.getMessage());
        }
    }

    private static String urls(List<Address> addresses) {
        return String.join(",", addresses.stream().map(each -> (each.tls() ? "https://" : "http://") + each).toList());
    }

    private static List<String> passwordFile() {
        Path path = Path.of(Handfast.variable("PGPASSFILE", System.getProperty("user.home") + "/.pgpass"));
        try {
            if (!Files.isRegularFile(path)) {
                return List.of();
            }
            if (path.getFileSystem().supportedFileAttributeViews().contains("posix")
                    && !PosixFilePermissions.toString(Files.getPosixFilePermissions(path)).endsWith("------")) {
                throw new IOException("other users can access it; run: chmod 600 " + path);
            }
            return Files.readAllLines(path);
        } catch (IOException error) {
            Server.LOG.log(System.Logger.Level.WARNING, path + " is ignored: " + error.getMessage());
            return List.of();
        }
    }

    private static String keyOf(Address address, List<String> lines) {
        List<String> wanted = List.of(address.host(), Integer.toString(address.port()), "handfast", "handfast");
        for (String line : lines) {
            Matcher found = LINE.matcher(line);
            if (!line.startsWith("#") && found.lookingAt() && IntStream.range(0, wanted.size()).allMatch(
                    at -> "*".equals(found.group(at + 1)) || unescaped(found.group(at + 1)).equals(wanted.get(at)))) {
                return unescaped(found.group(5));
            }
        }
        return "";
    }

    private static String unescaped(String field) {
        return field.replaceAll("\\\\(.)", "$1");
    }
}

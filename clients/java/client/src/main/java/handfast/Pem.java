package handfast;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Base64;
import java.util.function.Function;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Reads the files of keys. */
final class Pem {
    static final String CREATE = "create a pair with: handfast keypair create NAME";

    private Pem() { }

    static <K> K read(Path file, Function<String, K> parse) {
        try {
            return parse.apply(Files.readString(file, ISO_8859_1));
        } catch (IOException error) {
            throw new IllegalArgumentException("the key " + file + " cannot be read: " + error, error);
        } catch (IllegalArgumentException error) {
            throw new IllegalArgumentException(file + ": " + error.getMessage(), error);
        }
    }

    /** Returns the content of the first block with this label, or no bytes if there is none that can be read. */
    static byte[] block(String text, String label) {
        Matcher found = Pattern.compile("-----BEGIN " + label + "-----([A-Za-z0-9+/=\\s]*)-----END ").matcher(text);
        try {
            return Base64.getMimeDecoder().decode(found.find() ? found.group(1) : "");
        } catch (IllegalArgumentException malformed) {
            return new byte[0];
        }
    }
}

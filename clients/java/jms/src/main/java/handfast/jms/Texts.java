package handfast.jms;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.util.Arrays;
import java.util.HexFormat;

/** Functions on text that several classes need. */
final class Texts {
    private Texts() {}

    /** Returns null if the bytes are not UTF-8. */
    static String utf8(byte[] bytes) {
        String text = new String(bytes, UTF_8);
        return text.indexOf('\uFFFD') < 0 || Arrays.equals(text.getBytes(UTF_8), bytes) ? text : null;
    }

    /** Returns the SHA-256 of the parts, as 64 hexadecimal digits. A part may be null. */
    static String hash(String... parts) {
        try {
            byte[] joined = FlatJson.write(Arrays.asList(parts)).getBytes(UTF_8);
            return HexFormat.of().formatHex(MessageDigest.getInstance("SHA-256").digest(joined));
        } catch (NoSuchAlgorithmException impossible) {
            throw new AssertionError("every Java platform has SHA-256", impossible);
        }
    }

    static String truncate(String text, int codePoints) {
        boolean fits = text.codePointCount(0, text.length()) <= codePoints;
        return fits ? text : text.substring(0, text.offsetByCodePoints(0, codePoints));
    }
}

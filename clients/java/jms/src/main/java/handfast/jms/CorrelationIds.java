package handfast.jms;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.HexFormat;
import java.util.regex.Pattern;

/**
 * Maps JMSCorrelationID to the native correlation id. A native message id has the prefix {@code ID:} only on the JMS
 * side, so that requests and replies match between JMS programs and native ones.
 */
final class CorrelationIds {
    static final String ID = "ID:";

    private static final int BYTES_MAX = 64;
    private static final String BINARY = "ID:BINARY:";
    private static final Pattern BINARY_ID = Pattern.compile(BINARY + "(?:[0-9a-f]{2})++");
    private static final Pattern NATIVE_ID = Pattern.compile("[0-9a-f]{32}-[0-9]+");

    private CorrelationIds() {}

    /** Returns the text that stands for an id that was given as bytes. */
    static String fromBytes(byte[] id) {
        if (id == null) {
            return null;
        }
        String text = Texts.utf8(id);
        return text != null ? text : BINARY + HexFormat.of().formatHex(id);
    }

    static byte[] toBytes(String id) {
        if (id == null) {
            return null;
        }
        boolean binary = id.startsWith(BINARY) && BINARY_ID.matcher(id).matches();
        return binary ? HexFormat.of().parseHex(id, BINARY.length(), id.length()) : id.getBytes(UTF_8);
    }

    /** An id that does not fit is replaced by its hash, which a selector for the same id finds. */
    static byte[] toNative(String id) {
        boolean isNative = id.startsWith(ID) && NATIVE_ID.matcher(id).region(ID.length(), id.length()).matches();
        byte[] bytes = toBytes(isNative ? id.substring(ID.length()) : id);
        return bytes.length == 0 || bytes.length > BYTES_MAX ? Texts.hash(id).getBytes(UTF_8) : bytes;
    }

    static String fromNative(byte[] id) {
        if (id.length == 0) {
            return null;
        }
        String text = fromBytes(id);
        return NATIVE_ID.matcher(text).matches() ? ID + text : text;
    }
}

package handfast.jms;

import java.util.ArrayList;
import java.util.HexFormat;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;

/**
 * JSON objects and arrays without nesting, which is all that messages and headers need. Reading throws
 * IllegalArgumentException for anything else.
 */
final class FlatJson {
    /** A value as it was written, so that a number keeps its digits until its type is known. */
    record Scalar(String text, boolean quoted) {
        /** Returns the value for a reader that has no type for it. */
        Object guess() {
            if (quoted) {
                return text;
            }
            return switch (text) {
                case "null" -> null;
                case "true", "false" -> Boolean.valueOf(text);
                default -> text.matches("-?\\d+") ? (Object) Long.valueOf(text) : (Object) Double.valueOf(text);
            };
        }
    }

    private final String text;
    private int at;

    private FlatJson(String text) {
        this.text = text;
    }

    static String write(Map<String, ?> members) {
        StringBuilder out = new StringBuilder("{");
        members.forEach((name, value) -> {
            quote(out.append(out.length() > 1 ? "," : ""), name);
            append(out.append(':'), value);
        });
        return out.append('}').toString();
    }

    static String write(List<?> values) {
        StringBuilder out = new StringBuilder("[");
        values.forEach(value -> append(out.append(out.length() > 1 ? "," : ""), value));
        return out.append(']').toString();
    }

    static Map<String, Scalar> readObject(String text) {
        Map<String, Scalar> members = new LinkedHashMap<>();
        FlatJson json = new FlatJson(text);
        json.elements('{', '}', () -> {
            json.expect('"');
            String name = json.restOfString();
            json.expect(':');
            members.put(name, json.scalar());
        });
        return members;
    }

    static List<Scalar> readArray(String text) {
        List<Scalar> values = new ArrayList<>();
        FlatJson json = new FlatJson(text);
        json.elements('[', ']', () -> values.add(json.scalar()));
        return values;
    }

    private static void append(StringBuilder out, Object value) {
        if (value instanceof byte[]) {
            quote(out, ValueType.BYTES.format(value));
        } else if (value == null || value instanceof Boolean
                || value instanceof Number number && Double.isFinite(number.doubleValue())) {
            out.append(value);
        } else {
            quote(out, value.toString());
        }
    }

    private static void quote(StringBuilder out, String text) {
        out.append('"');
        text.codePoints().forEach(point -> {
            if (point == '"' || point == '\\') {
                out.append('\\').append((char) point);
            } else if (point < ' ' || Character.getType(point) == Character.SURROGATE) {
                out.append("\\u").append(HexFormat.of().toHexDigits((char) point));
            } else {
                out.appendCodePoint(point);
            }
        });
        out.append('"');
    }

    private void elements(char open, char close, Runnable element) {
        expect(open);
        if (!accept(close)) {
            do {
                element.run();
            } while (accept(','));
            expect(close);
        }
        skipSpace();
        if (at < text.length()) {
            throw unexpected();
        }
    }

    private Scalar scalar() {
        if (accept('"')) {
            return new Scalar(restOfString(), true);
        }
        int start = at;
        while (at < text.length() && "0123456789+-.Eeaflnrstu".indexOf(text.charAt(at)) >= 0) {
            at++;
        }
        if (at == start) {
            throw unexpected();
        }
        return new Scalar(text.substring(start, at), false);
    }

    private String restOfString() {
        StringBuilder out = new StringBuilder();
        for (char next = next(); next != '"'; next = next()) {
            out.append(next == '\\' ? escaped() : next);
        }
        return out.toString();
    }

    private char escaped() {
        char letter = next();
        if (letter == 'u') {
            return (char) HexFormat.fromHexDigits(new String(new char[] {next(), next(), next(), next()}));
        }
        int index = "\"\\/bfnrt".indexOf(letter);
        if (index < 0) {
            throw unexpected();
        }
        return "\"\\/\b\f\n\r\t".charAt(index);
    }

    private char next() {
        if (at == text.length()) {
            throw unexpected();
        }
        return text.charAt(at++);
    }

    private boolean accept(char wanted) {
        skipSpace();
        boolean found = at < text.length() && text.charAt(at) == wanted;
        if (found) {
            at++;
        }
        return found;
    }

    private void expect(char wanted) {
        if (!accept(wanted)) {
            throw unexpected();
        }
    }

    private void skipSpace() {
        while (at < text.length() && Character.isWhitespace(text.charAt(at))) {
            at++;
        }
    }

    private IllegalArgumentException unexpected() {
        return new IllegalArgumentException("not flat JSON at character " + at);
    }
}

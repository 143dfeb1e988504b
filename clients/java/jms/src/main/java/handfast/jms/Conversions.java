package handfast.jms;

import jakarta.jms.MessageFormatException;
import java.util.Arrays;
import java.util.Objects;

/**
 * The specification's conversion table for properties and for the values of map and stream messages. A null value is
 * read as the primitive's {@code valueOf(String)} reads it.
 */
final class Conversions {
    private Conversions() {}

    static boolean toBoolean(Object value) throws MessageFormatException {
        return value instanceof Boolean flag ? flag : Boolean.parseBoolean(text(value, "boolean"));
    }

    static byte toByte(Object value) throws MessageFormatException {
        return value instanceof Byte number ? number : Byte.parseByte(text(value, "byte"));
    }

    static short toShort(Object value) throws MessageFormatException {
        if (value instanceof Byte || value instanceof Short) {
            return ((Number) value).shortValue();
        }
        return Short.parseShort(text(value, "short"));
    }

    static int toInt(Object value) throws MessageFormatException {
        if (value instanceof Byte || value instanceof Short || value instanceof Integer) {
            return ((Number) value).intValue();
        }
        return Integer.parseInt(text(value, "int"));
    }

    static long toLong(Object value) throws MessageFormatException {
        if (value instanceof Byte || value instanceof Short || value instanceof Integer || value instanceof Long) {
            return ((Number) value).longValue();
        }
        return Long.parseLong(text(value, "long"));
    }

    static float toFloat(Object value) throws MessageFormatException {
        return value instanceof Float number ? number : Float.parseFloat(text(value, "float"));
    }

    static double toDouble(Object value) throws MessageFormatException {
        if (value instanceof Float || value instanceof Double) {
            return ((Number) value).doubleValue();
        }
        return Double.parseDouble(text(value, "double"));
    }

    static char toChar(Object value) throws MessageFormatException {
        if (Objects.requireNonNull(value, "null cannot be read as char") instanceof Character character) {
            return character;
        }
        throw invalid(value, "char");
    }

    static String toText(Object value) throws MessageFormatException {
        if (value instanceof byte[]) {
            throw invalid(value, "String");
        }
        return value == null ? null : value.toString();
    }

    /** Returns the array itself, not a copy. */
    static byte[] toBytes(Object value) throws MessageFormatException {
        if (value == null || value instanceof byte[]) {
            return (byte[]) value;
        }
        throw invalid(value, "byte[]");
    }

    /** Returns the value, or a copy if it is mutable. */
    static Object copy(Object value) {
        return value instanceof byte[] bytes ? bytes.clone() : value;
    }

    static byte[] slice(byte[] bytes, int offset, int length) {
        Objects.checkFromIndexSize(offset, length, bytes.length);
        return Arrays.copyOfRange(bytes, offset, offset + length);
    }

    static void checkName(String name) {
        if (name == null || name.isEmpty()) {
            throw new IllegalArgumentException("the name must not be null or empty");
        }
    }

    static void checkProperty(String name, Object value) throws MessageFormatException {
        checkName(name);
        if (MessageMapping.isReserved(name)) {
            throw new IllegalArgumentException("names that begin with " + MessageMapping.RESERVED + " are reserved");
        }
        ValueType type = ValueType.of(value);
        if (type == ValueType.CHAR || type == ValueType.BYTES) {
            throw new MessageFormatException("the property " + name + " cannot be a " + type + "; use a String");
        }
    }

    private static String text(Object value, String wanted) throws MessageFormatException {
        if (value == null || value instanceof String) {
            return (String) value;
        }
        throw invalid(value, wanted);
    }

    private static MessageFormatException invalid(Object value, String wanted) {
        return new MessageFormatException(value.getClass().getSimpleName() + " cannot be read as " + wanted);
    }
}

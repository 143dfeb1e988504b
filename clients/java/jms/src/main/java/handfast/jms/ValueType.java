package handfast.jms;

import jakarta.jms.MessageFormatException;
import java.util.Base64;
import java.util.List;
import java.util.Locale;

/** The types of properties and of the values in map and stream messages, with their text forms. */
enum ValueType {
    NULL('n', Void.class),
    BOOLEAN('z', Boolean.class),
    BYTE('b', Byte.class),
    SHORT('h', Short.class),
    CHAR('c', Character.class),
    INT('i', Integer.class),
    LONG('l', Long.class),
    FLOAT('f', Float.class),
    DOUBLE('d', Double.class),
    STRING('s', String.class),
    BYTES('x', byte[].class);

    private static final List<ValueType> ALL = List.of(values());

    private final char letter;
    private final Class<?> javaClass;

    ValueType(char letter, Class<?> javaClass) {
        this.letter = letter;
        this.javaClass = javaClass;
    }

    static ValueType of(Object value) throws MessageFormatException {
        for (ValueType type : ALL) {
            if (type.javaClass == (value == null ? Void.class : value.getClass())) {
                return type;
            }
        }
        throw new MessageFormatException(
                value.getClass().getName() + " is not allowed here; use a primitive value or a String");
    }

    static ValueType ofLetter(char letter) {
        for (ValueType type : ALL) {
            if (type.letter == letter) {
                return type;
            }
        }
        throw new IllegalArgumentException("no type has the letter " + letter);
    }

    static ValueType ofName(String name) {
        return valueOf(name.toUpperCase(Locale.ROOT));
    }

    char letter() {
        return letter;
    }

    String format(Object value) {
        return switch (this) {
            case NULL -> "";
            case BYTES -> Base64.getEncoder().encodeToString((byte[]) value);
            default -> value.toString();
        };
    }

    /** Reverses {@link #format}, or throws IllegalArgumentException. */
    Object parse(String text) {
        if (this == CHAR && text.length() != 1 || this == BOOLEAN && !text.equals("true") && !text.equals("false")) {
            throw new IllegalArgumentException(text + " is not a " + this);
        }
        return switch (this) {
            case NULL -> null;
            case BOOLEAN -> Boolean.valueOf(text);
            case BYTE -> Byte.valueOf(text);
            case SHORT -> Short.valueOf(text);
            case CHAR -> text.charAt(0);
            case INT -> Integer.valueOf(text);
            case LONG -> Long.valueOf(text);
            case FLOAT -> Float.valueOf(text);
            case DOUBLE -> Double.valueOf(text);
            case STRING -> text;
            case BYTES -> Base64.getDecoder().decode(text);
        };
    }

    @Override
    public String toString() {
        return name().toLowerCase(Locale.ROOT);
    }
}

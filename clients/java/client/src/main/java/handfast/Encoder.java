package handfast;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.nio.ByteBuffer;
import java.util.Arrays;
import java.util.List;

/** Writes a protobuf message. The methods omit default values, except those whose names begin with "explicit". */
final class Encoder {
    private static final int DELIMITED = 2;

    private byte[] data = new byte[64];
    private int size;

    Encoder number(Field.Number field, long value) {
        return value == 0 ? this : explicitNumber(field, value);
    }

    Encoder explicitNumber(Field.Number field, long value) {
        return put(field, value);
    }

    Encoder flag(Field.Flag field, boolean value) {
        return value ? put(field, 1) : this;
    }

    Encoder text(Field.Text field, String value) {
        return value == null || value.isEmpty() ? this : explicitText(field, value);
    }

    Encoder explicitText(Field.Text field, String value) {
        byte[] encoded = value.getBytes(UTF_8);
        return put(field, encoded, 0, encoded.length);
    }

    /** Omits none of the values. */
    Encoder texts(Field.Text field, String... values) {
        for (String value : values) {
            explicitText(field, value);
        }
        return this;
    }

    Encoder bytes(Field.Bytes field, byte[] value) {
        return value == null || value.length == 0 ? this : explicitBytes(field, value);
    }

    Encoder explicitBytes(Field.Bytes field, byte[] value) {
        return explicitBytes(field, value, 0, value.length);
    }

    Encoder explicitBytes(Field.Bytes field, byte[] value, int from, int length) {
        return put(field, value, from, length);
    }

    /** Omits only null. */
    Encoder message(Field.Message field, Encoder value) {
        return value == null ? this : put(field, value.data, 0, value.size);
    }

    /** Writes a message that is encoded already. */
    Encoder encoded(Field.Message field, byte[] value) {
        return value.length == 0 ? this : put(field, value, 0, value.length);
    }

    Encoder messages(Field.Message field, List<Encoder> values) {
        values.forEach(value -> message(field, value));
        return this;
    }

    /** Returns the message behind its length, as a connection carries it. */
    ByteBuffer delimited() {
        Encoder whole = new Encoder().varint(size).append(data, 0, size);
        return ByteBuffer.wrap(whole.data, 0, whole.size);
    }

    /** The same for a message that begins with the fields of {@code first}, which may be null. */
    ByteBuffer delimitedAfter(Encoder first) {
        return first == null ? delimited() : new Encoder().append(first.data, 0, first.size).append(data, 0, size)
            .delimited();
    }

    private Encoder put(Field field, long value) {
        return varint((long) field.number() << 3).varint(value);
    }

    private Encoder put(Field field, byte[] value, int from, int length) {
        return varint((long) field.number() << 3 | DELIMITED).varint(length).append(value, from, length);
    }

    private Encoder varint(long value) {
        reserve(10);
        long rest = value;
        for (; (rest & ~0x7FL) != 0; rest >>>= 7) {
            data[size++] = (byte) (rest | 0x80);
        }
        data[size++] = (byte) rest;
        return this;
    }

    private Encoder append(byte[] value, int from, int length) {
        reserve(length);
        System.arraycopy(value, from, data, size, length);
        size += length;
        return this;
    }

    private void reserve(int bytes) {
        if (data.length - size < bytes) {
            data = Arrays.copyOf(data, Math.max(2 * data.length, size + bytes + 64));
        }
    }
}

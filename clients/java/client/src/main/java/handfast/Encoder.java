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

    Encoder number(int field, long value) {
        return value == 0 ? this : explicitNumber(field, value);
    }

    Encoder explicitNumber(int field, long value) {
        return varint((long) field << 3).varint(value);
    }

    Encoder flag(int field, boolean value) {
        return number(field, value ? 1 : 0);
    }

    Encoder text(int field, String value) {
        return value == null ? this : bytes(field, value.getBytes(UTF_8));
    }

    Encoder explicitText(int field, String value) {
        return explicitBytes(field, value.getBytes(UTF_8));
    }

    Encoder bytes(int field, byte[] value) {
        return value == null || value.length == 0 ? this : explicitBytes(field, value);
    }

    Encoder explicitBytes(int field, byte[] value) {
        return explicitBytes(field, value, 0, value.length);
    }

    Encoder explicitBytes(int field, byte[] value, int from, int length) {
        return varint((long) field << 3 | DELIMITED).varint(length).append(value, from, length);
    }

    /** Omits only null. */
    Encoder message(int field, Encoder value) {
        return value == null ? this : explicitBytes(field, value.data, 0, value.size);
    }

    Encoder messages(int field, List<Encoder> values) {
        values.forEach(value -> message(field, value));
        return this;
    }

    /** Returns the message behind its length, as a connection carries it. */
    ByteBuffer delimited() {
        Encoder whole = new Encoder().varint(size).append(data, 0, size);
        return ByteBuffer.wrap(whole.data, 0, whole.size);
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

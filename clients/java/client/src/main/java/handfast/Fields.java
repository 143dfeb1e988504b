package handfast;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.time.Instant;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;

/** A protobuf message that has been read. An absent field has its default value, and unknown fields are ignored. */
final class Fields {
    private static final byte[] NOTHING = {};

    /** A number has no content. */
    private record Entry(int tag, long number, int from, int length) { }

    private final int tag;
    private final byte[] data;
    private final List<Entry> fields = new ArrayList<>();
    private final int end;
    private int at;

    Fields(byte[] data) {
        this(0, data, 0, data.length);
    }

    private Fields(int tag, byte[] data, int from, int length) {
        this.tag = tag;
        this.data = data;
        at = from;
        end = from + length;
        while (at < end) {
            long key = varint();
            int type = (int) (key & 7);
            long number = type == 0 ? varint() : 0;
            long size = switch (type) {
                case 0 -> 0;
                case 1 -> 8;
                case 2 -> varint();
                case 5 -> 4;
                default -> throw malformed();
            };
            if (size < 0 || size > end - at) {
                throw malformed();
            }
            fields.add(new Entry((int) (key >>> 3), number, at, (int) size));
            at += (int) size;
        }
    }

    /** Returns whether this field has held the message. For a response, that is its kind. */
    boolean is(Field.Message field) {
        return tag == field.number();
    }

    boolean has(Field field) {
        return find(field) != null;
    }

    long number(Field.Number field) {
        return numberOf(field);
    }

    int signed(Field.Signed field) {
        int zigzag = (int) numberOf(field);
        return (zigzag >>> 1) ^ -(zigzag & 1);
    }

    boolean flag(Field.Flag field) {
        return numberOf(field) != 0;
    }

    /** Returns null if the field is absent. */
    Instant time(Field.Number field) {
        return has(field) ? Instant.ofEpochMilli(number(field)) : null;
    }

    String text(Field.Text field) {
        Entry found = find(field);
        return found == null ? "" : new String(data, found.from, found.length, UTF_8);
    }

    String textOrNull(Field.Text field) {
        String text = text(field);
        return text.isEmpty() ? null : text;
    }

    List<String> texts(Field.Text field) {
        return fields.stream().filter(each -> each.tag == field.number())
            .map(each -> new String(data, each.from, each.length, UTF_8)).toList();
    }

    byte[] bytes(Field.Bytes field) {
        return bytesOf(field);
    }

    /** Returns a message without reading it. */
    byte[] encoded(Field.Message field) {
        return bytesOf(field);
    }

    Fields message(Field.Message field) {
        Entry found = find(field);
        return found == null ? new Fields(NOTHING) : parse(found);
    }

    List<Fields> messages(Field.Message field) {
        List<Fields> found = new ArrayList<>();
        for (Entry each : fields) {
            if (each.tag == field.number()) {
                found.add(parse(each));
            }
        }
        return found;
    }

    /** Returns the value of a message that consists of one {@code oneof}. */
    Fields only() {
        if (fields.isEmpty()) {
            throw malformed();
        }
        return parse(fields.get(0));
    }

    private long numberOf(Field field) {
        Entry found = find(field);
        return found == null ? 0 : found.number;
    }

    private byte[] bytesOf(Field field) {
        Entry found = find(field);
        return found == null ? NOTHING : Arrays.copyOfRange(data, found.from, found.from + found.length);
    }

    private Fields parse(Entry field) {
        return new Fields(field.tag, data, field.from, field.length);
    }

    private Entry find(Field field) {
        for (int index = fields.size() - 1; index >= 0; index--) {
            if (fields.get(index).tag == field.number()) {
                return fields.get(index);
            }
        }
        return null;
    }

    private long varint() {
        long value = 0;
        for (int shift = 0; shift < 64 && at < end; shift += 7) {
            byte next = data[at++];
            value |= (next & 0x7FL) << shift;
            if (next >= 0) {
                return value;
            }
        }
        throw malformed();
    }

    private static UnreadableException malformed() {
        return new UnreadableException("the server has sent a malformed message; check the URL, or update this client");
    }
}

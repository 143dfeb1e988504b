package handfast.jms;

import static java.nio.charset.StandardCharsets.UTF_8;

import jakarta.jms.JMSException;
import jakarta.jms.MessageFormatException;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Collections;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * Maps the bodies of the six message types to bytes that triggers and native clients can read. Maps and streams are
 * JSON, with a letter for each value's type in a header: {@code 3is} stands for three ints and a string.
 */
final class BodyMapping {
    private static final String KIND = MessageMapping.RESERVED + "body";
    private static final String TYPES = MessageMapping.RESERVED + "body-types";
    private static final Pattern RUN = Pattern.compile("([0-9]*)([a-z])");
    private static final byte[] EMPTY = {};

    private BodyMapping() {}

    /** Returns the body, and adds the headers that describe it. */
    static byte[] encode(JmsMessage message, Map<String, String> headers) throws JMSException {
        if (message instanceof JmsTextMessage text) {
            headers.put(KIND, "text");
            if (text.getText() == null) {
                headers.put(TYPES, letters(Collections.singleton(null)));
                return EMPTY;
            }
            return text.getText().getBytes(UTF_8);
        }
        if (message instanceof JmsBytesMessage bytes) {
            headers.put(KIND, "bytes");
            return bytes.content();
        }
        if (message instanceof JmsMapMessage map) {
            headers.put(KIND, "map");
            headers.put(TYPES, letters(map.values().values()));
            return FlatJson.write(map.values()).getBytes(UTF_8);
        }
        if (message instanceof JmsStreamMessage stream) {
            headers.put(KIND, "stream");
            headers.put(TYPES, letters(stream.values()));
            return FlatJson.write(stream.values()).getBytes(UTF_8);
        }
        if (message instanceof JmsObjectMessage object) {
            headers.put(KIND, "object");
            return object.serialized() == null ? EMPTY : object.serialized();
        }
        headers.put(KIND, "none");
        return EMPTY;
    }

    /** Never fails: a body that is not what its header says is delivered as text or bytes. */
    static JmsMessage decode(byte[] body, Map<String, String> headers, TrustedPackages trusted) {
        String kind = headers.getOrDefault(KIND, "text");
        if (kind.equals("object")) {
            return new JmsObjectMessage(body.length == 0 ? null : body, trusted);
        }
        if (kind.equals("none") && body.length == 0) {
            return new JmsMessage();
        }
        String text = kind.equals("bytes") ? null : Texts.utf8(body);
        if (text == null) {
            return new JmsBytesMessage(body);
        }
        String types = headers.get(TYPES);
        try {
            return switch (kind) {
                case "map" -> map(text, types);
                case "stream" -> stream(text, types);
                default -> new JmsTextMessage(text.isEmpty() && types != null ? null : text);
            };
        } catch (IllegalArgumentException malformed) {
            return new JmsTextMessage(text);
        }
    }

    private static JmsMessage map(String json, String types) {
        Map<String, FlatJson.Scalar> members = FlatJson.readObject(json);
        Iterator<Object> values = typed(List.copyOf(members.values()), types).iterator();
        JmsMapMessage message = new JmsMapMessage();
        members.keySet().forEach(name -> message.values().put(name, values.next()));
        return message;
    }

    private static JmsMessage stream(String json, String types) {
        JmsStreamMessage message = new JmsStreamMessage();
        message.values().addAll(typed(FlatJson.readArray(json), types));
        return message;
    }

    private static String letters(Collection<Object> values) throws MessageFormatException {
        List<ValueType> types = new ArrayList<>(values.size());
        for (Object value : values) {
            types.add(ValueType.of(value));
        }
        StringBuilder letters = new StringBuilder();
        int first = 0;
        for (int end = 1; end <= types.size(); end++) {
            if (end == types.size() || types.get(end) != types.get(first)) {
                letters.append(end - first > 1 ? Integer.toString(end - first) : "").append(types.get(first).letter());
                first = end;
            }
        }
        return letters.toString();
    }

    /** Values without a letter keep their JSON type. */
    private static List<Object> typed(List<FlatJson.Scalar> scalars, String letters) {
        List<Object> values = new ArrayList<>(scalars.size());
        Iterator<FlatJson.Scalar> rest = scalars.iterator();
        for (Matcher run = RUN.matcher(letters == null ? "" : letters); run.find();) {
            ValueType type = ValueType.ofLetter(run.group(2).charAt(0));
            int count = run.group(1).isEmpty() ? 1 : Integer.parseInt(run.group(1));
            for (int i = 0; i < count && rest.hasNext(); i++) {
                values.add(type.parse(rest.next().text()));
            }
        }
        rest.forEachRemaining(scalar -> values.add(scalar.guess()));
        return values;
    }
}

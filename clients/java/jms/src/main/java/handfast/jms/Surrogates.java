package handfast.jms;

import java.util.Optional;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * A Java string can have half a surrogate pair, which UTF-8 replaces by a question mark. A list of these halves lets a
 * receiver restore the string: {@code 5:d83d} stands for that code at index 5.
 */
final class Surrogates {
    private static final Pattern ENTRY = Pattern.compile("([0-9]{1,9}):(d[89a-f][0-9a-f]{2})");

    private Surrogates() {}

    /** Returns the list, unless UTF-8 can hold the whole text. */
    static Optional<String> find(String text) {
        StringBuilder list = new StringBuilder();
        for (int at = 0; at < text.length();) {
            int point = text.codePointAt(at);
            if (point >= Character.MIN_SURROGATE && point <= Character.MAX_SURROGATE) {
                list.append(list.isEmpty() ? "" : " ").append(at).append(':').append(Integer.toHexString(point));
            }
            at += Character.charCount(point);
        }
        return list.isEmpty() ? Optional.empty() : Optional.of(list.toString());
    }

    /** The list may be null. It changes only question marks, because a native program may have replaced the text. */
    static String restore(String text, String list) {
        if (list == null) {
            return text;
        }
        char[] restored = text.toCharArray();
        for (Matcher entry = ENTRY.matcher(list); entry.find();) {
            int at = Integer.parseInt(entry.group(1));
            if (at < restored.length && restored[at] == '?') {
                restored[at] = (char) Integer.parseInt(entry.group(2), 16);
            }
        }
        return new String(restored);
    }
}

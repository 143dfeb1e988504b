package handfast.junit;

import java.util.stream.Collectors;

/** Puts the user's text into requests. */
final class Texts {
    private Texts() { }

    /** Returns a string literal that is valid in JSON and in TOML. */
    static String quoted(String text) {
        return text.codePoints()
            .mapToObj(each -> each == '"' || each == '\\' || Character.isISOControl(each)
                ? String.format("\\u%04x", each) : Character.toString(each))
            .collect(Collectors.joining("", "\"", "\""));
    }
}

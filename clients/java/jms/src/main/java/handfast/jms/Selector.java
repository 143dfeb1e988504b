package handfast.jms;

import static java.nio.charset.StandardCharsets.UTF_8;

import jakarta.jms.InvalidSelectorException;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.Set;
import java.util.TreeSet;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * The message selectors that need no search (Q25): terms of the form {@code name = 'text'}, joined by AND. A queue
 * accepts one term for the correlation id, which is a receive by key. On a topic they are the subscription's filter.
 */
final class Selector {
    private record Term(String name, String value) {}

    private static final int TERMS_MAX = 8;
    private static final int CONDITIONS_BYTES_MAX = 1024;
    private static final Set<String> KEYWORDS =
            Set.of("NULL", "TRUE", "FALSE", "NOT", "AND", "OR", "BETWEEN", "LIKE", "IN", "IS", "ESCAPE");
    /** In a condition, these name the message's own properties. */
    private static final Set<String> NO_HEADERS = Set.of("label", "priority");
    private static final String NAME = "\\p{javaJavaIdentifierStart}\\p{javaJavaIdentifierPart}*+";
    private static final String TEXT = "'((?:[^']++|'')*+)'";
    /** One term in either order, with the parentheses around it and the AND behind it. */
    private static final Pattern TERM = Pattern.compile(
            "(?<open>[\\s(]*+)(?:(" + NAME + ")\\s*=\\s*" + TEXT + "|" + TEXT + "\\s*=\\s*(" + NAME + "))"
                    + "(?<close>[\\s)]*+)(?:(?i:AND)(?=[\\s('])|\\z)");

    private Selector() {}

    /** Returns null for a selector that selects everything. */
    static String normalize(String selector) {
        return selector == null || selector.isBlank() ? null : selector;
    }

    /** Returns the correlation id that a selector on a queue asks for, or null if there is no selector. */
    static String correlationId(String selector) throws InvalidSelectorException {
        List<Term> terms = parse(selector);
        if (terms.isEmpty()) {
            return null;
        }
        if (terms.size() > 1 || !terms.get(0).name().equals("JMSCorrelationID")) {
            throw refused(selector, "a receive does not search a queue");
        }
        return terms.get(0).value();
    }

    /** Returns the conditions of the subscription for a selector on a topic, sorted. */
    static List<String> conditions(String selector) throws InvalidSelectorException {
        Set<String> conditions = new TreeSet<>();
        for (Term term : parse(selector)) {
            boolean isType = term.name().equals("JMSType");
            if (NO_HEADERS.contains(term.name()) || term.name().endsWith("$")
                    || term.name().startsWith("JMS") && !isType) {
                throw refused(selector, "a subscription cannot filter by " + term.name());
            }
            if (term.value().startsWith("=") && !isType) {
                throw refused(selector, "a subscription cannot filter by a text that begins with =");
            }
            if (term.value().isEmpty() && isType) {
                throw refused(selector, "a subscription cannot tell an empty JMSType from none");
            }
            conditions.add((isType ? "label" : term.name()) + "=" + term.value());
        }
        if (conditions.size() > TERMS_MAX) {
            throw refused(selector, "it has " + conditions.size() + " terms");
        }
        if (String.join("", conditions).getBytes(UTF_8).length > CONDITIONS_BYTES_MAX) {
            throw refused(selector, "its terms have more than " + CONDITIONS_BYTES_MAX + " bytes");
        }
        return List.copyOf(conditions);
    }

    static InvalidSelectorException refused(String selector, String reason) {
        return new InvalidSelectorException("the selector \"" + selector + "\" is not supported: " + reason
                + ". Use JMSCorrelationID = 'text' on a queue with --order correlation, or up to " + TERMS_MAX
                + " terms name = 'text' joined by AND on a topic, or a separate queue for each kind of message");
    }

    private static List<Term> parse(String selector) throws InvalidSelectorException {
        List<Term> terms = new ArrayList<>();
        if (normalize(selector) == null) {
            return terms;
        }
        Matcher term = TERM.matcher(selector);
        long depth = 0;
        for (int at = 0; at < selector.length(); at = term.end()) {
            if (!term.region(at, selector.length()).lookingAt()) {
                throw refused(selector, "it is not a comparison of a name with a text");
            }
            String name = term.group(2) != null ? term.group(2) : term.group(5);
            String value = term.group(3) != null ? term.group(3) : term.group(4);
            if (KEYWORDS.contains(name.toUpperCase(Locale.ROOT))) {
                throw refused(selector, name + " is a reserved word");
            }
            terms.add(new Term(name, value.replace("''", "'")));
            depth += count(term.group("open"), '(') - count(term.group("close"), ')');
            if (depth < 0) {
                break;
            }
        }
        if (depth != 0) {
            throw refused(selector, "its parentheses do not match");
        }
        return terms;
    }

    private static long count(String text, char wanted) {
        return text.chars().filter(character -> character == wanted).count();
    }
}

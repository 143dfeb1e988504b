package handfast;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * The statements that begin and end a database branch, and the classes of that database's errors. All clients share
 * them: the build copies {@code recipe.toml} from the database's crate. This reads the part of TOML that those use.
 */
final class Recipe {
    private static final Pattern ENTRY = Pattern.compile(
        "(?ms)^\\[(\\w+)\\]|^(\\w+) = (?:\"\"\"(.*?)\"\"\"|\"([^\n]*)\"|\\[(.*?)\\])");
    private static final Pattern ITEM = Pattern.compile("\\w+( \\w+)*");

    private final Map<String, String> texts = new HashMap<>();
    private final Map<String, List<String>> lists = new HashMap<>();

    Recipe(String database) {
        String name = "db-" + database + "/recipe.toml";
        String file;
        try (InputStream stream = Recipe.class.getResourceAsStream(name)) {
            file = new String(Objects.requireNonNull(stream, name).readAllBytes(), UTF_8);
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
        String table = "";
        for (Matcher entry = ENTRY.matcher(file); entry.find();) {
            String key = table + "." + entry.group(2);
            if (entry.group(1) != null) {
                table = entry.group(1);
            } else if (entry.group(5) != null) {
                lists.put(key, ITEM.matcher(entry.group(5)).results().map(item -> item.group()).toList());
            } else {
                texts.put(key, entry.group(4) == null ? entry.group(3).replaceAll("\\\\\\s+", "") : entry.group(4));
            }
        }
    }

    /** Returns the entry {@code table.name}, with the entries of the table {@code condition} filled in. */
    String text(String key) {
        String text = Objects.requireNonNull(texts.get(key), key);
        for (Map.Entry<String, String> each : texts.entrySet()) {
            if (each.getKey().startsWith("condition.")) {
                text = text.replace("{" + each.getKey().substring("condition.".length()) + "}", each.getValue());
            }
        }
        return text;
    }

    /** Returns the items of these entries of the table {@code blame}. */
    List<String> blame(String... names) {
        return Arrays.stream(names).flatMap(name -> list("blame." + name).stream()).toList();
    }

    List<String> list(String key) {
        return Objects.requireNonNull(lists.get(key), key);
    }
}

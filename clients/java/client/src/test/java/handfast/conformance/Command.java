package handfast.conformance;

import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import java.time.Duration;
import java.util.Base64;
import java.util.List;

/** One line of the driver's input. An absent field is null, zero or false. */
record Command(JsonObject json) {
    boolean has(String field) {
        return json.has(field) && !json.get(field).isJsonNull();
    }

    String text(String field) {
        return has(field) ? json.get(field).getAsString() : null;
    }

    long number(String field) {
        return has(field) ? json.get(field).getAsLong() : 0;
    }

    boolean flag(String field) {
        return has(field) && json.get(field).getAsBoolean();
    }

    Duration millis(String field) {
        return Duration.ofMillis(number(field));
    }

    byte[] bytes(String field) {
        return has(field) ? Base64.getDecoder().decode(text(field)) : new byte[0];
    }

    List<JsonElement> list(String field) {
        return has(field) ? json.getAsJsonArray(field).asList() : List.of();
    }

    String[] texts(String field) {
        return list(field).stream().map(JsonElement::getAsString).toArray(String[]::new);
    }
}

package handfast;

import static org.junit.jupiter.api.Assertions.assertEquals;

import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import org.junit.jupiter.api.Test;

/** The shared vectors for MSMQ's names. */
class QueueNamesTest {
    @Test
    void eachNameStandsForItsQueues() throws IOException {
        String text = Files.readString(Path.of("../../conformance/vectors/names.json"));
        JsonObject vectors = JsonParser.parseString(text).getAsJsonObject();
        for (JsonElement each : vectors.getAsJsonArray("translated")) {
            String name = each.getAsJsonObject().get("name").getAsString();
            List<JsonElement> queues = each.getAsJsonObject().getAsJsonArray("queues").asList();
            assertEquals(queues.stream().map(JsonElement::getAsString).toList(),
                QueueNames.translate(name, vectors.get("host").getAsString()), name);
        }
    }
}

package handfast;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.util.HexFormat;
import org.junit.jupiter.api.Test;

class WireTest {
    @Test
    void theGeneratedCodeIsThatOfTheProtoFile() throws IOException, NoSuchAlgorithmException {
        String proto = Files.readString(Path.of("../../../protocol/wire/proto/handfast.proto"));
        byte[] digest = MessageDigest.getInstance("SHA-256").digest(proto.replaceAll("//.*|\\s", "").getBytes(UTF_8));
        assertTrue(Files.readString(Path.of("src/main/java/handfast/Wire.java"))
            .contains(HexFormat.of().formatHex(digest)), "Wire.java is out of date; run the command in its first line");
    }
}

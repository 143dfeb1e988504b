package handfast;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Random;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** The texts and bytes that come from users and servers. */
class ParsingTest {
    @ParameterizedTest
    @ValueSource(strings = {"", "127.0.0.1:1801", "ftp://a", "http://", "http://a:0", "http://a:65536", "http://a/b",
        "http://a:1,b", "http://a:1,http://b:1", "http://ann:secret@a:1", "http://a:1#sha256:00", "https://a#sha256:1"})
    void aBadUrlIsRefusedWithoutItsPassword(String url) {
        assertFalse(assertThrows(IllegalArgumentException.class, () -> Handfast.connect(url, "")).getMessage()
            .contains("secret"));
    }

    @Test
    void aListHasEachAddressOnce() {
        assertEquals("[alpha:1, [::1]:2]", Address.parse("https://Alpha:1,[::1]:2,alpha:1/").toString());
    }

    @Test
    void anotherHostNamesNeitherThisHostNorAnotherScheme() {
        Address source = new Address(true, "alpha", 1);
        assertEquals(new Address(true, "beta", 2), source.named("https://beta:2"));
        assertNull(source.named("https://127.0.0.1:2"));
        assertNull(source.named("http://beta:2"));
    }

    @Test
    void aSecretFileIsOnlyForTheServersThatItNames(@TempDir Path directory) throws IOException {
        Path file = Files.move(Files.createTempFile(directory, "", ""), directory.resolve("north"));
        Files.writeString(file, "\uFEFFhttps://:k%401@a:1,b:2\n");
        List<Address> both = Address.parse("https://b:2,a:1");
        assertEquals("k@1", ServiceKeys.fromSecretFile("", directory.toString(), "north", both));
        assertEquals("", ServiceKeys.fromSecretFile(directory.toString(), "", "south", both));
        for (String url : List.of("https://c:2", "https://b:3", "http://b:2")) {
            assertEquals(file + " is for https://a:1,https://b:2, but north is registered at " + url
                + "; no key was sent", refusal(directory, url));
        }
        Files.writeString(file, "hfk_secret");
        assertEquals("", ServiceKeys.fromSecretFile("", directory.toString(), "north", both));
        assertTrue(refusal(directory, "https://b:2").endsWith("a URL with the key, such as https://:KEY@b:2"));
        assertTrue(refusal(file, "https://b:2").contains("must name a directory"));
    }

    private static String refusal(Path directory, String url) {
        return assertThrows(JoinException.class,
            () -> ServiceKeys.fromSecretFile(directory.toString(), "", "north", Address.parse(url))).getMessage();
    }

    @Test
    void arbitraryBytesAreReadOrUnreadable() {
        Random random = new Random(1);
        int unreadable = 0;
        for (int round = 0; round < 10_000; round++) {
            byte[] bytes = new byte[random.nextInt(12)];
            random.nextBytes(bytes);
            try {
                new Fields(bytes).only().text(Wire.Begun.GTRID);
            } catch (UnreadableException error) {
                unreadable++;
            }
        }
        assertTrue(unreadable > 0 && unreadable < 10_000);
    }

    @Test
    void aLongReasonIsCutBetweenCharacters() {
        assertEquals("x" + "ö".repeat(1_023), new Verdict(Blame.MESSAGE, "x" + "ö".repeat(2_000)).reason());
    }
}

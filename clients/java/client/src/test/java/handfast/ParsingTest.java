package handfast;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.Random;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;

/** The texts and bytes that come from users, servers and recipes. */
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
    void arbitraryBytesAreReadOrUnreadable() {
        Random random = new Random(1);
        int unreadable = 0;
        for (int round = 0; round < 10_000; round++) {
            byte[] bytes = new byte[random.nextInt(12)];
            random.nextBytes(bytes);
            try {
                new Fields(bytes).only().text(1);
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

    @ParameterizedTest
    @CsvSource({"postgres://a%40b:pw@db/shop, a@b", "postgresql://ann@db/shop?user=bob, bob", "postgres://db/shop,",
        "host=db user = 'an\\ n', an n"})
    void theRegisteredUserIsFound(String address, String user) {
        assertEquals(user, PostgresBranch.userOf(address));
    }

    @ParameterizedTest
    @CsvSource({"3.44.5, true", "3.44.6, false", "3.50.6, true", "3.50.7, false", "3.51.2, true", "3.51.3, false"})
    void unsafeVersionsOfSqliteAreKnown(String version, boolean unsafe) {
        assertEquals(unsafe, SqliteBranch.hasWalResetBug(version));
    }
}

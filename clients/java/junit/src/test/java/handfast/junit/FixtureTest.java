package handfast.junit;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import handfast.Handfast;
import handfast.Message;
import handfast.RetryAfterException;
import handfast.Transaction;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** The fixture without Spring. The starter's tests have it with Spring and with databases. */
@Timeout(300)
class FixtureTest {
    @RegisterExtension
    static HandfastFixture handfast = new HandfastFixture();

    private final Handfast hf = handfast.client();

    @BeforeEach
    void sendOrder() {
        hf.createQueue("orders");
        hf.send("orders", Message.text("lamp"));
    }

    @Test
    void aClientThatHasUsedAnotherServerIsRedirected() throws Exception {
        Handfast.redirectAllClients(null);
        try (Handfast early = Handfast.connect(new PrivateServer(System.getenv("HANDFAST_PROGRAM")).url())) {
            early.createQueue("orders");
            Handfast.redirectAllClients(handfast.url());
            early.send("orders", Message.text("desk"));
        }
        assertEquals(List.of("lamp", "desk"), handfast.texts("orders"));
    }

    @ParameterizedTest
    @ValueSource(ints = {0, 365})
    void endlessRetriesCountNoFailureAndEndTheDrain(int days) throws Exception {
        AtomicInteger calls = new AtomicInteger();
        assertThrows(AssertionError.class, () -> handfast.drain("orders", (tx, order) -> {
            calls.incrementAndGet();
            throw new RetryAfterException(Duration.ofDays(days));
        }));
        // The server's count misses a message that enters or leaves its delay at that moment, until the next round.
        assertTrue(calls.get() >= 100 && calls.get() < 110, calls + " calls");
        assertEquals(0, handfast.messages("orders").get(0).abandoned());
    }

    @Test
    void aMessageThatTheTestHoldsEndsTheDrain() {
        try (Transaction held = hf.begin()) {
            held.receive("orders", Duration.ZERO);
            AssertionError error = assertThrows(AssertionError.class, () -> handfast.drain("orders", (tx, any) -> { }));
            assertTrue(error.getMessage().contains("a transaction holds them"), error.getMessage());
        }
    }

    @Test
    void aJdbcUrlBecomesAnAddressAndASecret() {
        Database database = new Database("shop", "jdbc:mariadb://db:3307/shop?user=a%22b&password=p%40", null, null);
        assertEquals("[resources.\"shop\"]\nkind = \"mysql-marker\"\naddress = \"mysql://a%22b@db:3307/shop\"",
            database.definition());
        assertEquals("mysql://a%22b:p%40@db:3307/shop", database.secret());
        for (String url : List.of("jdbc:h2:mem:shop", "jdbc:sqlite::memory:")) {
            assertThrows(IllegalArgumentException.class, () -> handfast.database("shop", url));
        }
    }
}

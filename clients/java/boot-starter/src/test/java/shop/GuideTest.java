package shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import handfast.junit.HandfastFixture;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.transaction.annotation.Transactional;

/** The test of the Spring guide. */
@SpringBootTest
class GuideTest extends WithPostgres {
    // docs:begin test
    @Autowired Orders orders;
    @Autowired HandfastFixture handfast;

    @Test
    void anOrderIsShipped() throws Exception {
        orders.place("two lamps");
        handfast.drain();
        assertEquals(List.of("two lamps"), handfast.texts("shipments"));
    }
    // docs:end

    @Test
    @Transactional
    void aTestThatRollsBackCannotDrain() {
        orders.place("two lamps");
        assertTrue(assertThrows(IllegalStateException.class, handfast::drain).getMessage().contains("@Transactional"));
    }
}

package handfast.jms;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import jakarta.jms.InvalidSelectorException;
import jakarta.jms.JMSException;
import java.util.List;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;

/** The two forms of selector that are accepted, and the refusal of all others. */
class SelectorTest {
    @Test
    void aQueueTakesOneCorrelationId() throws JMSException {
        assertNull(Selector.correlationId(" "));
        assertEquals("it's AND )", Selector.correlationId(" ( JMSCorrelationID='it''s AND )' ) "));
        assertEquals("x", Selector.correlationId("'x' = JMSCorrelationID"));
        for (String other : List.of("color = 'red'", "JMSCorrelationID = 'x' AND a = 'b'", "jmscorrelationid = 'x'")) {
            assertThrows(InvalidSelectorException.class, () -> Selector.correlationId(other), other);
        }
    }

    @Test
    void aTopicTakesEqualTexts() throws JMSException {
        assertEquals(List.of("a=", "label=car", "region=x=y"),
                Selector.conditions("(region = 'x=y' and JMSType = 'car')AND(a = '')"));
        assertEquals(1, Selector.conditions("a = '" + "x".repeat(1022) + "'").size());
    }

    @Test
    void anyOtherSelectorIsRefusedWithTheAlternatives() {
        String nine = IntStream.range(0, 9).mapToObj(i -> "a" + i + " = 'x'").collect(Collectors.joining(" AND "));
        for (String other : List.of("a = 1", "a <> 'x'", "a = 'x' OR b = 'y'", "NOT a = 'x'", "a = 'x' AND",
                "a = 'x' AND ", "a = 'x", "a = 'x' b = 'y'", "a = 'x' ANDb = 'y'", "(a = 'x'", "a = 'x') AND (b = 'y'",
                "null = 'x'", "a LIKE 'x%'", "JMSDeliveryMode = 'PERSISTENT'", "label = 'x'", "TRUE", nine,
                "priority = 'high'", "a$ = 'x'", "a = '=x'", "JMSType = ''",
                "a = '" + "\u00e4".repeat(512) + "'")) {
            String text = assertThrows(InvalidSelectorException.class, () -> Selector.conditions(other), other)
                    .getMessage();
            assertTrue(text.contains("--order correlation") && text.contains("on a topic"), text);
        }
    }
}

package habits;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.zaxxer.hikari.HikariDataSource;
import handfast.Message;
import handfast.Received;
import handfast.RejectException;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.jms.JmsException;
import org.springframework.jms.config.JmsListenerEndpointRegistry;
import org.springframework.jms.listener.DefaultMessageListenerContainer;
import org.springframework.jms.support.converter.MessageConversionException;
import org.springframework.transaction.annotation.Propagation;

/** The starter's listeners, run by the fixture. */
class ListenerTest extends WithHabits {
    @Autowired JmsListenerEndpointRegistry registry;

    @Test
    void theConverterAndTheListenerSettingsApply() throws Exception {
        Habits.habit = this::book;
        List.of("desk", "lamp").forEach(article -> jms.convertAndSend("parcels", new Habits.Parcel(article)));
        handfast.drain();
        assertBooked("desk", "lamp");
        var container = (DefaultMessageListenerContainer) registry.getListenerContainer("orders");
        assertEquals(3, container.getMaxConcurrentConsumers());
    }

    @ParameterizedTest
    @ValueSource(strings = {"orders", "prices"})
    void anErrorRollsBackAndReachesTheTest(String destination) throws Exception {
        ArithmeticException error = new ArithmeticException("no price");
        Habits.habit = order -> {
            book(order);
            throw error;
        };
        handfast.client().send(destination, Message.text("lamp"));
        assertSame(error, assertThrows(ArithmeticException.class, handfast::drain));
        assertBooked();
        Habits.habit = this::book;
        handfast.drain();
        assertBooked("lamp");
    }

    @ParameterizedTest
    @ValueSource(strings = {"numbers", "parcels"})
    void aMessageThatCannotBeConvertedIsBlamed(String queue) throws Exception {
        jms.convertAndSend(queue, "[seven");
        assertThrows(RuntimeException.class, handfast::drain);
        assertCounts(queue, 1, 0);
    }

    @Test
    void aSendThatCannotBeConvertedIsNotTheFaultOfTheMessage() throws Exception {
        Habits.habit = order -> jms.convertAndSend("shipments", new Object());
        jms.convertAndSend("orders", "lamp");
        assertThrows(MessageConversionException.class, handfast::drain);
        assertCounts("orders", 0, 1);
    }

    @Test
    void aWrappedRejectionUndoesTheWork() throws Exception {
        Habits.habit = order -> in(Propagation.REQUIRED, () -> {
            book(order);
            throw new IllegalStateException(new RejectException("unknown customer"));
        });
        jms.convertAndSend("orders", "lamp");
        handfast.drain();
        assertBooked();
        Received.DeadLetter letter = handfast.messages("dead-letter").get(0).deadLetter();
        assertEquals(List.of("Rejected", "unknown customer"), List.of(letter.reason(), letter.error()));
    }

    @Test
    void aNewTransactionInAListenerKeepsItsRowsAndSendsTogether() throws Exception {
        Habits.habit = order -> {
            in(Propagation.REQUIRES_NEW, () -> book("inner"));
            book(order);
            throw new RejectException("unknown customer");
        };
        jms.convertAndSend("orders", "lamp");
        handfast.drain();
        assertBooked("inner");
    }

    @Test
    void aNewTransactionAfterOtherWorkIsRefusedUnlessPlainSpringHasItToo(@Autowired HikariDataSource pool)
            throws Exception {
        Runnable apart = () -> in(Propagation.REQUIRES_NEW, () -> {
            jdbc.execute("select 1");
            book(Integer.toString(pool.getHikariPoolMXBean().getActiveConnections()));
        });
        Runnable late = () -> {
            jdbc.execute("select 1");
            apart.run();
        };
        deliver("orders", apart);
        deliver("orders", () -> in(Propagation.REQUIRED, late));
        deliver("payments", late);
        assertFails("would not see the earlier work", () -> deliver("orders", late));
        assertBooked("1", "2", "2");
    }

    @Test
    void aRefusedSendRollsBackOnlyItsOwnTransactionEvenIfItIsCaught() throws Exception {
        Runnable refused = () -> {
            jdbc.update("insert into booking values ('undone')");
            assertThrows(JmsException.class, () -> jms.convertAndSend("missing", "never"));
        };
        deliver("orders", () -> {
            assertFails("a send has failed", () -> in(Propagation.REQUIRES_NEW, refused));
            book("lamp");
        });
        assertFails("a send has failed", () -> deliver("orders", refused));
        assertBooked("lamp");
    }

    private void assertCounts(String queue, int attempts, int abandoned) throws Exception {
        Received message = handfast.messages(queue).get(0);
        assertEquals(List.of(attempts, abandoned), List.of(message.attempts(), message.abandoned()));
    }
}

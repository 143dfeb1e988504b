package tenants;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import jakarta.persistence.LockModeType;
import java.util.ArrayList;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.dao.OptimisticLockingFailureException;

/** Each service has its own entities, as it has in a transaction of its own. */
class DetachedEntitiesTest extends WithInvoices {
    @Test
    void aLockReadsTheCurrentRow() throws Exception {
        assertEquals("11", change("orders", "amount", () -> {
            entities.find(Invoice.class, "1");
            jdbc.update("update invoice set amount = 10");
            invoices.run(() -> entities.find(Invoice.class, "1", LockModeType.PESSIMISTIC_WRITE).amount++);
        }));
    }

    @Test
    void aServiceSeesAnEarlierBulkUpdate() throws Exception {
        assertEquals("11", change("orders", "amount", () -> {
            invoices.find("1");
            invoices.run(() -> entities.createQuery("update invoice set amount = 10").executeUpdate());
            invoices.run(() -> invoices.find("1").amount++);
        }));
    }

    @Test
    void aFieldThatIsMaskedInOrAfterAReadOnlyServiceIsNotStored() throws Exception {
        assertEquals("1", change("orders", "amount", () -> {
            invoices.find("1").amount = 99;
            invoices.read(() -> {
                invoices.find("1").amount = 99;
                return entities.createQuery("from invoice", Invoice.class).getResultList();
            });
            invoices.run(() -> invoices.find("1").amount++);
        }));
    }

    @Test
    void onlyASavedChangeIsStored() throws Exception {
        assertEquals("5", change("orders", "amount", () -> {
            Invoice invoice = invoices.find("1");
            invoice.amount = 5;
            invoices.run(() -> entities.merge(invoice));
            invoice.amount = 99;
        }));
    }

    @Test
    void workOutsideOfServicesIsStored() throws Exception {
        assertEquals(List.of("1 acme", "2 acme"), deliver("orders", "acme", () -> {
            entities.persist(Invoice.of("1"));
            invoices.add("2");
        }));
    }

    @ParameterizedTest
    @ValueSource(strings = {"shipments", "replies"})
    void aListenerThatIsTransactionalOrDetachesNothingKeepsItsEntities(String queue) throws Exception {
        assertEquals("7", change(queue, "amount", () -> {
            Invoice invoice = invoices.find("1");
            invoices.run(() -> null);
            invoice.amount = invoice.original.amount();
        }));
    }

    @ParameterizedTest
    @CsvSource({"OPTIMISTIC, 0", "OPTIMISTIC_FORCE_INCREMENT, 1"})
    void anOptimisticLockIsCheckedWhenItsServiceReturns(LockModeType lock, String version) throws Exception {
        assertEquals(version, change("orders", "version", () -> {
            assertThrows(OptimisticLockingFailureException.class, () -> invoices.run(() -> {
                entities.find(Invoice.class, "1", lock);
                return jdbc.update("update invoice set version = 7");
            }));
            List<Invoice> locked = new ArrayList<>();
            invoices.run(() -> locked.add(entities.find(Invoice.class, "1", lock)));
            locked.getFirst().amount = 99;
        }));
    }
}

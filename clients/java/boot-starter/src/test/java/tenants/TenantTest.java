package tenants;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import handfast.JoinException;
import handfast.RejectException;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.dao.DataAccessException;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Listeners that set their tenant themselves. */
class TenantTest extends WithInvoices {
    @ParameterizedTest
    @ValueSource(strings = {"orders", "shipments"})
    void eachRowHasTheTenantOfItsMessage(String queue) throws Exception {
        deliver(queue, "acme", () -> invoices.add("1"));
        deliver(queue, "idle", () -> { });
        assertEquals(List.of("1 acme", "2 bolt"), deliver(queue, "bolt", () -> entities.persist(Invoice.of("2"))));
    }

    @Test
    void aRefusedEntityFailsItsServiceAndLeavesNothingInTheSession() throws Exception {
        Runnable refused = () -> assertThrows(DataAccessException.class, () -> invoices.add(""));
        deliver("orders", "acme", refused);
        assertEquals(List.of("1 acme"), deliver("orders", "acme", () -> {
            refused.run();
            invoices.add("1");
        }));
    }

    @Test
    void aTenantInAnotherDatabaseIsRefusedWhateverTheListenerThrows() throws Exception {
        assertThrows(JoinException.class, () -> deliver("orders", "remote", () -> {
            assertThrows(JoinException.class, () -> invoices.add("1"));
            throw new RejectException("bad invoice");
        }));
        assertEquals(List.of("remote"), handfast.texts("orders"));
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aSecondTenantIsRefused(boolean isRouted) throws Exception {
        assertFails(isRouted ? "a statement is refused" : "add is refused", () -> deliver("orders", "acme", () -> {
            invoices.add("1");
            TENANT.set(isRouted ? "remote" : "bolt");
            assertThrows(RuntimeException.class, isRouted ? () -> jdbc.execute("select 1") : () -> invoices.add("2"));
        }));
        assertEquals(List.of(), stored());
    }

    @Test
    void aCallbackCannotWriteWithoutTheTenantOfItsListener() throws Exception {
        defaultTenant = "shared";
        assertFails("cleared its tenant", () -> deliver("orders", "acme", () -> {
            invoices.find("1");
            TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                @Override
                public void afterCompletion(int status) {
                    assertFails("Invoices.addApart would run after", () -> invoices.addApart("1"));
                    TENANT.set("acme");
                    invoices.addApart("2");
                    TENANT.remove();
                }
            });
        }));
        assertEquals(List.of("2 acme"), stored());
    }

    @Test
    void aListenerThatOptsOutCanChangeItsTenant() throws Exception {
        assertEquals(List.of("1 acme"), deliver("imports", "acme", () -> {
            invoices.add("1");
            jdbc.execute("select 1");
            assertEquals("acme", entities.find(Invoice.class, "1").tenant);
            TENANT.set("bolt");
            assertNull(entities.find(Invoice.class, "1"));
            TENANT.set("remote");
            assertEquals("template1", jdbc.queryForObject("select current_database()", String.class));
        }));
    }
}

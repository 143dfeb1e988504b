package handfast.jms;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import handfast.TestServer;
import handfast.TestXid;
import jakarta.jms.ConnectionFactory;
import jakarta.jms.JMSConsumer;
import jakarta.jms.JMSContext;
import jakarta.jms.JMSException;
import jakarta.jms.JMSProducer;
import jakarta.jms.JMSRuntimeException;
import jakarta.resource.ResourceException;
import jakarta.resource.spi.BootstrapContext;
import jakarta.resource.spi.InvalidPropertyException;
import jakarta.resource.spi.ManagedConnection;
import jakarta.resource.spi.security.PasswordCredential;
import jakarta.transaction.Status;
import jakarta.transaction.TransactionSynchronizationRegistry;
import java.lang.reflect.Proxy;
import java.nio.file.Path;
import java.util.List;
import java.util.Set;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import javax.security.auth.Subject;
import javax.transaction.xa.XAException;
import javax.transaction.xa.XAResource;
import javax.transaction.xa.Xid;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Makes the calls of an application server whose pool has one connection. */
class OutboundAdapterTest extends ServerFixture {
    private final HandfastResourceAdapter adapter = new HandfastResourceAdapter();
    private final HandfastManagedConnectionFactory managed = new HandfastManagedConnectionFactory();
    private final Xid xid = TestXid.fresh();
    private ManagedConnection pooled;
    private XAResource resource;
    private ConnectionFactory bound;

    @BeforeEach
    void deploy() throws ResourceException {
        adapter.setUrl(url());
        adapter.setTransactionTimeout("600");
        managed.setResourceAdapter(adapter);
        managed.setUrl("");
        managed.setClientId("shop");
        pooled = managed.createManagedConnection(null, null);
        resource = pooled.getXAResource();
        bound = (ConnectionFactory) managed.createConnectionFactory((from, login) -> pooled.getConnection(null, login));
    }

    @AfterEach
    void undeploy() {
        adapter.stop();
        System.clearProperty(ContainerResource.GLASSFISH);
    }

    @Test
    void aKeptContextWorksInEachTransactionAndIgnoresItsMode() throws Exception {
        try (JMSContext context = bound.createContext(JMSContext.SESSION_TRANSACTED)) {
            JMSProducer producer = context.createProducer().send(queue, "alone");
            JMSConsumer consumer = context.createConsumer(queue);
            resource.start(xid, XAResource.TMNOFLAGS);
            assertDelivery("alone", 1, consumer.receive(WAIT));
            producer.send(queue, "rolled back");
            resource.end(xid, XAResource.TMSUCCESS);
            resource.rollback(xid);
            pooled.getLocalTransaction().begin();
            assertDelivery("alone", 2, consumer.receive(WAIT));
            producer.send(queue, "committed");
        }
        pooled.getLocalTransaction().commit();
        assertEquals(List.of("committed"), texts(queue));
    }

    @Test
    void aRefusedSendRollsBackTheTransaction() throws Exception {
        pooled.getLocalTransaction().begin();
        try (JMSContext context = bound.createContext()) {
            JMSProducer producer = context.createProducer().send(queue, "never");
            assertThrows(JMSRuntimeException.class, () -> producer.send(context.createQueue("missing"), "never"));
        }
        assertThrows(ResourceException.class, pooled.getLocalTransaction()::commit);
        assertEquals(0, count(queue));
    }

    @Test
    void aFactoryThatIsNotTransactionalSendsAtOnceAlthoughThePoolEnlists() throws Exception {
        managed.setTransactional(false);
        resource.start(xid, XAResource.TMNOFLAGS);
        try (JMSContext context = bound.createContext()) {
            context.createProducer().send(queue, "apart");
        }
        resource.end(xid, XAResource.TMSUCCESS);
        resource.rollback(xid);
        assertEquals(List.of("apart"), texts(queue));
    }

    @Test
    void aTimeoutRefusesSendsUntilTheConnectionHasReturnedToThePool() throws Exception {
        try (JMSContext context = bound.createContext()) {
            resource.start(xid, XAResource.TMNOFLAGS);
            background(() -> {
                resource.rollback(xid);
                return null;
            }).get();
            assertThrows(JMSRuntimeException.class, () -> context.createProducer().send(queue, "late"));
            pooled.cleanup();
            context.createProducer().send(queue, "next");
        }
        assertEquals(List.of("next"), texts(queue));
    }

    @Test
    void aThreadWhoseTransactionHasRolledBackGetsNoConnection() throws Exception {
        pooled.getLocalTransaction().begin();
        try (JMSContext context = bound.createContext()) {
            pooled.getLocalTransaction().rollback();
            Object registry = answering(TransactionSynchronizationRegistry.class, Status.STATUS_ROLLEDBACK);
            adapter.start(answering(BootstrapContext.class, registry));
            assertThrows(JMSRuntimeException.class, () -> context.createProducer().send(queue, "late"));
        }
        assertEquals(0, count(queue));
    }

    private static <T> T answering(Class<T> type, Object answer) {
        Class<?>[] types = {type};
        return type.cast(Proxy.newProxyInstance(type.getClassLoader(), types, (self, method, arguments) -> answer));
    }

    @Test
    void theBeansOfOneUserRecoverThroughOneResource() throws Exception {
        resource.start(xid, XAResource.TMNOFLAGS);
        try (JMSContext context = bound.createContext()) {
            context.createProducer().send(queue, "prepared");
        }
        resource.end(xid, XAResource.TMSUCCESS);
        resource.prepare(xid);
        HandfastActivationSpec[] specs = {new HandfastActivationSpec(), new HandfastActivationSpec()};
        XAResource[] found = adapter.getXAResources(specs);
        assertEquals(1, found.length);
        assertTrue(found[0].isSameRM(resource));
        found[0].commit(found[0].recover(XAResource.TMSTARTRSCAN)[0], false);
        assertEquals(List.of("prepared"), texts(queue));
        specs[1].setKey("other");
        assertEquals(2, adapter.getXAResources(specs).length);
    }

    @Test
    void onlyPayarasScanWaitsForHandfast(@TempDir Path directory) throws Exception {
        try (TestServer own = new TestServer(directory)) {
            managed.setUrl(own.url());
            own.child().close();
            XAResource failing = managed.createManagedConnection(null, null).getXAResource();
            assertThrows(XAException.class, () -> failing.recover(XAResource.TMSTARTRSCAN));
            System.setProperty(ContainerResource.GLASSFISH, "domain1");
            XAResource waiting = managed.createManagedConnection(null, null).getXAResource();
            Future<Xid[]> scan = background(() -> waiting.recover(XAResource.TMSTARTRSCAN));
            assertThrows(TimeoutException.class, () -> scan.get(500, TimeUnit.MILLISECONDS));
            own.child().start();
            assertEquals(0, scan.get().length);
        }
    }

    @Test
    void aConnectionServesOnlyItsOwnKey() throws Exception {
        PasswordCredential credential = new PasswordCredential("other", "key".toCharArray());
        Subject subject = new Subject(true, Set.of(), Set.of(), Set.of(credential));
        assertSame(pooled, managed.matchManagedConnections(Set.of(pooled), subject, null));
        credential.setManagedConnectionFactory(managed);
        assertNull(managed.matchManagedConnections(Set.of(pooled), subject, null));
        assertThrows(JMSException.class, () -> bound.createConnection("other", "key"));
    }

    @Test
    void theTimeoutIsTheManagersOrElseTheProperty() throws Exception {
        assertEquals(600, resource.getTransactionTimeout());
        resource.setTransactionTimeout(5);
        assertEquals(5, resource.getTransactionTimeout());
        managed.setTransactionTimeout("5m");
        assertThrows(InvalidPropertyException.class, () -> managed.createConnectionFactory((from, login) -> null));
    }

    @Test
    void contextsShareTheClientIdAndRefuseWhatJakartaEeForbids() {
        try (JMSContext first = bound.createContext(); JMSContext second = bound.createContext()) {
            assertEquals("shop", second.getClientID());
            assertThrows(JMSRuntimeException.class, () -> first.createContext(JMSContext.AUTO_ACKNOWLEDGE));
            JMSConsumer consumer = first.createConsumer(queue);
            assertThrows(JMSRuntimeException.class, () -> consumer.setMessageListener(message -> { }));
        }
    }
}

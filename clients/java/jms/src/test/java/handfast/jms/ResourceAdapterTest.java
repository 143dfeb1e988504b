package handfast.jms;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import handfast.TestXid;
import jakarta.jms.Message;
import jakarta.jms.MessageListener;
import jakarta.resource.ResourceException;
import jakarta.resource.spi.InvalidPropertyException;
import jakarta.resource.spi.endpoint.MessageEndpoint;
import jakarta.resource.spi.endpoint.MessageEndpointFactory;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.util.Hashtable;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import javax.naming.Context;
import javax.naming.spi.InitialContextFactory;
import javax.transaction.xa.XAException;
import javax.transaction.xa.XAResource;
import javax.transaction.xa.Xid;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Makes the calls of an application server. The real one runs in .ci/app-servers.sh. */
class ResourceAdapterTest extends ServerFixture {
    private static final class EJBComponentUnavailableException extends RuntimeException {
        private static final long serialVersionUID = 1;
    }

    /**
     * Commits whatever {@code onMessage} has thrown, as WildFly does outside of its transaction interceptor. Without a
     * resource, {@code beforeDelivery} and {@code afterDelivery} throw, because Liberty would log errors.
     */
    private final class Endpoint implements MessageEndpoint, MessageListener {
        private final Xid xid = TestXid.fresh();
        private final XAResource resource;

        Endpoint(XAResource resource) {
            this.resource = resource;
        }

        @Override
        public void beforeDelivery(Method method) throws ResourceException {
            try {
                resource.start(xid, XAResource.TMNOFLAGS);
            } catch (XAException error) {
                throw new ResourceException(error);
            }
        }

        @Override
        public void onMessage(Message message) {
            RuntimeException failure = failures.poll();
            if (failure != null) {
                throw failure;
            }
            seen.add(message);
        }

        @Override
        public void afterDelivery() throws ResourceException {
            try {
                resource.end(xid, XAResource.TMSUCCESS);
                resource.commit(xid, true);
            } catch (XAException error) {
                throw new ResourceException(error);
            }
        }

        @Override
        public void release() { }
    }

    /** The server's JNDI context. */
    public static final class Names implements InitialContextFactory {
        private static final Map<String, Object> BOUND = new ConcurrentHashMap<>();

        @Override
        public Context getInitialContext(Hashtable<?, ?> environment) {
            Class<?>[] types = {Context.class};
            return (Context) Proxy.newProxyInstance(getClass().getClassLoader(), types,
                (self, method, arguments) -> BOUND.get(arguments[0]));
        }
    }

    private final HandfastResourceAdapter adapter = new HandfastResourceAdapter();
    private final BlockingQueue<RuntimeException> failures = new LinkedBlockingQueue<>();
    private final BlockingQueue<Message> seen = new LinkedBlockingQueue<>();
    private HandfastActivationSpec spec = new HandfastActivationSpec();

    @BeforeEach
    void bind() {
        System.setProperty(Context.INITIAL_CONTEXT_FACTORY, Names.class.getName());
        Names.BOUND.put("factory", new HandfastConnectionFactory(url()));
    }

    private void activate(String destination, boolean transacted) throws ResourceException {
        spec.setConnectionFactoryLookup("factory");
        spec.setDestination(destination);
        spec.setMaxSession("3");
        Class<?>[] types = {MessageEndpointFactory.class};
        Object endpoints = Proxy.newProxyInstance(getClass().getClassLoader(), types, (self, method, arguments) ->
            switch (method.getName()) {
                case "createEndpoint" -> new Endpoint((XAResource) arguments[0]);
                case "isDeliveryTransacted" -> transacted;
                case "hashCode" -> System.identityHashCode(self);
                default -> method.invoke(this, arguments);
            });
        adapter.endpointActivation((MessageEndpointFactory) endpoints, spec);
    }

    @AfterEach
    void deactivate() {
        adapter.stop();
        System.clearProperty(Context.INITIAL_CONTEXT_FACTORY);
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void aFailedDeliveryComesAgainAndTheContainersRefusalDoesNotCount(boolean transacted) throws Exception {
        queue = newQueue(Map.of("retry", "1ms", "max-abandoned", "2"));
        failures.addAll(List.of(new EJBComponentUnavailableException(), new IllegalStateException("failed")));
        send(queue, "a");
        activate(queue.getQueueName(), transacted);
        assertDelivery("a", 3, seen.take());
        adapter.stop();
        assertEquals(0, count(queue));
    }

    @Test
    void aJobThatWaitsForItsRetryIsPassed() throws Exception {
        queue = newQueue(Map.of("retry", "1h", "order", "key"));
        failures.addAll(List.of(new IllegalStateException("retried at once"), new IllegalStateException("delayed")));
        send(queue, "bad");
        activate(queue.getQueueName(), true);
        await(() -> failures.isEmpty() && client.queue(queue.getQueueName()).locked() == 0);
        send(queue, "good");
        assertDelivery("good", 1, seen.take());
    }

    @ParameterizedTest
    @ValueSource(strings = {"unnamed", "NonDurable", "Durable"})
    void aTopicsMessageReachesTheBeanOnce(String kind) throws Exception {
        run("queue", "create", kind, "--topic");
        spec.setDestinationType("jakarta.jms.Topic");
        if (!kind.equals("unnamed")) {
            spec.setSubscriptionDurability(kind);
            spec.setSubscriptionName(kind);
            spec.setClientId("shop");
        }
        activate(kind, true);
        for (String text : List.of("a", "b")) {
            send(new HandfastTopic(kind), text);
            assertDelivery(text, 1, seen.take());
            assertNull(seen.poll(200, TimeUnit.MILLISECONDS));
        }
    }

    @Test
    void beansWhoseFactoriesHaveDifferentClientIdsEachGetACopy() throws Exception {
        run("queue", "create", "news", "--topic");
        for (String id : List.of("shop", "billing")) {
            HandfastManagedConnectionFactory managed = new HandfastManagedConnectionFactory();
            managed.setUrl(url());
            managed.setClientId(id);
            Names.BOUND.put("factory", new ContainerConnectionFactory(managed, null));
            spec = new HandfastActivationSpec();
            spec.setDestinationType("jakarta.jms.Topic");
            spec.setSubscriptionName("all");
            activate("news", true);
        }
        send(new HandfastTopic("news"), "a");
        assertDelivery("a", 1, seen.poll(WAIT, TimeUnit.MILLISECONDS));
        assertDelivery("a", 1, seen.poll(WAIT, TimeUnit.MILLISECONDS));
    }

    @Test
    void theDestinationMayBeAJndiName() throws Exception {
        Names.BOUND.put("java:/jms/orders", queue);
        send(queue, "a");
        activate("java:/jms/orders", true);
        assertDelivery("a", 1, seen.take());
    }

    @Test
    void badPropertiesFailTheDeployment() {
        assertThrows(InvalidPropertyException.class, () -> activate(null, true));
        spec.setMessageSelector("a = = 1");
        assertThrows(InvalidPropertyException.class, () -> activate(queue.getQueueName(), true));
    }
}

package handfast.junit;

import handfast.Subscription;
import handfast.spring.ManualListener;
import jakarta.jms.JMSException;
import jakarta.jms.Queue;
import jakarta.jms.Topic;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import java.util.TreeSet;
import javax.sql.DataSource;
import org.springframework.beans.BeanWrapper;
import org.springframework.beans.BeanWrapperImpl;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.context.ApplicationContext;
import org.springframework.jms.config.JmsListenerEndpointRegistry;
import org.springframework.jms.listener.MessageListenerContainer;
import org.springframework.jms.listener.adapter.ListenerExecutionFailedException;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ReflectionUtils;

/** The fixture of one Spring context, which has its definitions, its database and its listeners. */
final class SpringFixture extends HandfastFixture implements SmartInitializingSingleton {
    /** Leaves Handfast's listeners stopped. Those of a cached context would take the messages of other tests. */
    static final class Registry extends JmsListenerEndpointRegistry {
        @Override
        public void start() {
            getListenerContainers().stream().filter(each -> !ManualListener.supports(each) && each.isAutoStartup())
                .forEach(MessageListenerContainer::start);
        }
    }

    private final ApplicationContext context;
    private final List<ManualListener> opened = new ArrayList<>();
    private final List<Drain.Consumer> consumers = new ArrayList<>();

    SpringFixture(ApplicationContext context) {
        this.context = context;
    }

    /** Prepares the server also for what the application sends at its start. */
    @Override
    public void afterSingletonsInstantiated() {
        String file = context.getEnvironment().getProperty("handfast.definitions", "").strip();
        String resource = context.getEnvironment().getProperty("handfast.resource", "").strip();
        try {
            if (!file.isEmpty()) {
                definitions(context.getResource(file)::getContentAsByteArray);
            }
            if (!resource.isEmpty()) {
                addDatabase(resource, context.getBean(DataSource.class));
            }
            super.reset();
        } catch (Exception error) {
            throw new IllegalStateException("cannot prepare the test server: " + error.getMessage(), error);
        }
    }

    /** Asks the pool, because Testcontainers configures it without properties. */
    private void addDatabase(String resource, DataSource pool) throws SQLException {
        BeanWrapper settings = new BeanWrapperImpl(pool);
        String password = settings.isReadableProperty("password") ? (String) settings.getPropertyValue("password")
            : context.getEnvironment().getProperty("spring.datasource.password");
        try (Connection connection = pool.getConnection()) {
            String url = connection.getMetaData().getURL();
            String user = connection.getMetaData().getUserName();
            // MySQL's driver appends the client's host to the user, and MariaDB's adds a masked password to the URL.
            database(resource, url.replaceFirst("password=\\*\\*\\*&?", ""),
                url.startsWith("jdbc:mysql:") ? user.replaceFirst("@[^@]*$", "") : user, password);
        }
    }

    @Override
    void reset() throws Exception {
        closeListeners();
        super.reset();
        for (Registry registry : context.getBeanProvider(Registry.class)) {
            for (String id : new TreeSet<>(registry.getListenerContainerIds())) {
                if (ManualListener.supports(registry.getListenerContainer(id))) {
                    ManualListener listener = ManualListener.open(registry.getListenerContainer(id));
                    opened.add(listener);
                    consumers.add(new Drain.Consumer(queuesOf(listener), () -> deliverNext(listener)));
                }
            }
        }
    }

    /** A topic's listener subscribes now. It has no new queue if it shares the subscription of an earlier one. */
    private List<String> queuesOf(ManualListener listener) throws JMSException {
        if (listener.destination() instanceof Queue queue) {
            return List.of(queue.getQueueName());
        }
        String topic = ((Topic) listener.destination()).getTopicName();
        List<String> before = subscribers(topic);
        listener.subscribe();
        return subscribers(topic).stream().filter(queue -> !before.contains(queue)).toList();
    }

    private List<String> subscribers(String topic) {
        return client().subscriptions(topic).stream().map(Subscription::queue).toList();
    }

    private static boolean deliverNext(ManualListener listener) throws Exception {
        try {
            return listener.deliverNext();
        } catch (ListenerExecutionFailedException wrapper) {
            if (wrapper.getCause() != null) {
                ReflectionUtils.rethrowException(wrapper.getCause());
            }
            throw wrapper;
        }
    }

    @Override
    List<Drain.Consumer> listeners() {
        if (TransactionSynchronizationManager.isActualTransactionActive()) {
            throw new IllegalStateException("cannot drain in a transaction, whose messages are sent only if it "
                + "commits; remove @Transactional from the test");
        }
        if (consumers.isEmpty()) {
            throw new IllegalStateException(
                "there is no @JmsListener to run; call drain() in a test method whose context has one");
        }
        return consumers;
    }

    void closeListeners() {
        opened.forEach(ManualListener::close);
        opened.clear();
        consumers.clear();
    }
}

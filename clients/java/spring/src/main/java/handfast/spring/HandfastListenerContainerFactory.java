package handfast.spring;

import jakarta.jms.ConnectionFactory;
import java.lang.reflect.Method;
import java.util.Objects;
import java.util.Set;
import javax.sql.DataSource;
import org.springframework.aop.support.AopUtils;
import org.springframework.jms.config.DefaultJmsListenerContainerFactory;
import org.springframework.jms.config.JmsListenerEndpoint;
import org.springframework.jms.config.MethodJmsListenerEndpoint;
import org.springframework.jms.listener.DefaultMessageListenerContainer;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.annotation.AnnotationTransactionAttributeSource;

/**
 * Creates listener containers whose receives and sends commit together with a database, without JTA. Each call of a
 * listener runs in a transaction of the given manager, which {@code @Transactional} methods join. So do
 * {@code @SendTo}, and a {@code JmsTemplate} with the same connection factory, however that is wrapped.
 *
 * <p>The transaction has the isolation level, the timeout and the {@code readOnly} of the listener method's
 * {@code @Transactional}. Every exception of the listener rolls it back.
 */
public class HandfastListenerContainerFactory extends DefaultJmsListenerContainerFactory {
    private static final Set<Integer> JOINING = Set.of(TransactionDefinition.PROPAGATION_REQUIRED,
        TransactionDefinition.PROPAGATION_SUPPORTS, TransactionDefinition.PROPAGATION_MANDATORY);

    private final String resource;
    private final PlatformTransactionManager manager;
    private final DataSource dataSource;

    /**
     * Creates a factory for one database.
     *
     * @param connectionFactory a {@code HandfastConnectionFactory}, or a pool of its connections
     * @param resource the name under which the database is registered
     * @param transactionManager the database's own manager, such as a {@code JpaTransactionManager}
     * @param dataSource the data source of that manager
     */
    @SuppressWarnings("this-escape")
    public HandfastListenerContainerFactory(ConnectionFactory connectionFactory, String resource,
            PlatformTransactionManager transactionManager, DataSource dataSource) {
        this.resource = Objects.requireNonNull(resource, "resource");
        this.manager = Objects.requireNonNull(transactionManager, "transactionManager");
        this.dataSource = Objects.requireNonNull(dataSource, "dataSource");
        super.setConnectionFactory(Objects.requireNonNull(connectionFactory, "connectionFactory"));
        super.setSessionTransacted(true);
    }

    @Override
    protected final DefaultMessageListenerContainer createContainerInstance() {
        return new WithinContainer(resource, manager, dataSource);
    }

    @Override
    public DefaultMessageListenerContainer createListenerContainer(JmsListenerEndpoint endpoint) {
        WithinContainer container = (WithinContainer) super.createListenerContainer(endpoint);
        if (endpoint instanceof MethodJmsListenerEndpoint listener) {
            Method method = listener.getMostSpecificMethod();
            TransactionDefinition declared = new AnnotationTransactionAttributeSource(false)
                .getTransactionAttribute(method, AopUtils.getTargetClass(listener.getBean()));
            if (declared != null) {
                if (!JOINING.contains(declared.getPropagationBehavior())) {
                    throw new IllegalStateException(method + " must join the transaction of its message; "
                        + "remove the propagation from its @Transactional");
                }
                container.adopt(declared);
            }
        }
        return container;
    }
}

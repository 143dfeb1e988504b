package handfast.junit;

import java.util.List;
import org.springframework.beans.factory.support.BeanDefinitionRegistry;
import org.springframework.beans.factory.support.RootBeanDefinition;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.Ordered;
import org.springframework.jms.config.JmsListenerConfigUtils;
import org.springframework.test.context.ContextConfigurationAttributes;
import org.springframework.test.context.ContextCustomizer;
import org.springframework.test.context.ContextCustomizerFactory;
import org.springframework.test.context.MergedContextConfiguration;
import org.springframework.test.context.TestContext;
import org.springframework.test.context.TestExecutionListener;

/**
 * Adds a {@link SpringFixture} to each test context that has the starter. It needs no annotation, because the listeners
 * of a test without one would consume the messages of the developer's own server.
 */
final class SpringTestHooks implements ContextCustomizerFactory, TestExecutionListener, Ordered {
    private static final String STARTUP = "handfastStartup";
    private static final String FIXTURE = "handfastFixture";
    private static final String REGISTRY = JmsListenerConfigUtils.JMS_LISTENER_ENDPOINT_REGISTRY_BEAN_NAME;
    /** The reset precedes a test's transaction, which Spring begins at 4,000. */
    private static final int ORDER = 3_900;

    /** All instances are equal, so that tests still share their contexts. */
    private record Customizer() implements ContextCustomizer {
        @Override
        public void customizeContext(ConfigurableApplicationContext context, MergedContextConfiguration merged) {
            context.addBeanFactoryPostProcessor(factory -> {
                if (factory instanceof BeanDefinitionRegistry beans && beans.containsBeanDefinition(STARTUP)) {
                    // Creating the fixture redirects the clients, and so must precede all other beans.
                    SpringFixture fixture = new SpringFixture(context);
                    beans.removeBeanDefinition(STARTUP);
                    beans.registerBeanDefinition(FIXTURE, new RootBeanDefinition(SpringFixture.class, () -> fixture));
                    if (beans.containsBeanDefinition(REGISTRY)) {
                        beans.removeBeanDefinition(REGISTRY);
                        beans.registerBeanDefinition(REGISTRY, new RootBeanDefinition(SpringFixture.Registry.class));
                    }
                }
            });
        }
    }

    @Override
    public ContextCustomizer createContextCustomizer(Class<?> test, List<ContextConfigurationAttributes> attributes) {
        return new Customizer();
    }

    @Override
    public int getOrder() {
        return ORDER;
    }

    @Override
    public void beforeTestMethod(TestContext test) throws Exception {
        if (hasFixture(test)) {
            fixture(test).reset();
        }
    }

    @Override
    public void beforeTestExecution(TestContext test) throws Exception {
        if (hasFixture(test)) {
            fixture(test).resetIfTablesAreGone();
        }
    }

    @Override
    public void afterTestMethod(TestContext test) {
        if (hasFixture(test)) {
            fixture(test).closeListeners();
        }
    }

    private static boolean hasFixture(TestContext test) {
        return test.hasApplicationContext() && test.getApplicationContext().containsBean(FIXTURE);
    }

    private static SpringFixture fixture(TestContext test) {
        return test.getApplicationContext().getBean(FIXTURE, SpringFixture.class);
    }
}

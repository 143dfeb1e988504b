package handfast.boot;

import jakarta.jms.ConnectionFactory;
import org.springframework.beans.factory.DisposableBean;

/**
 * A bean that provides connections whose sends and receives join no listener and no transaction of the database. It is
 * not a {@code ConnectionFactory} itself, because Spring Boot and most applications expect only one such bean.
 */
public final class ImmediateSends implements DisposableBean {
    private final ConnectionFactory factory;

    ImmediateSends(ConnectionFactory factory) {
        this.factory = factory;
    }

    /** A template or gateway with this factory sends at once, unless its session is transacted. */
    public ConnectionFactory connectionFactory() {
        return factory;
    }

    @Override
    public void destroy() throws Exception {
        if (factory instanceof DisposableBean cache) {
            cache.destroy();
        }
    }
}

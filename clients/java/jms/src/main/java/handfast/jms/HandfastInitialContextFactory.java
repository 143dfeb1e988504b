package handfast.jms;

import jakarta.jms.ConnectionFactory;
import java.lang.reflect.Proxy;
import java.util.Hashtable;
import java.util.List;
import java.util.Map;
import java.util.regex.Pattern;
import javax.naming.Context;
import javax.naming.NameNotFoundException;
import javax.naming.OperationNotSupportedException;
import javax.naming.spi.InitialContextFactory;

/**
 * A read-only JNDI context for programs that look up their connection factory and destinations. Its names come from
 * the environment, usually from {@code jndi.properties}:
 *
 * <pre>
 * java.naming.factory.initial = handfast.jms.HandfastInitialContextFactory
 * java.naming.provider.url = http://127.0.0.1:1801
 * connectionFactory.jms/factory = http://127.0.0.1:1801
 * queue.jms/orders = orders
 * topic.jms/prices = prices
 * </pre>
 *
 * <p>{@code ConnectionFactory}, {@code XAConnectionFactory}, {@code dynamicQueues/NAME} and {@code dynamicTopics/NAME}
 * need no entry.
 */
public final class HandfastInitialContextFactory implements InitialContextFactory {
    private static final Pattern FACTORY = Pattern.compile("(XA)?(Queue|Topic)?ConnectionFactory");

    @Override
    public Context getInitialContext(Hashtable<?, ?> environment) {
        Hashtable<?, ?> entries = new Hashtable<>(environment);
        Class<?>[] interfaces = {Context.class};
        return (Context) Proxy.newProxyInstance(getClass().getClassLoader(), interfaces, (self, method, arguments) ->
            switch (method.getName()) {
                case "lookup", "lookupLink" -> lookup(entries, arguments[0].toString());
                case "getEnvironment" -> entries.clone();
                case "getNameInNamespace" -> "";
                case "close" -> null;
                case "equals" -> self == arguments[0];
                case "hashCode" -> System.identityHashCode(self);
                case "toString" -> "Handfast's JNDI context";
                default -> throw new OperationNotSupportedException("this context supports only lookup");
            });
    }

    private static Object lookup(Map<?, ?> entries, String name) throws NameNotFoundException {
        if (entries.get("queue." + name) instanceof String queue) {
            return new HandfastQueue(queue);
        }
        if (entries.get("topic." + name) instanceof String topic) {
            return new HandfastTopic(topic);
        }
        if (entries.get("connectionFactory." + name) instanceof String url) {
            return factory(entries, url);
        }
        if (FACTORY.matcher(name).matches()) {
            return factory(entries, (String) entries.get(Context.PROVIDER_URL));
        }
        if (name.startsWith("dynamicQueues/")) {
            return new HandfastQueue(name.substring(name.indexOf('/') + 1));
        }
        if (name.startsWith("dynamicTopics/")) {
            return new HandfastTopic(name.substring(name.indexOf('/') + 1));
        }
        throw new NameNotFoundException(name + " is not defined; add queue." + name + ", topic." + name
                + " or connectionFactory." + name + " to the environment");
    }

    private static ConnectionFactory factory(Map<?, ?> entries, String url) {
        HandfastConnectionFactory factory = new HandfastXAConnectionFactory(url);
        factory.setKey((String) entries.get(Context.SECURITY_CREDENTIALS));
        factory.setPrefetch(HandfastConnectionFactory.parsePrefetch(entries.get("prefetch")));
        factory.setDropExpired(Boolean.parseBoolean(String.valueOf(entries.get("dropExpired"))));
        if (entries.get("trustedPackages") instanceof String packages) {
            factory.setTrustedPackages(List.of(packages.split(",")));
        }
        return factory;
    }
}

package handfast.jms;

import java.util.Hashtable;
import java.util.List;
import javax.naming.Context;
import javax.naming.Name;
import javax.naming.RefAddr;
import javax.naming.Reference;
import javax.naming.StringRefAddr;
import javax.naming.spi.ObjectFactory;

/** Restores connection factories and destinations from the references that a JNDI provider has stored. */
public final class HandfastObjectFactory implements ObjectFactory {
    /** Returns a reference with the given pairs of name and value. Null values are left out. */
    static Reference reference(Class<?> type, String... pairs) {
        Reference reference = new Reference(type.getName(), HandfastObjectFactory.class.getName(), null);
        for (int i = 0; i < pairs.length; i += 2) {
            if (pairs[i + 1] != null) {
                reference.add(new StringRefAddr(pairs[i], pairs[i + 1]));
            }
        }
        return reference;
    }

    @Override
    public Object getObjectInstance(Object stored, Name name, Context context, Hashtable<?, ?> environment) {
        if (!(stored instanceof Reference reference)) {
            return null;
        }
        return switch (reference.getClassName()) {
            case "handfast.jms.HandfastQueue" -> new HandfastQueue(value(reference, "name"));
            case "handfast.jms.HandfastTopic" -> new HandfastTopic(value(reference, "name"));
            case "handfast.jms.HandfastConnectionFactory" -> configure(new HandfastConnectionFactory(), reference);
            case "handfast.jms.HandfastXAConnectionFactory" -> configure(new HandfastXAConnectionFactory(), reference);
            default -> null;
        };
    }

    private static Object configure(HandfastConnectionFactory factory, Reference reference) {
        factory.setUrl(value(reference, "url"));
        factory.setKey(value(reference, "key"));
        factory.setClientID(value(reference, "clientID"));
        factory.setPrefetch(HandfastConnectionFactory.parsePrefetch(value(reference, "prefetch")));
        factory.setDropExpired(Boolean.parseBoolean(value(reference, "dropExpired")));
        String packages = value(reference, "trustedPackages");
        if (packages != null) {
            factory.setTrustedPackages(List.of(packages.split(",")));
        }
        return factory;
    }

    private static String value(Reference reference, String name) {
        RefAddr address = reference.get(name);
        return address == null ? null : (String) address.getContent();
    }
}

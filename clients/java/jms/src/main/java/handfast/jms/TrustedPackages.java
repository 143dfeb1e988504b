package handfast.jms;

import jakarta.jms.MessageFormatException;
import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.io.ObjectInputFilter;
import java.io.ObjectInputStream;
import java.io.ObjectStreamClass;
import java.io.Serializable;
import java.util.ArrayList;
import java.util.List;

/**
 * Deserializes the bodies of object messages. Deserialization runs code of the classes that the sender names, so only
 * classes of these packages and their subpackages are read, and those directly in java.lang and java.util.
 */
record TrustedPackages(List<String> names) {
    static final TrustedPackages ALL = new TrustedPackages(List.of("*"));

    private static final int DEPTH_MAX = 200;

    Serializable deserialize(byte[] bytes) throws MessageFormatException {
        List<String> refusals = new ArrayList<>();
        ObjectInputFilter filter = item -> {
            String refusal = names.contains("*") ? null : refusal(item, bytes.length);
            if (refusal == null) {
                return ObjectInputFilter.Status.UNDECIDED;
            }
            refusals.add(refusal);
            return ObjectInputFilter.Status.REJECTED;
        };
        try (ObjectInputStream in = new ContextInput(bytes)) {
            in.setObjectInputFilter(ObjectInputFilter.merge(filter, in.getObjectInputFilter()));
            return (Serializable) in.readObject();
        } catch (IOException | ClassNotFoundException | RuntimeException error) {
            String reason = refusals.isEmpty() ? error.toString() : refusals.get(0);
            throw Errors.linked(new MessageFormatException("the object cannot be read: " + reason), error);
        }
    }

    private String refusal(ObjectInputFilter.FilterInfo item, int size) {
        // A hash table is allocated with spare capacity, so an array may be somewhat longer than the whole body.
        if (item.depth() > DEPTH_MAX || item.arrayLength() > 8L * size + 1024) {
            return "it is nested more than " + DEPTH_MAX + " deep, or has an array that is far longer than the body";
        }
        if (item.serialClass() == null) {
            return null;
        }
        // An array has the package of its elements, and a primitive type has java.lang.
        String name = item.serialClass().getPackageName();
        if (name.equals("java.lang") || name.equals("java.util")
                || names.stream().anyMatch(trusted -> name.equals(trusted) || name.startsWith(trusted + "."))) {
            return null;
        }
        return item.serialClass().getTypeName() + " is not trusted; add \"" + name
                + "\" to the connection factory's trustedPackages";
    }

    /** Finds classes by the thread's context class loader, because a container may load the provider separately. */
    private static final class ContextInput extends ObjectInputStream {
        ContextInput(byte[] bytes) throws IOException {
            super(new ByteArrayInputStream(bytes));
        }

        @Override
        protected Class<?> resolveClass(ObjectStreamClass described) throws IOException, ClassNotFoundException {
            try {
                return Class.forName(described.getName(), false, Thread.currentThread().getContextClassLoader());
            } catch (ClassNotFoundException notThere) {
                return super.resolveClass(described);
            }
        }
    }
}

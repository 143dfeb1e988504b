package handfast.boot;

import jakarta.jms.Destination;
import jakarta.jms.TemporaryQueue;
import jakarta.jms.TemporaryTopic;
import java.util.List;
import java.util.function.Consumer;

/**
 * Refuses the consumers of listener containers that would not commit together with the database. The containers of
 * Camel and Spring Integration are not beans, so one is recognised by the stack of the thread that creates its
 * consumer.
 */
record OtherContainers(String resource) implements Consumer<Destination> {
    private static final List<String> CONTAINERS =
        List.of("org.springframework.jms.listener.", "org.apache.camel.component.sjms.consumer.");
    private static final String OWN = "handfast.spring.ListenerContainer";

    @Override
    public void accept(Destination destination) {
        if (destination instanceof TemporaryQueue || destination instanceof TemporaryTopic) {
            return;
        }
        // A listener that receives by itself has its container further down the stack.
        List<String> creators = StackWalker.getInstance().walk(frames -> frames
            .filter(frame -> frame.getMethodName().contains("Consumer")).map(StackWalker.StackFrame::getClassName)
            .toList());
        if (creators.stream().anyMatch(type -> CONTAINERS.stream().anyMatch(type::startsWith))
                && !creators.contains(OWN)) {
            throw new IllegalStateException("the listener container or Camel route of " + destination + " would not "
                + "commit together with " + resource + ". Use @JmsListener, or a container from "
                + "HandfastListenerContainerFactory.createContainer(). For separate transactions, give it the "
                + "connection factory of the bean ImmediateSends");
        }
    }
}

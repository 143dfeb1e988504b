package handfast.jms;

import jakarta.jms.JMSException;
import jakarta.jms.TemporaryQueue;

/** A temporary queue, as its creator or the receiver of a request sees it. */
final class JmsTemporaryQueue extends HandfastQueue implements TemporaryQueue {
    private static final long serialVersionUID = 1;

    private final transient Destinations destinations;

    JmsTemporaryQueue(String name, Destinations destinations) {
        super(name);
        this.destinations = destinations;
    }

    @Override
    public void delete() throws JMSException {
        destinations.deleteTemporary(getQueueName());
    }

    private Object writeReplace() {
        return new HandfastQueue(getQueueName());
    }
}

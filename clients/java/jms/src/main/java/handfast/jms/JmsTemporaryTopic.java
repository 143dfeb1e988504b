package handfast.jms;

import jakarta.jms.JMSException;
import jakarta.jms.TemporaryTopic;

/** A temporary topic, as its creator or the receiver of a request sees it. */
final class JmsTemporaryTopic extends HandfastTopic implements TemporaryTopic {
    private static final long serialVersionUID = 1;

    private final transient Destinations destinations;

    JmsTemporaryTopic(String name, Destinations destinations) {
        super(name);
        this.destinations = destinations;
    }

    @Override
    public void delete() throws JMSException {
        destinations.deleteTemporary(getTopicName());
    }

    private Object writeReplace() {
        return new HandfastTopic(getTopicName());
    }
}

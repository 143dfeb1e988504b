package handfast.jms;

import handfast.Handfast;
import handfast.PeekOptions;
import handfast.Received;
import jakarta.jms.IllegalStateException;
import jakarta.jms.JMSException;
import jakarta.jms.Message;
import jakarta.jms.Queue;
import jakarta.jms.QueueBrowser;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.Enumeration;
import java.util.List;
import java.util.NoSuchElementException;

/** Reads a queue page by page without receiving. Messages that are locked or not yet due do not appear. */
final class JmsBrowser implements QueueBrowser {
    private static final int PAGE = 100;
    /** A peek behind this place searches nothing. */
    private static final String LAST_PLACE = "0.999999999999999999";

    private final JmsSession session;
    private final Queue queue;
    private final String selector;
    private final PeekOptions first;
    private volatile boolean closed;

    JmsBrowser(JmsSession session, Queue queue, String selector) throws JMSException {
        this.session = session;
        this.queue = queue;
        this.selector = Selector.normalize(selector);
        Handfast client = session.connection().client();
        first = this.selector == null ? PeekOptions.first(PAGE)
                : PeekOptions.first(PAGE).withSelector(ArtemisProperties.translate(selector));
        if (this.selector != null) {
            // The check for a receive would refuse a selector on a queue in strict order.
            Errors.runChecked(() -> client.peek(queue.getQueueName(), first.after(LAST_PLACE)));
        }
    }

    private void checkOpen() throws IllegalStateException {
        session.checkOpen();
        if (closed) {
            throw new IllegalStateException("the browser is closed");
        }
    }

    @Override
    public Queue getQueue() throws JMSException {
        checkOpen();
        return queue;
    }

    @Override
    public String getMessageSelector() throws JMSException {
        checkOpen();
        return selector;
    }

    @Override
    public Enumeration<Message> getEnumeration() throws JMSException {
        checkOpen();
        Pages pages = new Pages();
        pages.fill();
        return pages;
    }

    @Override
    public void close() {
        closed = true;
    }

    private final class Pages implements Enumeration<Message> {
        private final Deque<Message> page = new ArrayDeque<>();
        /** Null at the end of the queue. */
        private PeekOptions next = first;

        void fill() throws JMSException {
            JmsConnection connection = session.connection();
            while (page.isEmpty() && next != null) {
                List<Received> found = Errors.checked(() -> connection.client().peek(queue.getQueueName(), next));
                next = found.isEmpty() ? null : next.after(found.get(found.size() - 1).place());
                for (Received received : found) {
                    JmsMessage message = MessageMapping.decode(received, 0, queue, connection);
                    message.delivered(null);
                    page.add(message);
                }
            }
        }

        @Override
        public boolean hasMoreElements() {
            if (closed || session.isClosed()) {
                return false;
            }
            Errors.runUnchecked(this::fill);
            return !page.isEmpty();
        }

        @Override
        public Message nextElement() {
            if (!hasMoreElements()) {
                throw new NoSuchElementException("the browser has no more messages");
            }
            return page.poll();
        }
    }
}

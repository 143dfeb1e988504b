package handfast.jms;

import jakarta.jms.BytesMessage;
import jakarta.jms.ConnectionMetaData;
import jakarta.jms.Destination;
import jakarta.jms.ExceptionListener;
import jakarta.jms.JMSConsumer;
import jakarta.jms.JMSContext;
import jakarta.jms.JMSException;
import jakarta.jms.JMSProducer;
import jakarta.jms.MapMessage;
import jakarta.jms.Message;
import jakarta.jms.ObjectMessage;
import jakarta.jms.Queue;
import jakarta.jms.QueueBrowser;
import jakarta.jms.StreamMessage;
import jakarta.jms.TemporaryQueue;
import jakarta.jms.TemporaryTopic;
import jakarta.jms.TextMessage;
import jakarta.jms.Topic;
import java.io.Serializable;
import java.util.concurrent.atomic.AtomicBoolean;

/** The JMSContext of the simplified API: a session, and a share in its connection. */
class SimpleContext implements JMSContext {
    private final JmsSession session;
    private final JmsConnection connection;
    private final AtomicBoolean closed = new AtomicBoolean();
    private volatile boolean autoStart = true;

    SimpleContext(JmsSession session) {
        this.session = session;
        connection = session.connection();
        connection.addContexts(1);
    }

    private JmsConnection connection() throws JMSException {
        session.checkOpen();
        return connection;
    }

    private JmsSession session() throws JMSException {
        connection().markUsed();
        return session;
    }

    private JMSConsumer consumer(Errors.Call<JmsConsumer> create) {
        return Errors.unchecked(() -> {
            JMSConsumer consumer = new SimpleConsumer(create.call());
            if (autoStart) {
                connection.start();
            }
            return consumer;
        });
    }

    @Override
    public void close() {
        Errors.runUnchecked(() -> {
            try {
                session.close();
            } finally {
                if (session.isClosed() && closed.compareAndSet(false, true) && connection.addContexts(-1) == 0) {
                    connection.close();
                }
            }
        });
    }

    @Override
    public JMSContext createContext(int mode) {
        return Errors.unchecked(() -> new SimpleContext(session().connection().openSession(Domain.BOTH, mode)));
    }

    @Override
    public JMSProducer createProducer() {
        return Errors.unchecked(() -> new SimpleProducer(session().createProducer(null)));
    }

    @Override
    public boolean getAutoStart() {
        Errors.runUnchecked(session::checkOpen);
        return autoStart;
    }

    @Override
    public void setAutoStart(boolean value) {
        Errors.runUnchecked(session::checkOpen);
        autoStart = value;
    }

    @Override
    public int getSessionMode() {
        return Errors.unchecked(session::getAcknowledgeMode);
    }

    @Override
    public boolean getTransacted() {
        return Errors.unchecked(session::getTransacted);
    }

    @Override
    public String getClientID() {
        return Errors.unchecked(() -> connection().getClientID());
    }

    @Override
    public void setClientID(String id) {
        Errors.runUnchecked(() -> connection().setClientID(id));
    }

    @Override
    public ConnectionMetaData getMetaData() {
        return Errors.unchecked(() -> connection().getMetaData());
    }

    @Override
    public ExceptionListener getExceptionListener() {
        return Errors.unchecked(() -> connection().getExceptionListener());
    }

    @Override
    public void setExceptionListener(ExceptionListener listener) {
        Errors.runUnchecked(() -> connection().setExceptionListener(listener));
    }

    @Override
    public void start() {
        Errors.runUnchecked(() -> connection().start());
    }

    @Override
    public void stop() {
        Errors.runUnchecked(() -> connection().stop());
    }

    @Override
    public void commit() {
        Errors.runUnchecked(() -> session().commit());
    }

    @Override
    public void rollback() {
        Errors.runUnchecked(() -> session().rollback());
    }

    @Override
    public void recover() {
        Errors.runUnchecked(() -> session().recover());
    }

    @Override
    public void acknowledge() {
        Errors.runUnchecked(() -> session().acknowledge());
    }

    @Override
    public Message createMessage() {
        return Errors.unchecked(() -> session().createMessage());
    }

    @Override
    public BytesMessage createBytesMessage() {
        return Errors.unchecked(() -> session().createBytesMessage());
    }

    @Override
    public MapMessage createMapMessage() {
        return Errors.unchecked(() -> session().createMapMessage());
    }

    @Override
    public StreamMessage createStreamMessage() {
        return Errors.unchecked(() -> session().createStreamMessage());
    }

    @Override
    public ObjectMessage createObjectMessage() {
        return Errors.unchecked(() -> session().createObjectMessage());
    }

    @Override
    public ObjectMessage createObjectMessage(Serializable object) {
        return Errors.unchecked(() -> session().createObjectMessage(object));
    }

    @Override
    public TextMessage createTextMessage() {
        return Errors.unchecked(() -> session().createTextMessage());
    }

    @Override
    public TextMessage createTextMessage(String text) {
        return Errors.unchecked(() -> session().createTextMessage(text));
    }

    @Override
    public Queue createQueue(String name) {
        return Errors.unchecked(() -> session().createQueue(name));
    }

    @Override
    public Topic createTopic(String name) {
        return Errors.unchecked(() -> session().createTopic(name));
    }

    @Override
    public TemporaryQueue createTemporaryQueue() {
        return Errors.unchecked(() -> session().createTemporaryQueue());
    }

    @Override
    public TemporaryTopic createTemporaryTopic() {
        return Errors.unchecked(() -> session().createTemporaryTopic());
    }

    @Override
    public QueueBrowser createBrowser(Queue queue) {
        return Errors.unchecked(() -> session().createBrowser(queue));
    }

    @Override
    public QueueBrowser createBrowser(Queue queue, String selector) {
        return Errors.unchecked(() -> session().createBrowser(queue, selector));
    }

    @Override
    public void unsubscribe(String name) {
        Errors.runUnchecked(() -> session().unsubscribe(name));
    }

    @Override
    public JMSConsumer createConsumer(Destination destination) {
        return consumer(() -> session().createConsumer(destination));
    }

    @Override
    public JMSConsumer createConsumer(Destination destination, String selector) {
        return consumer(() -> session().createConsumer(destination, selector));
    }

    @Override
    public JMSConsumer createConsumer(Destination destination, String selector, boolean noLocal) {
        return consumer(() -> session().createConsumer(destination, selector, noLocal));
    }

    @Override
    public JMSConsumer createDurableConsumer(Topic topic, String name) {
        return consumer(() -> session().createDurableConsumer(topic, name));
    }

    @Override
    public JMSConsumer createDurableConsumer(Topic topic, String name, String selector, boolean noLocal) {
        return consumer(() -> session().createDurableConsumer(topic, name, selector, noLocal));
    }

    @Override
    public JMSConsumer createSharedConsumer(Topic topic, String name) {
        return consumer(() -> session().createSharedConsumer(topic, name));
    }

    @Override
    public JMSConsumer createSharedConsumer(Topic topic, String name, String selector) {
        return consumer(() -> session().createSharedConsumer(topic, name, selector));
    }

    @Override
    public JMSConsumer createSharedDurableConsumer(Topic topic, String name) {
        return consumer(() -> session().createSharedDurableConsumer(topic, name));
    }

    @Override
    public JMSConsumer createSharedDurableConsumer(Topic topic, String name, String selector) {
        return consumer(() -> session().createSharedDurableConsumer(topic, name, selector));
    }
}

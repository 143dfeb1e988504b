package handfast.jms;

import jakarta.jms.CompletionListener;
import jakarta.jms.Destination;
import jakarta.jms.JMSException;
import jakarta.jms.JMSProducer;
import jakarta.jms.Message;
import java.io.Serializable;
import java.util.Collections;
import java.util.Map;
import java.util.Set;

/** The JMSProducer of the simplified API. */
final class SimpleProducer implements JMSProducer {
    private final JmsProducer producer;
    /** Has the properties and header fields that each message gets. */
    private final JmsMessage template = new JmsMessage();
    private CompletionListener listener;

    SimpleProducer(JmsProducer producer) {
        this.producer = producer;
    }

    private JMSProducer after(Errors.Action action) {
        Errors.runUnchecked(action);
        return this;
    }

    private void applyTemplate(Message message) throws JMSException {
        for (Map.Entry<String, Object> property : template.properties().entrySet()) {
            message.setObjectProperty(property.getKey(), property.getValue());
        }
        if (template.getJMSCorrelationID() != null) {
            message.setJMSCorrelationID(template.getJMSCorrelationID());
        }
        if (template.getJMSType() != null) {
            message.setJMSType(template.getJMSType());
        }
        if (template.getJMSReplyTo() != null) {
            message.setJMSReplyTo(template.getJMSReplyTo());
        }
    }

    @Override
    public JMSProducer send(Destination destination, Message message) {
        return after(() -> {
            if (message != null) {
                applyTemplate(message);
            }
            if (listener == null) {
                producer.send(destination, message);
            } else {
                producer.send(destination, message, listener);
            }
        });
    }

    @Override
    public JMSProducer send(Destination destination, String body) {
        return send(destination, new JmsTextMessage(body));
    }

    @Override
    public JMSProducer send(Destination destination, Map<String, Object> body) {
        JmsMapMessage message = new JmsMapMessage();
        if (body != null) {
            body.forEach((name, value) -> Errors.runUnchecked(() -> message.setObject(name, value)));
        }
        return send(destination, message);
    }

    @Override
    public JMSProducer send(Destination destination, byte[] body) {
        return send(destination, new JmsBytesMessage(body == null ? new byte[0] : body.clone()));
    }

    @Override
    public JMSProducer send(Destination destination, Serializable body) {
        Message message = Errors.unchecked(() -> new JmsObjectMessage(body));
        return send(destination, message);
    }

    @Override
    public CompletionListener getAsync() {
        return listener;
    }

    @Override
    public JMSProducer setAsync(CompletionListener value) {
        listener = value;
        return this;
    }

    @Override
    public JMSProducer clearProperties() {
        return after(template::clearProperties);
    }

    @Override
    public boolean propertyExists(String name) {
        return template.propertyExists(name);
    }

    @Override
    public Set<String> getPropertyNames() {
        return Collections.unmodifiableSet(template.properties().keySet());
    }

    @Override
    public boolean getDisableMessageID() {
        return Errors.unchecked(producer::getDisableMessageID);
    }

    @Override
    public JMSProducer setDisableMessageID(boolean value) {
        return after(() -> producer.setDisableMessageID(value));
    }

    @Override
    public boolean getDisableMessageTimestamp() {
        return Errors.unchecked(producer::getDisableMessageTimestamp);
    }

    @Override
    public JMSProducer setDisableMessageTimestamp(boolean value) {
        return after(() -> producer.setDisableMessageTimestamp(value));
    }

    @Override
    public int getDeliveryMode() {
        return Errors.unchecked(producer::getDeliveryMode);
    }

    @Override
    public JMSProducer setDeliveryMode(int value) {
        return after(() -> producer.setDeliveryMode(value));
    }

    @Override
    public int getPriority() {
        return Errors.unchecked(producer::getPriority);
    }

    @Override
    public JMSProducer setPriority(int value) {
        return after(() -> producer.setPriority(value));
    }

    @Override
    public long getTimeToLive() {
        return Errors.unchecked(producer::getTimeToLive);
    }

    @Override
    public JMSProducer setTimeToLive(long value) {
        return after(() -> producer.setTimeToLive(value));
    }

    @Override
    public long getDeliveryDelay() {
        return Errors.unchecked(producer::getDeliveryDelay);
    }

    @Override
    public JMSProducer setDeliveryDelay(long value) {
        return after(() -> producer.setDeliveryDelay(value));
    }

    @Override
    public String getJMSCorrelationID() {
        return template.getJMSCorrelationID();
    }

    @Override
    public JMSProducer setJMSCorrelationID(String value) {
        return after(() -> template.setJMSCorrelationID(value));
    }

    @Override
    public byte[] getJMSCorrelationIDAsBytes() {
        return template.getJMSCorrelationIDAsBytes();
    }

    @Override
    public JMSProducer setJMSCorrelationIDAsBytes(byte[] value) {
        return after(() -> template.setJMSCorrelationIDAsBytes(value));
    }

    @Override
    public String getJMSType() {
        return template.getJMSType();
    }

    @Override
    public JMSProducer setJMSType(String value) {
        return after(() -> template.setJMSType(value));
    }

    @Override
    public Destination getJMSReplyTo() {
        return template.getJMSReplyTo();
    }

    @Override
    public JMSProducer setJMSReplyTo(Destination value) {
        return after(() -> template.setJMSReplyTo(value));
    }

    @Override
    public boolean getBooleanProperty(String name) {
        return Errors.unchecked(() -> template.getBooleanProperty(name));
    }

    @Override
    public JMSProducer setProperty(String name, boolean value) {
        return after(() -> template.setBooleanProperty(name, value));
    }

    @Override
    public byte getByteProperty(String name) {
        return Errors.unchecked(() -> template.getByteProperty(name));
    }

    @Override
    public JMSProducer setProperty(String name, byte value) {
        return after(() -> template.setByteProperty(name, value));
    }

    @Override
    public short getShortProperty(String name) {
        return Errors.unchecked(() -> template.getShortProperty(name));
    }

    @Override
    public JMSProducer setProperty(String name, short value) {
        return after(() -> template.setShortProperty(name, value));
    }

    @Override
    public int getIntProperty(String name) {
        return Errors.unchecked(() -> template.getIntProperty(name));
    }

    @Override
    public JMSProducer setProperty(String name, int value) {
        return after(() -> template.setIntProperty(name, value));
    }

    @Override
    public long getLongProperty(String name) {
        return Errors.unchecked(() -> template.getLongProperty(name));
    }

    @Override
    public JMSProducer setProperty(String name, long value) {
        return after(() -> template.setLongProperty(name, value));
    }

    @Override
    public float getFloatProperty(String name) {
        return Errors.unchecked(() -> template.getFloatProperty(name));
    }

    @Override
    public JMSProducer setProperty(String name, float value) {
        return after(() -> template.setFloatProperty(name, value));
    }

    @Override
    public double getDoubleProperty(String name) {
        return Errors.unchecked(() -> template.getDoubleProperty(name));
    }

    @Override
    public JMSProducer setProperty(String name, double value) {
        return after(() -> template.setDoubleProperty(name, value));
    }

    @Override
    public String getStringProperty(String name) {
        return Errors.unchecked(() -> template.getStringProperty(name));
    }

    @Override
    public JMSProducer setProperty(String name, String value) {
        return after(() -> template.setStringProperty(name, value));
    }

    @Override
    public Object getObjectProperty(String name) {
        return Errors.unchecked(() -> template.getObjectProperty(name));
    }

    @Override
    public JMSProducer setProperty(String name, Object value) {
        return after(() -> template.setObjectProperty(name, value));
    }
}

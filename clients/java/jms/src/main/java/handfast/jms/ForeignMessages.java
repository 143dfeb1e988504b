package handfast.jms;

import jakarta.jms.BytesMessage;
import jakarta.jms.JMSException;
import jakarta.jms.MapMessage;
import jakarta.jms.Message;
import jakarta.jms.MessageEOFException;
import jakarta.jms.ObjectMessage;
import jakarta.jms.StreamMessage;
import jakarta.jms.TextMessage;
import java.util.Enumeration;

/** Copies the messages of other providers, which the specification requires a producer to accept. */
final class ForeignMessages {
    private ForeignMessages() {}

    /** Returns the message itself if it is ours, and otherwise a copy of all that an application can set. */
    static JmsMessage adopt(Message message) throws JMSException {
        if (message instanceof JmsMessage own) {
            return own;
        }
        JmsMessage copy = withBodyOf(message);
        copy.setJMSCorrelationID(message.getJMSCorrelationID());
        copy.setJMSReplyTo(message.getJMSReplyTo());
        copy.setJMSType(message.getJMSType());
        for (Enumeration<?> names = message.getPropertyNames(); names.hasMoreElements();) {
            String name = (String) names.nextElement();
            Object value = message.getObjectProperty(name);
            // Some providers attach properties of their own that have other types.
            if (!name.startsWith("JMS_") && !(value instanceof byte[])) {
                copy.setObjectProperty(name, value);
            }
        }
        return copy;
    }

    private static JmsMessage withBodyOf(Message message) throws JMSException {
        if (message instanceof TextMessage text) {
            return new JmsTextMessage(text.getText());
        }
        if (message instanceof ObjectMessage object) {
            return new JmsObjectMessage(object.getObject());
        }
        if (message instanceof BytesMessage bytes) {
            bytes.reset();
            byte[] content = new byte[Math.toIntExact(bytes.getBodyLength())];
            bytes.readBytes(content);
            bytes.reset();
            return new JmsBytesMessage(content);
        }
        if (message instanceof MapMessage map) {
            JmsMapMessage copy = new JmsMapMessage();
            for (Enumeration<?> names = map.getMapNames(); names.hasMoreElements();) {
                String name = (String) names.nextElement();
                copy.setObject(name, map.getObject(name));
            }
            return copy;
        }
        return message instanceof StreamMessage stream ? withValuesOf(stream) : new JmsMessage();
    }

    private static JmsMessage withValuesOf(StreamMessage stream) throws JMSException {
        JmsStreamMessage copy = new JmsStreamMessage();
        stream.reset();
        try {
            while (true) {
                copy.writeObject(stream.readObject());
            }
        } catch (MessageEOFException end) {
            stream.reset();
            return copy;
        }
    }
}

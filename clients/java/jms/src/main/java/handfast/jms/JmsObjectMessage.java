package handfast.jms;

import jakarta.jms.JMSException;
import jakarta.jms.MessageFormatException;
import jakarta.jms.ObjectMessage;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.ObjectOutputStream;
import java.io.Serializable;

/** A message whose body is a serialized object. It keeps only the bytes, so each read makes a new object. */
final class JmsObjectMessage extends JmsMessage implements ObjectMessage {
    private byte[] serialized;
    private TrustedPackages trusted;

    JmsObjectMessage(Serializable object) throws JMSException {
        setObject(object);
    }

    JmsObjectMessage(byte[] serialized, TrustedPackages trusted) {
        this.serialized = serialized;
        this.trusted = trusted;
    }

    /** Returns null if the message has no object. */
    byte[] serialized() {
        return serialized;
    }

    @Override
    public void setObject(Serializable object) throws JMSException {
        checkWritable();
        ByteArrayOutputStream bytes = new ByteArrayOutputStream();
        try (ObjectOutputStream out = new ObjectOutputStream(bytes)) {
            out.writeObject(object);
        } catch (IOException error) {
            throw Errors.linked(new MessageFormatException("the object cannot be serialized: " + error), error);
        }
        serialized = object == null ? null : bytes.toByteArray();
        // These bytes come from the application itself.
        trusted = TrustedPackages.ALL;
    }

    @Override
    public Serializable getObject() throws JMSException {
        return serialized == null ? null : trusted.deserialize(serialized);
    }

    @Override
    Object body() throws JMSException {
        return getObject();
    }

    @Override
    public void clearBody() {
        super.clearBody();
        serialized = null;
    }
}

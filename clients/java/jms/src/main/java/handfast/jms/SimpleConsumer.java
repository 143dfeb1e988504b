package handfast.jms;

import jakarta.jms.JMSConsumer;
import jakarta.jms.Message;
import jakarta.jms.MessageFormatException;
import jakarta.jms.MessageListener;

/** The JMSConsumer of the simplified API. */
final class SimpleConsumer implements JMSConsumer {
    private final JmsConsumer consumer;

    SimpleConsumer(JmsConsumer consumer) {
        this.consumer = consumer;
    }

    @Override
    public String getMessageSelector() {
        return Errors.unchecked(consumer::getMessageSelector);
    }

    @Override
    public MessageListener getMessageListener() {
        return Errors.unchecked(consumer::getMessageListener);
    }

    @Override
    public void setMessageListener(MessageListener listener) {
        Errors.runUnchecked(() -> consumer.setMessageListener(listener));
    }

    @Override
    public Message receive() {
        return Errors.unchecked(consumer::receive);
    }

    @Override
    public Message receive(long timeout) {
        return Errors.unchecked(() -> consumer.receive(timeout));
    }

    @Override
    public Message receiveNoWait() {
        return Errors.unchecked(consumer::receiveNoWait);
    }

    @Override
    public <T> T receiveBody(Class<T> type) {
        return receiveBody(type, 0);
    }

    @Override
    public <T> T receiveBodyNoWait(Class<T> type) {
        return receiveBody(type, -1);
    }

    @Override
    public <T> T receiveBody(Class<T> type, long timeout) {
        return Errors.unchecked(() -> consumer.receive(Deadline.ofTimeout(timeout), message -> {
            T body = message.getBody(type);
            if (body == null) {
                throw new MessageFormatException("the message has no body; use receive()");
            }
            return body;
        }));
    }

    @Override
    public void close() {
        consumer.close();
    }
}

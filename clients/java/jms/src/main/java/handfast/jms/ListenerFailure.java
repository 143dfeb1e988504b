package handfast.jms;

import jakarta.jms.JMSException;

/** Returns the message of a listener that has thrown, or has called {@code recover}. */
interface ListenerFailure {
    void giveBack(Delivery delivery) throws JMSException;
}

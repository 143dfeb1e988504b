package handfast.jms;

import handfast.Handfast;
import handfast.Message;
import handfast.SendOptions;
import jakarta.jms.JMSException;
import java.util.function.BooleanSupplier;

/** Hands a session's sends to an {@link OuterTransaction}. */
final class OuterSends extends Work {
    private final OuterTransaction outer;

    OuterSends(Handfast client, OuterTransaction outer) {
        super(client);
        this.outer = outer;
    }

    @Override
    boolean sendsInTransaction() {
        return true;
    }

    @Override
    boolean defersSends() {
        return true;
    }

    @Override
    BooleanSupplier watchLastSend() {
        return outer::isOpen;
    }

    @Override
    String send(String queue, Message message, SendOptions options, boolean timed) throws JMSException {
        Errors.runChecked(() -> outer.send(client, queue, message, options));
        return null;
    }
}

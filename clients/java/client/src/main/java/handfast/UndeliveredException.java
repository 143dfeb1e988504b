package handfast;

/** A message was sent, but it has not reached its queue or its receiver. */
public final class UndeliveredException extends HandfastException {
    private static final long serialVersionUID = 1;

    private final String messageId;
    private final String acknowledgmentClass;

    UndeliveredException(String text, String messageId, String acknowledgmentClass) {
        super(text, false, null);
        this.messageId = messageId;
        this.acknowledgmentClass = acknowledgmentClass;
    }

    /** Returns the ID of the message. */
    public String messageId() {
        return messageId;
    }

    /** Returns the failure, such as "ReachQueueTimeout". It is null if the message may yet arrive. */
    public String acknowledgmentClass() {
        return acknowledgmentClass;
    }
}

package handfast;

/** The events for which a sender can ask for an acknowledgment. See {@link Message#withAcknowledgments}. */
public enum Acknowledge {
    /** The message has reached its queue. */
    REACH(1),
    /** The receive of the message has committed. */
    RECEIVE(2),
    /** The message will not reach its queue, or will not be received. */
    FAILURES(4),
    ALL(7);

    private final int bits;

    Acknowledge(int bits) {
        this.bits = bits;
    }

    int bits() {
        return bits;
    }
}

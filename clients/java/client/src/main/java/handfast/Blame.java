package handfast;

/** Whether a rollback counts against the messages that the transaction has received. */
public enum Blame {
    /** The messages have not caused the failure. They return to their places, and nothing is counted. */
    NONE,
    /** The messages have caused the failure. It counts in {@link Received#attempts}. */
    MESSAGE,
    /** The messages can never be processed, and are dead-lettered at once. */
    REJECT,
    /** The cause is unknown. It counts in {@link Received#abandoned}. */
    UNKNOWN
}

package handfast;

/** A request did not get a usable response. */
public class RequestException extends HandfastException {
    private static final long serialVersionUID = 1;

    private final boolean mayHaveHappened;
    private String effect;

    RequestException(String text, boolean retryable, boolean mayHaveHappened, Throwable cause) {
        super(text, retryable, cause);
        this.mayHaveHappened = mayHaveHappened;
    }

    /** Returns whether the request may have had an effect. */
    public boolean mayHaveHappened() {
        return mayHaveHappened;
    }

    @Override
    public boolean isRetryable() {
        return effect == null && super.isRetryable();
    }

    @Override
    public String getMessage() {
        return effect == null ? super.getMessage() : super.getMessage() + "; " + effect;
    }

    /** Withdraws the advice to retry, and gives the reason. */
    RequestException notRetryable(String reason) {
        effect = effect == null ? reason : effect + "; " + reason;
        return this;
    }

    /** The same for a request outside of a transaction, if it may have taken effect. */
    RequestException notRetryableIfDone(String reason) {
        return mayHaveHappened ? notRetryable(reason) : this;
    }
}

package handfast

import (
	"errors"
	"fmt"
	"net/http"
	"time"

	"handfast.example/handfast/internal/api"
)

const retryAfterMax = 365 * 24 * time.Hour

// ErrInterrupted matches, with [errors.Is], the failure of a call that the worker has cancelled through no fault of its
// messages, as at the end of the grace period. It matches neither a timeout nor a handler that hangs.
var ErrInterrupted = errors.New("the worker has interrupted the call")

// Reject returns an error with which a handler rolls back, and dead-letters its message. It may be wrapped. The
// messages of a rejected batch are delivered again one by one.
func Reject(reason string) error { return rejection(reason) }

// RetryAfter returns an error with which a handler rolls back, and gets its messages again after the delay. It counts
// no failure, and may be wrapped. A delay below 0 or above 365 days gives an ordinary error.
func RetryAfter(delay time.Duration) error {
	if delay < 0 || delay > retryAfterMax {
		return fmt.Errorf("RetryAfter needs a delay from 0 to 365 days, not %s", delay)
	}
	return postponement(delay)
}

// Code returns the server's code for a refused request, such as QUEUE_FULL, and "" for any other error.
func Code(err error) string { return api.ProblemOf(err).Code }

type rejection string

func (r rejection) Error() string { return string(r) }

type postponement time.Duration

func (p postponement) Error() string {
	return "the handler asked for a retry after " + time.Duration(p).String()
}

// outage marks an error that no message has caused.
type outage struct{ error }

func (o outage) Unwrap() error { return o.error }

// errDelayed marks an error of the schema, whose retries the server spaces.
var errDelayed = errors.New("the messages are delayed")

// errConflict marks a deadlock or the like, after which the consumer receives again at once.
var errConflict = errors.New("the transaction has lost a conflict")

// errReleased fails the worker, because the pool's next user of that connection would commit nothing.
var errReleased = errors.New("a handler has ended its database's transaction, and the pool has a connection without " +
	"autocommit; remove that Commit or Rollback, and restart the process")

// scriptError marks an error of the server's SQL with its step.
type scriptError struct {
	error
	step string
}

func (s scriptError) Unwrap() error { return s.error }

// errEnded means that the database's transaction has rolled back while the handler ran, and that later statements may
// have committed by themselves. Another delivery would repeat them.
var errEnded = errors.New("the database's transaction has ended early, and rows may be stored")

// interruption marks the cause of a cancellation that counts nothing against the messages.
type interruption struct{ error }

func (i interruption) Unwrap() error { return i.error }

func (interruption) Is(target error) bool { return target == ErrInterrupted }

var errNotStarted error = interruption{errors.New("the handler was not started")}

func isPostponed(failure error) bool {
	return errors.As(failure, new(postponement)) || errors.Is(failure, errNotStarted)
}

func isOutage(failure error) bool { return errors.As(failure, new(outage)) || isUnavailable(failure) }

func isMalformed(err error) bool { return api.ProblemOf(err).Status == http.StatusBadRequest }

// isUnavailable tells whether the server, or a proxy before it, cannot serve a request for now.
func isUnavailable(err error) bool {
	status := api.ProblemOf(err).Status
	return errors.Is(err, api.ErrNoResponse) || status == http.StatusTooManyRequests || status >= http.StatusBadGateway
}

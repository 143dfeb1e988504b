package handfast

import (
	"database/sql/driver"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"handfast.example/handfast/internal/api"
)

const retryAfterMax = 365 * 24 * time.Hour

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
func Code(err error) string { return problemOf(err).Code }

type rejection string

func (r rejection) Error() string { return string(r) }

type postponement time.Duration

func (p postponement) Error() string {
	return "the handler asked for a retry after " + time.Duration(p).String()
}

// outage marks an error that no message has caused.
type outage struct{ error }

func (o outage) Unwrap() error { return o.error }

// errEnded means that the database's transaction has rolled back while the handler ran, and that later statements may
// have committed by themselves. Another delivery would repeat them.
var errEnded = errors.New("the database's transaction has ended early, and rows may be stored")

// verdict is the body of a rollback. It tells the server how to count a failure against the messages.
type verdict struct {
	Blame      string `json:"blame,omitempty"`
	Error      string `json:"error,omitempty"`
	RetryAfter string `json:"retry_after,omitempty"`
}

func judge(failure error, messages int) verdict {
	var delay postponement
	blame := "unknown"
	switch {
	case errors.Is(failure, errEnded):
		blame = "reject"
	case errors.As(failure, new(rejection)):
		if messages == 1 {
			blame = "reject"
		}
	case errors.As(failure, &delay):
		return verdict{RetryAfter: milliseconds(time.Duration(delay))}
	case isOutage(failure):
		blame = "outage"
	case hasState(failure, "22", "23"): // Invalid data, and constraints.
		blame = "message"
	}
	return verdict{Blame: blame, Error: fmt.Sprintf("%.1000s", failure)}
}

// isIntended tells whether a handler has asked for this rollback.
func isIntended(failure error) bool {
	return errors.As(failure, new(rejection)) || errors.As(failure, new(postponement))
}

func isOutage(failure error) bool {
	// The states are those of connections, a read-only database, conflicts, resources, locks and cancellations.
	return errors.As(failure, new(outage)) || errors.Is(failure, driver.ErrBadConn) || isUnavailable(failure) ||
		hasState(failure, "08", "25006", "40", "53", "55P03", "57")
}

// isUnavailable tells whether the server, or a proxy before it, cannot serve a request for now.
func isUnavailable(err error) bool {
	status := problemOf(err).Status
	return errors.Is(err, api.ErrNoResponse) || status == http.StatusTooManyRequests || status >= http.StatusBadGateway
}

// isListed compares an error with the server's list of outages. An entry is an SQLSTATE, optionally with a text.
func isListed(failure error, outages []string) bool {
	return slices.ContainsFunc(outages, func(entry string) bool {
		state, text, _ := strings.Cut(entry, " ")
		return state == stateOf(failure) && strings.Contains(failure.Error(), text)
	})
}

func hasState(err error, prefixes ...string) bool {
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(stateOf(err), prefix) })
}

// stateOf returns the SQLSTATE of an error of pgx or lib/pq, and "" for others.
func stateOf(err error) string {
	var statement interface{ SQLState() string }
	if errors.As(err, &statement) {
		return statement.SQLState()
	}
	return ""
}

// problemOf returns an empty problem if err is not a response.
func problemOf(err error) *api.Problem {
	problem := &api.Problem{}
	errors.As(err, &problem)
	return problem
}

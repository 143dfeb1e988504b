package handfast

import "time"

const (
	pauseMin = 100 * time.Millisecond
	pauseMax = 5 * time.Second
	// failuresMax is how many failures in a row that count nothing end RunUntilEmpty.
	failuresMax = 5
	// delayedForMax without a success lets a delayed message end it.
	delayedForMax = 15 * time.Second
)

// ending is how a consumer's receive, or its transaction, has ended.
type ending int

const (
	endingDone    ending = iota
	endingDelayed        // Nothing has counted, and the server spaces the retries.
	endingOutage
)

// action is what a consumer does next. The zero value receives at once.
type action struct {
	pause       time.Duration
	failsWorker bool
	// failures counts the outages since the last endingDone.
	failures int
}

// nextAction is the policy that the workers of all languages share, as in clients/conformance/vectors.
func nextAction(last action, ended ending, isOtherMessage, untilEmpty bool, delayedFor time.Duration) action {
	switch ended {
	case endingDone:
		return action{}
	case endingDelayed:
		return action{failsWorker: untilEmpty && delayedFor >= delayedForMax, failures: last.failures}
	}
	next := action{failures: last.failures + 1}
	switch {
	case untilEmpty && next.failures >= failuresMax:
		next.failsWorker = true
	case isOtherMessage:
		next.pause = pauseMin
	default:
		next.pause = min(max(2*last.pause, pauseMin), pauseMax)
	}
	return next
}

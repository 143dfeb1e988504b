package handfast

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"handfast.example/handfast/internal/api"
)

const (
	drainTimeout  = time.Minute
	deliveriesMax = 100
	// A message that so many rounds in a row have not received is locked, or matches no selector.
	idleRoundsMax = 20
	idlePause     = 50 * time.Millisecond
)

// Drain is for tests, and needs a server that runs with --for-tests. It calls the handlers one at a time until their
// queues are empty, without retry delays and rate limits. Scheduled messages and unselected ones stay.
//
// It returns the first error of a handler other than [Reject] and [RetryAfter]. It also fails after 100 deliveries of
// one message, and after a minute unless ctx has a deadline.
func (w *Worker) Drain(ctx context.Context) error {
	if err := w.check(); err != nil {
		return err
	}
	if _, hasDeadline := ctx.Deadline(); !hasDeadline {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, drainTimeout)
		defer cancel()
	}
	deliveries := map[string]int{}
	for idleRounds := 0; ; {
		waiting, err := w.settle(ctx)
		if err != nil || len(waiting) == 0 {
			return err
		}
		idleRounds++
		for _, h := range waiting {
			hasDelivered, err := w.deliverAvailable(ctx, h, deliveries)
			switch {
			case err != nil:
				return err
			case hasDelivered:
				idleRounds = 0
			case idleRounds == idleRoundsMax && h.Selector == "":
				return fmt.Errorf("%s has a message that Drain cannot receive; end the transaction that holds it", h.queue)
			}
		}
		if idleRounds == idleRoundsMax {
			return nil
		} else if idleRounds > 0 {
			time.Sleep(idlePause)
		}
	}
}

// settle ends the retry delays, and returns the handlers whose queues have messages.
func (w *Worker) settle(ctx context.Context) (waiting []handler, err error) {
	for _, h := range w.handlers {
		var backlog struct{ Messages int }
		body, _ := json.Marshal(map[string][]string{"queues": {h.queue}})
		_, err = w.client.server.Do(ctx, api.Request{Path: "/test/settle", Body: body}, &backlog)
		switch {
		case Code(err) == "NOT_FOUND":
			return nil, errors.New("Drain needs a test server; start one with: handfast serve --for-tests")
		case err != nil:
			return nil, err
		case backlog.Messages > 0:
			waiting = append(waiting, h)
		}
	}
	return waiting, nil
}

// deliverAvailable tells whether there was a message, and counts each delivery by the message's id.
func (w *Worker) deliverAvailable(ctx context.Context, h handler, deliveries map[string]int) (bool, error) {
	for hasDelivered := false; ctx.Err() == nil; hasDelivered = true {
		tx, batch, err := w.client.receive(h, 0)
		if len(batch) == 0 {
			return hasDelivered, err
		}
		ids, err := w.deliver(ctx, h, tx, batch, func() {})
		if isIntended := errors.As(err, new(rejection)) || isPostponed(err); err != nil && !isIntended {
			return hasDelivered, err
		}
		for _, id := range ids {
			if deliveries[id]++; deliveries[id] == deliveriesMax {
				return true, fmt.Errorf("message %s of %s was delivered %d times", id, h.queue, deliveriesMax)
			}
		}
	}
	return false, fmt.Errorf("%s is not empty yet: %w", h.queue, ctx.Err())
}

package handfast

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"time"
)

const (
	// A stop waits for the receives, because a cancelled one could leave a message locked until its timeout.
	receiveWait = 2 * time.Second
	backoffMin  = 100 * time.Millisecond
	backoffMax  = 5 * time.Second
)

// Worker runs the functions that [Handle] and [HandleBatch] have registered.
type Worker struct {
	// Logger reports failures and outages. The default is [slog.Default].
	Logger   *slog.Logger
	client   *Client
	handlers []handler
}

// NewWorker returns a worker without handlers.
func NewWorker(client *Client) *Worker { return &Worker{client: client} }

// Run handles messages until ctx ends, lets the running handlers finish, and returns nil. It returns an error for a bad
// option. Any other failure is logged and retried, also a missing queue or permission.
func (w *Worker) Run(ctx context.Context) error { return w.run(ctx, false) }

// RunUntilEmpty is like [Worker.Run], but each handler stops when it has found no message for two seconds. A failed
// receive or an outage ends it with that error.
func (w *Worker) RunUntilEmpty(ctx context.Context) error { return w.run(ctx, true) }

func (w *Worker) run(ctx context.Context, untilEmpty bool) error {
	err := w.check()
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	results, consumers := make(chan error), 0
	for _, h := range w.handlers {
		for range h.Concurrency {
			consumers++
			go func() { results <- w.consume(ctx, h, untilEmpty) }()
		}
	}
	for range consumers {
		if err = cmp.Or(err, <-results); err != nil {
			stop()
		}
	}
	return err
}

func (w *Worker) check() error {
	if len(w.handlers) == 0 {
		return errors.New("the worker has no handler; register one with Handle")
	}
	for _, h := range w.handlers {
		if err := h.check(); err != nil {
			return fmt.Errorf("the handler of %q: %w", h.queue, err)
		}
	}
	return nil
}

func (w *Worker) consume(ctx context.Context, h handler, untilEmpty bool) error {
	var delay backoff
	for ctx.Err() == nil {
		ids, err := w.deliver(ctx, h, receiveWait)
		isBlocked := err != nil && (len(ids) == 0 || isOutage(err))
		isMalformed := len(ids) == 0 && problemOf(err).Status == http.StatusBadRequest
		switch {
		case isMalformed || isBlocked && untilEmpty:
			return fmt.Errorf("the handler of %q: %w", h.queue, err)
		case isBlocked:
			w.logger().Warn("cannot handle messages for now", "queue", h.queue, "error", err)
			delay.wait(ctx)
			continue
		case err != nil && !errors.As(err, new(postponement)):
			w.logger().Error("a handler has failed", "queue", h.queue, "messages", ids, "error", err)
		case len(ids) == 0 && untilEmpty:
			return nil
		}
		delay = 0
	}
	return nil
}

func (w *Worker) logger() *slog.Logger { return cmp.Or(w.Logger, slog.Default()) }

// backoff is the last of a series of pauses, which double.
type backoff time.Duration

func (b *backoff) wait(ctx context.Context) {
	pause := min(max(2*time.Duration(*b), backoffMin), backoffMax)
	*b = backoff(pause)
	select {
	case <-time.After(pause):
	case <-ctx.Done():
	}
}

package handfast

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// A stop waits for the receives, because a cancelled one could leave a message locked until its lease ends.
	receiveWait = 2 * time.Second
	// waitAfterDelay outlasts the wait of a delayed message (P190), so that RunUntilEmpty does not miss it.
	waitAfterDelay = 5 * time.Second
	// stuckWait is how long a stuck worker waits for its other handlers. The server holds the message for ten seconds.
	stuckWait = 5 * time.Second
)

// Worker runs the functions that [Handle] and [HandleBatch] have registered.
type Worker struct {
	// Logger reports failures and outages. The default is [slog.Default].
	Logger *slog.Logger
	// Grace is how long the running handlers may go on after the context of Run has ended. Then their contexts are
	// cancelled, and their messages return without a counted failure. Zero means no limit.
	Grace time.Duration
	// Around encloses each call: the adapter, the handler and the commit. It calls next once, with ctx or a context
	// derived from it. It sees every failure, but cannot change the result. An error before next fails the messages.
	Around func(ctx context.Context, queue string, messages []Received, next func(context.Context) error) error

	client   *Client
	handlers []handler
	running  runningCalls
}

// NewWorker returns a worker without handlers.
func NewWorker(client *Client) *Worker {
	return &Worker{client: client, running: runningCalls{byMessage: map[messageKey]*call{}}}
}

// Run handles messages until ctx ends, lets the running handlers finish, and returns nil. It returns an error for a bad
// option, and if a handler still blocks its message after twice its timeout; end the process then. Any other failure is
// logged and retried, also a missing queue or permission.
func (w *Worker) Run(ctx context.Context) error { return w.run(ctx, false) }

// RunUntilEmpty is like [Worker.Run], but stops when no handler has had a message for two seconds. Five failed receives
// or outages in a row end it with the last error, as do 15 seconds of errors of the schema. It goes on while messages
// wait behind a failed one, and fails if one has waited for two minutes.
func (w *Worker) RunUntilEmpty(ctx context.Context) error { return w.run(ctx, true) }

func (w *Worker) run(ctx context.Context, untilEmpty bool) error {
	err := w.check()
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	idle := &idleness{emptyBefore: make([]atomic.Int64, len(w.handlers))}
	idle.heldUp.ids = make([]string, len(w.handlers))
	consumers := 0
	for _, h := range w.handlers {
		consumers += h.Concurrency
	}
	results := make(chan error, consumers)
	var goroutines sync.WaitGroup
	for index, h := range w.handlers {
		group := &consumerGroup{worker: w, handler: h, index: index, idle: idle, untilEmpty: untilEmpty, stop: stop,
			results: results, goroutines: &goroutines, turns: make(chan struct{}, idleReceivesMax)}
		for range h.Concurrency {
			group.start(ctx)
		}
	}
	var leave <-chan time.Time
	for range consumers {
		select {
		case <-leave:
			return err
		case result := <-results:
			err = cmp.Or(err, result)
			stop(err)
			if errors.Is(result, errStuck) && leave == nil {
				w.running.interruptAll(errors.New("the worker has failed"))
				leave = time.After(stuckWait)
			}
		}
	}
	goroutines.Wait()
	return err
}

func (w *Worker) check() error {
	if len(w.handlers) == 0 {
		return errors.New("the worker has no handler; register one with Handle")
	}
	if w.Grace != 0 && w.Grace < time.Millisecond {
		return fmt.Errorf("Grace must be 0 or at least 1ms, not %s", w.Grace)
	}
	for _, h := range w.handlers {
		if err := h.check(); err != nil {
			return fmt.Errorf("the handler of %q: %w", h.queue, err)
		}
	}
	return nil
}

func (w *Worker) around(ctx context.Context, queue string, batch []Received,
	next func(context.Context) error) (err error) {
	if w.Around == nil {
		return next(ctx)
	}
	defer w.recoverAs(&err)
	return w.Around(ctx, queue, batch, next)
}

func (w *Worker) logger() *slog.Logger { return cmp.Or(w.Logger, slog.Default()) }

// sleep returns false if ctx ends first.
func sleep(ctx context.Context, duration time.Duration) bool {
	timer, end := context.WithTimeout(ctx, duration)
	defer end()
	<-timer.Done()
	return ctx.Err() == nil
}

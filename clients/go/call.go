package handfast

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// phase is how far a call has come.
type phase int

const (
	connecting      phase = iota // The adapter begins the database's transaction.
	working                      // The first step of a job runs, or its adapter begins the transaction.
	handling                     // The handler runs, or is about to.
	committing                   // The handler has returned, and the database's transaction ends.
	awaitingOutcome              // The server is asked to commit.
	concluded                    // Only the rest of the hook remains.
)

// call is one run of the hook, the adapter, the handler and the commit. It has a goroutine of its own, which the worker
// can leave behind if the handler ignores its context.
type call struct {
	worker  *Worker
	handler handler
	tx      *Tx
	batch   []Received
	// ids are those of batch, which the handler may change.
	ids      []string
	deadline time.Time
	enlisted atomic.Pointer[enlisted]
	// stop ends when the worker begins to stop, and ctx when the call is cancelled.
	stop, ctx context.Context
	cancel    context.CancelCauseFunc

	mutex sync.Mutex
	phase phase
	// result may be read once done has ended.
	result   error
	done     context.Context
	markDone context.CancelFunc
	// givenUp is closed if the call outlasts its timeout.
	givenUp chan struct{}
}

// callKey finds the call in the context of its handler.
type callKey struct{}

// enter returns the cause of a cancellation that came first.
func (c *call) enter(next phase) error {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.phase = next
	return context.Cause(c.ctx)
}

func (c *call) isIn(phase phase) bool {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	return c.phase == phase
}

func (c *call) cancelBefore(phase phase, cause error) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if c.phase < phase {
		c.cancel(cause)
	}
}

// interrupt cancels the call without blame, unless its commit has begun.
func (c *call) interrupt(cause error) { c.cancelBefore(committing, interruption{cause}) }

func (c *call) run() {
	defer c.markDone()
	defer c.worker.running.remove(c)
	c.result = errors.New("the handler has ended its goroutine") // As t.Fatal does.
	hasRun, transacted := false, make(chan struct{})
	err := c.worker.around(c.ctx, c.handler.queue, c.batch, func(ctx context.Context) error {
		if !hasRun {
			hasRun = true
			go func() {
				defer close(transacted)
				c.result = c.transact(ctx)
			}()
		}
		select {
		case <-transacted:
			return c.result
		case <-c.givenUp:
			// The cause is not wrapped, so a hook that ignores ErrInterrupted still reports a hang.
			return fmt.Errorf("%v: %w", context.Cause(c.ctx), errHung)
		}
	})
	if !hasRun {
		c.result = cmp.Or(context.Cause(c.ctx), err, errors.New("Around has not called next"))
	} else if <-transacted; err != nil && c.result == nil {
		c.worker.logger().Error("Around has failed after the commit", "queue", c.handler.queue, "error", err)
	}
}

func (c *call) transact(ctx context.Context) (err error) {
	defer c.worker.recoverAs(&err)
	defer time.AfterFunc(max(c.handler.Timeout/10, poolWaitMin), c.limitConnecting).Stop()
	err = c.handler.run(context.WithValue(ctx, callKey{}, c), c)
	if errors.Is(err, errEnded) || errors.Is(err, errReleased) {
		return err
	} else if err != nil {
		// A cancellation comes first, because a driver may report it like an outage.
		return cmp.Or(context.Cause(c.ctx), err)
	}
	_ = c.enter(awaitingOutcome)
	defer c.enter(concluded)
	return c.awaitOutcome(c.tx.commit)
}

// handle runs the application's function. A cancelled call fails whatever that returns.
func (c *call) handle(function func() error) (err error) {
	if err := c.enter(handling); err != nil {
		return err
	}
	defer c.worker.recoverAs(&err)
	err = function()
	return cmp.Or(c.enter(committing), err, c.tx.sendError())
}

// awaitOutcome repeats a commit or a rollback until the server knows the outcome, or the worker stops. An earlier
// receive could overtake a message that is about to return.
func (c *call) awaitOutcome(end func() error) error {
	var retry action
	for {
		err := end()
		if !isUnavailable(err) || c.stop.Err() != nil {
			return err
		}
		c.worker.logger().Warn("the outcome of a transaction is not known yet", "transaction", c.tx.id, "error", err)
		retry = nextAction(retry, endingOutage, false, false, 0)
		sleep(c.stop, retry.pause)
	}
}

// rollBack returns the failure, marked as delayed or as an outage if the server has decided so.
func (c *call) rollBack(failure error) error {
	report, decided := c.reportOf(failure), rolledBack{}
	err := c.awaitOutcome(func() (err error) {
		decided, err = c.tx.rollBack(report)
		return err
	})
	if decided.Advice != "" {
		failure = fmt.Errorf("%w; %s", failure, decided.Advice)
	}
	if decided.Conflict {
		failure = fmt.Errorf("%w: %w", errConflict, failure)
	} else if decided.Delayed {
		failure = fmt.Errorf("%w: %w", errDelayed, failure)
	} else if cmp.Or(decided.Blame, report.Blame) == "outage" {
		failure = outage{failure}
	}
	return errors.Join(failure, err)
}

package handfast

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"handfast.example/handfast/internal/api"
)

// consumerGroup is shared by the goroutines of one handler, one for each unit of Concurrency.
type consumerGroup struct {
	worker     *Worker
	handler    handler
	index      int
	idle       *idleness
	untilEmpty bool
	stop       context.CancelCauseFunc
	// results gets one value for each unit of Concurrency. goroutines also counts the consumers that were replaced.
	results    chan<- error
	goroutines *sync.WaitGroup
	// turns has a value for each idle consumer that keeps a receive open at the server.
	turns chan struct{}
	// hasDelayed is set once the server has delayed a message.
	hasDelayed atomic.Bool
	// isRecovered is unset at the start, and after a request whose failure may have left a transaction open.
	isRecovered atomic.Bool
}

// idleReceivesMax lets one receive wait for a failed message, while the other passes it for all further consumers.
const idleReceivesMax = 2

var errReplaced = errors.New("another consumer has taken this one's place")

func (g *consumerGroup) start(ctx context.Context) {
	g.goroutines.Add(1)
	go func() {
		defer g.goroutines.Done()
		if err := g.consume(ctx); err != errReplaced {
			g.results <- err
		}
	}()
}

// consume returns when the whole worker is to stop, or with errReplaced.
func (g *consumerGroup) consume(ctx context.Context) error {
	var next action
	var lastMessage string
	var delayedSince time.Time
	log := g.worker.logger().With("queue", g.handler.queue)
	for isBusy := false; ctx.Err() == nil; {
		tx, batch, err := g.receive(ctx, isBusy)
		var ids []string
		message, isReplaced := "", false
		if isBusy = tx != nil; isBusy {
			message = batch[0].ID
			g.idle.begun.Add(1)
			ids, err = g.worker.deliver(ctx, g.handler, tx, batch, func() {
				// The successor of a lone consumer would pass the messages.
				if isReplaced = g.handler.Concurrency > 1; isReplaced {
					g.start(ctx)
				}
			})
			if errors.Is(err, errDelayed) {
				g.hasDelayed.Store(true)
				delayedSince = cmp.Or(delayedSince, time.Now())
			} else if !isOutage(err) {
				delayedSince = time.Time{}
			}
			if tx.mayBeOpen.Load() {
				g.isRecovered.Store(false)
			}
			g.idle.ended.Add(1)
		}
		ended := endingOf(err, isBusy)
		next = nextAction(next, ended, message != lastMessage, g.untilEmpty, time.Since(delayedSince))
		lastMessage = message
		switch {
		case isReplaced:
			log.Warn("messages have waited for their earlier run", "messages", ids, "error", err)
			return errReplaced
		case tx == nil && (isMalformed(err) || Code(err) == "NOT_HERE"), errors.Is(err, errStuck), next.failsWorker,
			errors.Is(err, errHeldUp), errors.Is(err, errReleased):
			return fmt.Errorf("the handler of %q: %w", g.handler.queue, err)
		case ended == endingOutage:
			log.Warn("cannot handle messages for now", "error", err)
			sleep(ctx, next.pause)
		case err == nil || isPostponed(err):
		case ended == endingDelayed, errors.Is(err, errConflict), errors.As(err, new(interruption)):
			log.Warn("messages return without a counted failure", "messages", ids, "error", err)
		default:
			log.Error("a handler has failed", "messages", ids, "error", err)
		}
	}
	return nil
}

func endingOf(err error, hasMessages bool) ending {
	switch {
	case errors.Is(err, errConflict):
		return endingDone
	case errors.Is(err, errDelayed):
		return endingDelayed
	case err != nil && !hasMessages, isOutage(err):
		return endingOutage
	}
	return endingDone
}

// receive waits for its turn, unless the consumer's last receive has brought messages. A backlog is thus received in
// parallel. It stops the worker if that runs until its queues are empty, and they are.
func (g *consumerGroup) receive(ctx context.Context, isBusy bool) (*Tx, []Received, error) {
	if !isBusy {
		g.turns <- struct{}{}
		defer func() { <-g.turns }()
	}
	if ctx.Err() != nil {
		return nil, nil, nil
	}
	ended, wait := g.idle.ended.Load(), receiveWait
	if g.untilEmpty && g.hasDelayed.Load() {
		wait = waitAfterDelay
	}
	if err := g.recoverOrder(ctx); err != nil || ctx.Err() != nil {
		return nil, nil, err
	}
	tx, batch, err := g.worker.client.receive(g.handler, wait)
	if err != nil {
		g.isRecovered.Store(false)
		return nil, nil, err
	}
	if len(batch) > 0 {
		return tx, batch, nil
	}
	g.idle.heldUp.note(g.index, tx.heldUp)
	if g.untilEmpty && g.idle.noteEmpty(g.index, ended) {
		var isHeldUp bool
		if isHeldUp, err = g.idle.heldUp.hasAny(g.worker.handlers); !isHeldUp {
			g.stop(nil)
		}
	}
	return nil, nil, err
}

// recoverOrder keeps a lone consumer from passing the messages of a transaction that it or its predecessor has left
// open (Q76).
func (g *consumerGroup) recoverOrder(ctx context.Context) error {
	if g.handler.Concurrency > 1 || g.isRecovered.Load() {
		return nil
	}
	request := api.Request{Path: queuePath(g.handler.queue) + "/recover?wait=" + milliseconds(recoverWait)}
	_, err := g.worker.client.server.Do(ctx, request, nil)
	// After a conflict, the transaction is another program's, without a lease. The receive reports other refusals.
	status := api.ProblemOf(err).Status
	if err == nil || ctx.Err() != nil || status == http.StatusConflict || status == http.StatusNotFound ||
		status == http.StatusBadRequest {
		g.isRecovered.Store(true)
		return nil
	}
	return err
}

// idleness finds the moment at which all of a worker's queues are empty together. A queue that was empty before a call
// ended must be asked again, because the call may have sent to it.
type idleness struct {
	// begun and ended count the calls.
	begun, ended atomic.Int64
	// emptyBefore has, for each handler, the number of the call that was next when its queue was last found empty.
	emptyBefore []atomic.Int64
	heldUp      heldUpMessages
}

// noteEmpty records a receive without a message, before which so many calls had ended. It tells whether all queues are
// empty.
func (i *idleness) noteEmpty(handler int, ended int64) bool {
	i.emptyBefore[handler].Store(ended + 1)
	for index := range i.emptyBefore {
		if i.emptyBefore[index].Load() != ended+1 {
			return false
		}
	}
	return i.begun.Load() == ended
}

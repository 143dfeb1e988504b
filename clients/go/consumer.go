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
			errors.Is(err, errHeldUp):
			return fmt.Errorf("the handler of %q: %w", g.handler.queue, err)
		case ended == endingOutage:
			log.Warn("cannot handle messages for now", "error", err)
			sleep(ctx, next.pause)
		case err == nil || isPostponed(err):
		case ended == endingDelayed, errors.As(err, new(interruption)):
			log.Warn("messages return without a counted failure", "messages", ids, "error", err)
		default:
			log.Error("a handler has failed", "messages", ids, "error", err)
		}
	}
	return nil
}

func endingOf(err error, hasMessages bool) ending {
	switch {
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
	tx, batch, err := g.worker.client.receive(g.handler, wait)
	if g.untilEmpty && tx == nil && err == nil && g.idle.noteEmpty(g.index, ended) {
		var isWaiting bool
		isWaiting, err = g.idle.waiting.hasAny(g.worker)
		if err == nil && !isWaiting && g.idle.noteEmpty(g.index, ended) {
			g.stop(nil)
		}
	}
	return tx, batch, err
}

// idleness finds the moment at which all of a worker's queues are empty together. A queue that was empty before a call
// ended must be asked again, because the call may have sent to it.
type idleness struct {
	// begun and ended count the calls.
	begun, ended atomic.Int64
	// emptyBefore has, for each handler, the number of the call that was next when its queue was last found empty.
	emptyBefore []atomic.Int64
	waiting     waitingMessages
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

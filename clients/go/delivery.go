package handfast

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"handfast.example/handfast/internal/api"
)

// gracePeriod is how long a handler may take to return after its timeout.
const gracePeriod = time.Second

var errHung = errors.New("the handler is still running, and has been given up")

// deliver runs one transaction, also if ctx ends meanwhile. It returns the ids of the messages that it has received.
func (w *Worker) deliver(ctx context.Context, h handler, wait time.Duration) (ids []string, err error) {
	tx, batch, err := w.client.receive(context.WithoutCancel(ctx), h, wait)
	if tx == nil {
		return nil, err
	}
	for _, message := range batch {
		ids = append(ids, message.ID)
	}
	failure := h.runWithTimeout(context.WithoutCancel(ctx), tx, batch)
	if failure == nil {
		return ids, w.awaitOutcome(ctx, tx, tx.commit)
	}
	rollBack := func() error { return tx.rollBack(judge(failure, len(batch))) }
	if errors.Is(failure, errHung) {
		// The outcome is unknown for as long as the handler keeps the database's transaction open.
		return ids, errors.Join(failure, rollBack())
	}
	return ids, errors.Join(failure, w.awaitOutcome(ctx, tx, rollBack))
}

// receive returns no transaction if no message arrives in time.
func (c *Client) receive(ctx context.Context, h handler, wait time.Duration) (tx *Tx, batch []Received, err error) {
	query := url.Values{"wait": {milliseconds(wait)}, "count": {strconv.Itoa(h.batch)}}
	if h.Selector != "" {
		query.Set("selector", h.Selector)
	}
	request := api.Request{Path: queuePath(h.queue) + "/receive?" + query.Encode()}
	// A transaction that the receive begins always has the default timeout.
	if h.Timeout != defaultTimeout {
		if tx, err = c.begin(ctx, min(wait+h.Timeout+gracePeriod, timeoutMax)); err != nil {
			return nil, nil, err
		}
		request.Header = http.Header{transactionHeader: {tx.id}}
	}
	var records []record
	header, err := c.server.Do(ctx, request, &records)
	if err == nil {
		batch, err = decode(records)
	}
	if len(batch) == 0 {
		if tx != nil {
			_ = tx.rollBack(verdict{}) // If this fails, the transaction times out.
		}
		return nil, nil, err
	}
	if tx == nil {
		tx = &Tx{client: c, id: header.Get(transactionHeader)}
	}
	tx.hasMessages = true
	return tx, batch, nil
}

// runWithTimeout leaves a handler behind that ignores its context, because a goroutine cannot be stopped.
func (h handler) runWithTimeout(ctx context.Context, tx *Tx, batch []Received) error {
	timeout := fmt.Errorf("the timeout of %s has passed", h.Timeout)
	ctx, cancel := context.WithTimeoutCause(ctx, h.Timeout, timeout)
	defer cancel()
	result := make(chan error, 1)
	go func() {
		err := errors.New("the handler has ended its goroutine") // As t.Fatal does.
		defer func() { result <- err }()
		err = h.run(ctx, tx, batch)
	}()
	limit := time.NewTimer(h.Timeout + gracePeriod)
	defer limit.Stop()
	select {
	case err := <-result:
		return err
	case <-limit.C:
		return fmt.Errorf("%w: %w", timeout, errHung)
	}
}

// awaitOutcome repeats a commit or a rollback until the server knows the outcome, or ctx ends. An earlier receive could
// overtake a message that is about to return.
func (w *Worker) awaitOutcome(ctx context.Context, tx *Tx, end func() error) error {
	var delay backoff
	for {
		err := end()
		if !isUnavailable(err) || ctx.Err() != nil {
			return err
		}
		w.logger().Warn("the outcome of a transaction is not known yet", "transaction", tx.id, "error", err)
		delay.wait(ctx)
	}
}

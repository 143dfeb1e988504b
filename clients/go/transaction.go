package handfast

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"handfast.example/handfast/internal/api"
)

const (
	transactionHeader = "Handfast-Transaction"
	idempotencyHeader = "Idempotency-Key"
)

// Tx is the transaction in which a handler has received its messages. It is safe for concurrent use, and ends when the
// handler returns.
type Tx struct {
	client      *Client
	id          string
	hasMessages bool
	// isHeld means that the server keeps the messages after the timeout, until the rollback.
	isHeld bool
	// heldUp is the message that the server has named, if the receive has found none.
	heldUp string
	// mayBeOpen means that the rollback has failed.
	mayBeOpen atomic.Bool
	stopping  <-chan struct{}
	// The server takes one request of a transaction at a time.
	sending    sync.Mutex
	failedSend error
	// rowsAt is the database's transaction, for as long as a handler works in it.
	rowsAt *enlisted
}

// Send sends the messages if the transaction commits. After an error it can only roll back.
//
// It runs a statement in the handler's transaction of the database, so that a rollback to a savepoint undoes it. So
// close the rows of a query first. Where the driver forbids concurrent statements, do not run one during a send.
func (tx *Tx) Send(ctx context.Context, queue string, messages ...Message) error {
	return tx.send(ctx, http.Header{}, queue, messages)
}

// SendOnce is like [Tx.Send], but sends nothing if equal messages with this id have committed within 24 hours.
// Different ones fail with the code ID_USED, or become dead letters if the id is taken after this call.
func (tx *Tx) SendOnce(ctx context.Context, id, queue string, messages ...Message) error {
	return tx.send(ctx, onceHeader(id), queue, messages)
}

func (tx *Tx) send(ctx context.Context, header http.Header, queue string, messages []Message) error {
	header.Set(transactionHeader, tx.id)
	tx.sending.Lock()
	defer tx.sending.Unlock()
	tx.failedSend = cmp.Or(tx.failedSend, ctx.Err())
	if tx.failedSend == nil {
		tx.failedSend = tx.sendInTurn(ctx, header, queue, messages)
	}
	return tx.failedSend
}

func (tx *Tx) sendInTurn(ctx context.Context, header http.Header, queue string, messages []Message) error {
	if tx.rowsAt == nil || len(messages) == 0 {
		return tx.client.send(tx.requestContext(ctx), header, queue, messages)
	}
	row, err := tx.rowsAt.writeRow(ctx)
	if err != nil {
		return err
	}
	path := fmt.Sprintf("/transactions/%s/messages?queue=%s&row=%d", tx.id, url.QueryEscape(queue), row)
	return tx.client.postMessages(tx.requestContext(ctx), header, path, messages)
}

// Stopping returns a channel that is closed when the worker begins to stop. The handler can still commit. A long job
// can save its progress then, or return [RetryAfter] with 0 to leave its message to another worker.
func (tx *Tx) Stopping() <-chan struct{} { return tx.stopping }

func (tx *Tx) sendError() error {
	tx.sending.Lock()
	defer tx.sending.Unlock()
	return tx.failedSend
}

func (c *Client) begin(ctx context.Context, timeout time.Duration) (*Tx, error) {
	header, err := c.server.Do(ctx, api.Request{Path: "/transactions?timeout=" + milliseconds(timeout)}, nil)
	if err != nil {
		return nil, err
	}
	return &Tx{client: c, id: header.Get(transactionHeader)}, nil
}

func (tx *Tx) commit() error { return tx.post(context.Background(), "/commit", nil) }

// rolledBack has what the server has decided from the causes of a report, if that had any.
type rolledBack struct {
	Blame, Advice     string
	Delayed, Conflict bool
}

func (tx *Tx) rollBack(failure report) (outcome rolledBack, err error) {
	body, _ := json.Marshal(failure) // A report has only strings.
	request := api.Request{Method: http.MethodDelete, Path: "/transactions/" + tx.id, Body: body}
	_, err = tx.client.server.Do(context.Background(), request, &outcome)
	tx.mayBeOpen.Store(err != nil)
	return outcome, err
}

// isUndecided waits up to five seconds for the outcome. It returns false if the server does not respond.
func (tx *Tx) isUndecided() bool {
	var known struct{ Outcome string }
	request := api.Request{Method: http.MethodGet, Path: "/transactions/" + tx.id}
	_, err := tx.client.server.Do(context.Background(), request, &known)
	return err == nil && known.Outcome == "undecided"
}

func (tx *Tx) post(ctx context.Context, route string, result any) error {
	_, err := tx.client.server.Do(tx.requestContext(ctx), api.Request{Path: "/transactions/" + tx.id + route}, result)
	return err
}

// requestContext lets a request finish if the transaction has received messages. At a cancelled request the server
// would roll back by itself, and not learn how to count the failure.
func (tx *Tx) requestContext(ctx context.Context) context.Context {
	if tx.hasMessages {
		return context.WithoutCancel(ctx)
	}
	return ctx
}

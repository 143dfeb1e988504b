// Package handfast commits messages together with the rows of a database.
//
// A web handler sends in its own database transaction with [Client.SendWithin]. A [Worker] receives the messages, and
// calls the functions that were registered with [Handle].
package handfast

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"
	"unicode"

	"handfast.example/handfast/internal/api"
)

const defaultTimeout = time.Minute

// Config names a server. Empty fields are read from the environment.
type Config struct {
	// URL can list a cluster's members and pin their CA, as in https://alpha:1801,beta:1801#sha256:...
	// The default is HANDFAST_SERVER, or else http://127.0.0.1:1801.
	URL string
	// Key is the user's API key. The default is HANDFAST_KEY, or the content of the file HANDFAST_KEY_FILE.
	Key string
}

// Client is safe for concurrent use, and need not be closed.
type Client struct {
	server *api.Server
}

// NewClient checks the configuration. The client connects when it is used.
func NewClient(config Config) (*Client, error) {
	key, keyFile := config.Key, ""
	if key == "" {
		key, keyFile = os.Getenv("HANDFAST_KEY"), os.Getenv("HANDFAST_KEY_FILE")
	}
	if key != "" && keyFile != "" {
		return nil, errors.New("HANDFAST_KEY and HANDFAST_KEY_FILE are both set; unset one of them")
	}
	server, err := api.New(cmp.Or(config.URL, os.Getenv("HANDFAST_SERVER"), "http://127.0.0.1:1801"), key, keyFile)
	if err != nil {
		return nil, err
	}
	return &Client{server}, nil
}

// Send sends all of the messages now, or none. They may have been sent despite an error, so use [Client.SendOnce] if
// you retry.
func (c *Client) Send(ctx context.Context, queue string, messages ...Message) error {
	return c.send(ctx, http.Header{}, queue, messages)
}

// SendOnce is like [Client.Send], but a repetition with the same id within 24 hours sends nothing.
func (c *Client) SendOnce(ctx context.Context, id, queue string, messages ...Message) error {
	return c.send(ctx, onceHeader(id), queue, messages)
}

// onceHeader adds quotation marks, which protect spaces at the ends. The server removes them.
func onceHeader(id string) http.Header { return http.Header{idempotencyHeader: {`"` + id + `"`}} }

// SendWithin sends the messages if and when your open transaction db commits. resource is the name under which its
// database is registered. After an error, roll db back. Give ctx a deadline, or a silent server holds db for 30
// seconds. With the context of a handler, db must be that handler's transaction.
//
// Each call takes one of the user's 500 open transactions until db ends, so pass many messages in one call.
func (c *Client) SendWithin(ctx context.Context, resource string, db Execer, queue string, messages ...Message) error {
	return c.sendWithin(ctx, resource, db, http.Header{}, queue, messages)
}

// SendOnceWithin is like [Client.SendWithin], with the id of [Tx.SendOnce].
func (c *Client) SendOnceWithin(
	ctx context.Context, resource string, db Execer, id, queue string, messages ...Message,
) error {
	return c.sendWithin(ctx, resource, db, onceHeader(id), queue, messages)
}

func (c *Client) sendWithin(
	ctx context.Context, resource string, db Execer, header http.Header, queue string, messages []Message,
) error {
	if len(messages) == 0 {
		return nil
	}
	if running, _ := ctx.Value(callKey{}).(*call); running != nil && running.done.Err() == nil &&
		(running.handler.resource != resource ||
			running.enlisted.Load() != nil && running.isIn(handling) && running.enlisted.Load().isOther(ctx, db)) {
		return fmt.Errorf("db is not the handler's transaction of the database %s, so these rows would repeat with "+
			"its message; register it with handfast.SQL or handfast.Within, and use its db", resource)
	}
	tx, err := c.begin(ctx, defaultTimeout)
	if err != nil {
		return err
	}
	e, err := tx.enlist(ctx, resource, db, url.Values{})
	if err == nil {
		err = e.run(ctx, func() error { return tx.send(ctx, header, queue, messages) })
	}
	if err != nil {
		// The response waits for the caller's rollback. If the request is lost, the transaction times out.
		go tx.rollBack(report{})
	}
	return err
}

// Peek returns up to 100 of a queue's first messages, and leaves them there.
func (c *Client) Peek(ctx context.Context, queue string) ([]Received, error) {
	var records []record
	request := api.Request{Method: http.MethodGet, Path: queuePath(queue) + "/messages"}
	if _, err := c.server.Do(ctx, request, &records); err != nil {
		return nil, err
	}
	return decode(records)
}

func (c *Client) send(ctx context.Context, header http.Header, queue string, messages []Message) error {
	return c.postMessages(ctx, header, queuePath(queue)+"/messages", messages)
}

func (c *Client) postMessages(ctx context.Context, header http.Header, path string, messages []Message) error {
	if id := header.Get(idempotencyHeader); strings.ContainsFunc(id, unicode.IsControl) {
		return fmt.Errorf("the id %q must not contain a control character", id[1:len(id)-1])
	}
	body, err := encode(messages)
	if err != nil || len(messages) == 0 {
		return err
	}
	header.Set("Content-Type", "application/vnd.handfast+json")
	_, err = c.server.Do(ctx, api.Request{Path: path, Header: header, Body: body}, nil)
	return err
}

func queuePath(queue string) string { return "/queues/" + url.PathEscape(queue) }

// milliseconds formats a duration for the server, and rounds it up.
func milliseconds(duration time.Duration) string {
	return fmt.Sprintf("%dms", (duration + time.Millisecond - 1).Milliseconds())
}

package main

import (
	"bytes"
	"context"
	"database/sql"
	"database/sql/driver"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
)

// Server is the address of a Handfast server, and the API key if it has users.
type Server struct {
	URL, Key string
}

// Transaction is a Handfast transaction that has received a message.
type Transaction struct {
	server Server
	path   string
	// The errors that the server lists as outages of the enlisted database, such as a missing table.
	outageErrors []string
}

// Problem is an error response of the server.
type Problem struct {
	Status       int
	Code, Detail string
	// After a failed prepare, these statements fail if the database's transaction has ended.
	statements
}

func (p *Problem) Error() string { return p.Detail }

// errEnded means that the database's transaction has rolled back while the body ran, and that later statements may have
// committed by themselves. Another delivery would repeat them.
var errEnded = errors.New("the database's transaction has ended early")

// Receive waits for a message and returns its body. The transaction is nil if none came.
func (s Server) Receive(ctx context.Context, queue string) (*Transaction, []byte, error) {
	var message struct {
		Body     string
		Encoding string `json:"body_encoding"`
	}
	header, err := s.request(ctx, "POST", "/queues/"+url.PathEscape(queue)+"/receive?wait=20s", nil, &message)
	id := header.Get("Handfast-Transaction")
	if err != nil || id == "" {
		return nil, nil, err
	}
	body := []byte(message.Body)
	if message.Encoding == "base64" {
		if body, err = base64.StdEncoding.DecodeString(message.Body); err != nil {
			return nil, nil, err
		}
	}
	return &Transaction{server: s, path: "/transactions/" + id}, body, nil
}

// Send sends a message if the transaction commits.
func (tx *Transaction) Send(ctx context.Context, queue string, body []byte) error {
	return tx.post(ctx, "/messages?queue="+url.QueryEscape(queue), body, nil)
}

// Run calls body in a transaction of the database that is registered as resource, and ends both transactions together.
func (tx *Transaction) Run(ctx context.Context, resource string, db *sql.DB, body func(*sql.Tx) error) error {
	failure := tx.inDatabase(ctx, resource, db, body)
	if failure == nil {
		return tx.post(context.WithoutCancel(ctx), "/commit", nil, nil)
	}
	cause, err := json.Marshal(map[string]string{"blame": tx.blame(failure), "error": failure.Error()})
	if err == nil {
		_, err = tx.server.request(context.WithoutCancel(ctx), "DELETE", tx.path, cause, nil)
	}
	return errors.Join(failure, err)
}

func (tx *Transaction) inDatabase(ctx context.Context, resource string, db *sql.DB, body func(*sql.Tx) error) error {
	connection, err := db.Conn(ctx)
	if err != nil {
		return err
	}
	defer connection.Close()
	// With ctx, database/sql could roll back during the prepare, which would look like a rollback in the body.
	t, err := connection.BeginTx(context.WithoutCancel(ctx), nil)
	if err != nil {
		return err
	}
	defer t.Rollback()
	var opening, closing statements
	if err := tx.post(ctx, "/enlist?resource="+url.QueryEscape(resource), nil, &opening); err != nil {
		return err
	}
	tx.outageErrors = opening.OutageErrors
	if err := opening.run(ctx, t); err != nil {
		return err
	}
	if err := body(t); err != nil {
		return err
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	// A cancellation comes too late from here on, because a statement that it ends would look like a failed one.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()
	var problem *Problem
	if err = tx.post(ctx, "/prepare", nil, &closing); err == nil {
		if err = closing.run(ctx, t); err == nil {
			return t.Commit()
		}
	} else if !errors.As(err, &problem) {
		return err
	} else if problem.Code != "MARKER_ABSENT" {
		if err = problem.run(ctx, t); err == nil {
			return problem
		}
	}
	// A conflict says nothing about the marker row, although the probe may work after it.
	if tx.blame(err) == "outage" {
		return err
	}
	// Without the marker row, the statements violate a constraint. A transaction that has merely failed refuses the probe.
	var statement interface{ SQLState() string }
	isViolation := errors.As(err, &statement) && statement.SQLState()[:2] == "23"
	if _, refusal := t.ExecContext(ctx, opening.Probe); refusal != nil && !isViolation {
		return err
	}
	return fmt.Errorf("%w: %w", errEnded, err)
}

// post waits for its response even after a cancellation, because the server refuses a rollback during another request.
func (tx *Transaction) post(ctx context.Context, route string, body []byte, result any) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	_, err := tx.server.request(context.WithoutCancel(ctx), "POST", tx.path+route, body, result)
	return err
}

// statements is the response to enlist and to prepare.
type statements struct {
	SQL          []string
	Probe        string
	OutageErrors []string `json:"outage_errors"`
}

func (s statements) run(ctx context.Context, t *sql.Tx) error {
	for _, statement := range s.SQL {
		if _, err := t.ExecContext(ctx, statement); err != nil {
			return err
		}
	}
	return nil
}

// blame tells the server how to count a failure against the message. With go-sql-driver/mysql, read the field SQLState
// of its MySQLError instead of the method, and compare its Number with the listed codes.
func (tx *Transaction) blame(failure error) string {
	var statement interface{ SQLState() string }
	var problem *Problem
	var network net.Error
	switch {
	case errors.Is(failure, errEnded):
		return "reject"
	case errors.As(failure, &statement):
		if slices.ContainsFunc(tx.outageErrors, func(entry string) bool {
			code, text, _ := strings.Cut(entry, " ")
			return code == statement.SQLState() && strings.Contains(failure.Error(), text)
		}) {
			return "outage"
		}
		switch statement.SQLState()[:2] {
		case "22", "23": // Invalid data, and constraints.
			return "message"
		case "08", "40", "53", "57": // Connections, conflicts, resources, and a shutdown.
			return "outage"
		}
	case errors.Is(failure, context.DeadlineExceeded): // It is a net.Error too, but the message may be its cause.
		return "unknown"
	case errors.Is(failure, context.Canceled), errors.Is(failure, driver.ErrBadConn), errors.As(failure, &network),
		errors.As(failure, &problem) && problem.Status >= http.StatusServiceUnavailable:
		return "outage"
	}
	return "unknown"
}

// request decodes the JSON of the response into result, unless that is nil.
func (s Server) request(ctx context.Context, method, path string, body []byte, result any) (http.Header, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, method, s.URL+"/v1"+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	if s.Key != "" {
		request.Header.Set("Authorization", "Bearer "+s.Key)
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode >= 300 {
		problem := &Problem{Status: response.StatusCode, Detail: response.Status}
		// The response of a proxy may not be JSON, and its status is the detail then.
		_ = json.NewDecoder(response.Body).Decode(problem)
		return nil, problem
	}
	if result == nil || response.StatusCode == http.StatusNoContent {
		return response.Header, nil
	}
	return response.Header, json.NewDecoder(response.Body).Decode(result)
}

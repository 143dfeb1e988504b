package main

import (
	"context"
	"database/sql"
	"errors"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
)

type message struct {
	Body                string
	Attempts, Abandoned int
}

// shop has new queues and a new table, at the server and the registered database "shop" that the environment names.
type shop struct {
	*testing.T
	server Server
	db     *sql.DB
}

type step = func(*sql.Tx) error

// stored is the rows, and the only message with its queue.
type stored struct {
	rows, queue string
	message     message
}

var (
	ctx      = context.Background()
	done     = stored{"lamp", "shipments", message{Body: "lamp"}}
	returned = stored{"", "orders", message{Body: "lamp", Abandoned: 1}}
)

func newShop(t *testing.T, orders ...string) shop {
	db, err := sql.Open("postgres", os.Getenv("DATABASE_URL"))
	s := shop{t, Server{URL: os.Getenv("HANDFAST_SERVER")}, db}
	s.must(nil, err)
	s.must(db.Exec("create table booking (body text check (body <> 'bad'))"))
	t.Cleanup(func() { s.must(db.Exec("drop table booking")) })
	for _, queue := range []string{"dead", "shipments", "orders"} {
		settings := map[string]string{"orders": `{"dead_letter": "dead", "retry": "1ms"}`}[queue]
		s.must(s.server.request(ctx, "PUT", "/queues/"+queue, []byte(settings), nil))
		t.Cleanup(func() { s.must(s.server.request(ctx, "DELETE", "/queues/"+queue+"?discard=true", nil, nil)) })
	}
	for _, order := range orders {
		s.must(s.server.request(ctx, "POST", "/queues/orders/messages", []byte(order), nil))
	}
	return s
}

func (s shop) must(_ any, err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// wantMessages waits for a message if it wants any, because one is locked while its failure is counted.
func (s shop) wantMessages(queue string, want ...message) {
	s.Helper()
	path := "/queues/" + queue + "/messages"
	if len(want) > 0 {
		path += "?wait=20s"
	}
	var got []message
	s.must(s.server.request(ctx, "GET", path, nil, &got))
	if !slices.Equal(got, want) {
		s.Errorf("%s has %v, want %v", queue, got, want)
	}
}

func (s shop) wantRows(want string) {
	s.Helper()
	var got string
	s.must(nil, s.db.QueryRow("select coalesce(string_agg(body, ' ' order by body), '') from booking").Scan(&got))
	if got != want {
		s.Errorf("the rows are %q, want %q", got, want)
	}
}

func (s shop) receive() *Transaction {
	s.Helper()
	tx, _, err := s.server.Receive(ctx, "orders")
	s.must(nil, err)
	return tx
}

// work is a body that books and ships a lamp, and then takes a last step.
func (s shop) work(tx *Transaction, last step) step {
	return func(t *sql.Tx) error {
		s.must(t.Exec("insert into booking values ('lamp')"))
		s.must(nil, tx.Send(ctx, "shipments", []byte("lamp")))
		return last(t)
	}
}

func (s shop) wantStored(want stored) {
	s.Helper()
	// The queues that are to be empty come last, because only a message can be awaited.
	s.wantMessages(want.queue, want.message)
	for _, queue := range []string{"orders", "shipments", "dead"} {
		var shown struct{ Messages int }
		s.must(s.server.request(ctx, "GET", "/queues/"+queue, nil, &shown))
		if queue != want.queue && shown.Messages != 0 {
			s.Errorf("%s has %d messages, want none", queue, shown.Messages)
		}
	}
	s.wantRows(want.rows)
}

// swallow runs these statements, and ignores their errors.
func swallow(statements ...string) step {
	return func(t *sql.Tx) error {
		for _, statement := range statements {
			_, _ = t.Exec(statement)
		}
		return nil
	}
}

func fail(*sql.Tx) error { return errors.New("a bug") }

func TestOrdersAreBookedAndShipped(t *testing.T) {
	s := newShop(t, "desk", "lamp")
	for range 2 {
		s.must(nil, book(ctx, s.server, s.db))
	}
	s.wantRows("desk lamp")
	s.wantMessages("orders")
	s.wantMessages("shipments", message{Body: "desk"}, message{Body: "lamp"})
}

func TestARefusedValueCountsAnAttempt(t *testing.T) {
	s := newShop(t, "bad")
	if err := book(ctx, s.server, s.db); err == nil || !strings.Contains(err.Error(), "check constraint") {
		t.Errorf("the error is %v", err)
	}
	s.wantMessages("orders", message{Body: "bad", Attempts: 1})
}

func TestAMissingColumnCountsNothing(t *testing.T) {
	s := newShop(t, "lamp")
	tx, _, err := s.server.Receive(ctx, "orders")
	s.must(nil, err)
	err = tx.Run(ctx, "shop", s.db, func(db *sql.Tx) error {
		_, err := db.Exec("insert into booking (email) values ('')")
		return err
	})
	if err == nil || !strings.Contains(err.Error(), "email") {
		t.Errorf("the error is %v", err)
	}
	s.wantMessages("orders", message{Body: "lamp"})
}

func TestAnUnreachableDatabaseCountsNothing(t *testing.T) {
	s := newShop(t, "lamp")
	away, err := sql.Open("postgres", "host="+t.TempDir())
	s.must(nil, err)
	if book(ctx, s.server, away) == nil {
		t.Error("the order is booked")
	}
	s.wantMessages("orders", message{Body: "lamp"})
}

func TestEventsInTheBody(t *testing.T) {
	dead := func(rows string) stored { return stored{rows, "dead", message{Body: "lamp", Attempts: 1}} }
	const later = "insert into booking values ('later')"
	for _, event := range []struct {
		name string
		last step
		want stored
	}{
		{"a swallowed error", swallow("insert into booking values ('bad')"), returned},
		// After these methods, database/sql refuses all statements, so no row can follow.
		{"Commit", (*sql.Tx).Commit, returned},
		{"Rollback", (*sql.Tx).Rollback, returned},
		{"a row after a refused COMMIT", swallow("commit", later), dead("later")},
		{"a row after a ROLLBACK", swallow("rollback", later), dead("later")},
	} {
		t.Run(event.name, func(t *testing.T) {
			s := newShop(t, "lamp")
			tx := s.receive()
			if tx.Run(ctx, "shop", s.db, s.work(tx, event.last)) == nil {
				t.Error("the transaction has committed")
			}
			s.wantStored(event.want)
		})
	}
}

func TestASavepointUndoesRowsButNoSends(t *testing.T) {
	s := newShop(t, "lamp")
	tx := s.receive()
	s.must(nil, tx.Run(ctx, "shop", s.db, func(t *sql.Tx) error {
		s.must(t.Exec("savepoint own"))
		return s.work(tx, swallow("rollback to own"))(t)
	}))
	s.wantStored(stored{"", "shipments", done.message})
}

func TestASecondRunChangesNothing(t *testing.T) {
	for want, last := range map[stored]step{done: swallow(), returned: fail} {
		t.Run(want.queue, func(t *testing.T) {
			s := newShop(t, "lamp")
			tx := s.receive()
			_ = tx.Run(ctx, "shop", s.db, s.work(tx, last))
			if tx.Run(ctx, "shop", s.db, s.work(tx, swallow())) == nil {
				t.Error("the second run has committed")
			}
			s.wantStored(want)
		})
	}
}

// HTTP has no session, so a worker that dies only makes no further request. The crash test also kills the server.
func TestMessagesFollowTheCommitOfAWorkerThatDies(t *testing.T) {
	s := newShop(t, "lamp")
	tx := s.receive()
	s.must(nil, tx.inDatabase(ctx, "shop", s.db, s.work(tx, swallow())))
	s.wantStored(done)
}

func TestTheOrderReturnsFromAWorkerThatDiesBeforeThePrepare(t *testing.T) {
	if os.Getenv("HANDFAST_NIGHTLY") == "" {
		t.Skip("nightly: it waits for the transaction's deadline")
	}
	s := newShop(t, "lamp")
	header, err := s.server.request(ctx, "POST", "/transactions?timeout=5s", nil, nil)
	s.must(nil, err)
	id := header.Get("Handfast-Transaction")
	receive, err := http.NewRequest("POST", s.server.URL+"/v1/queues/orders/receive", nil)
	s.must(nil, err)
	receive.Header.Set("Handfast-Transaction", id)
	response, err := http.DefaultClient.Do(receive)
	s.must(nil, err)
	response.Body.Close()
	tx := &Transaction{server: s.server, path: "/transactions/" + id}
	_ = tx.inDatabase(ctx, "shop", s.db, s.work(tx, fail))
	s.wantStored(returned)
}

func TestTheGuideQuotesThisProgram(t *testing.T) {
	guide, err := os.ReadFile("../../docs/guides/frameworks.md")
	if err != nil {
		t.Fatal(err)
	}
	program, err := os.ReadFile("main.go")
	if err != nil {
		t.Fatal(err)
	}
	_, quoted, _ := strings.Cut(string(guide), "```go\n")
	quoted, _, isClosed := strings.Cut(quoted, "```")
	if !isClosed || !strings.Contains(string(program), quoted) {
		t.Errorf("main.go lacks:\n%s", quoted)
	}
}

package main

import (
	"context"
	"database/sql"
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

var ctx = context.Background()

func newShop(t *testing.T, orders ...string) shop {
	db, err := sql.Open("postgres", os.Getenv("DATABASE_URL"))
	s := shop{t, Server{URL: os.Getenv("HANDFAST_SERVER")}, db}
	s.must(nil, err)
	s.must(db.Exec("create table booking (body text check (body <> 'bad'))"))
	t.Cleanup(func() { s.must(db.Exec("drop table booking")) })
	for _, queue := range []string{"dead", "shipments", "orders"} {
		settings := map[string]string{"orders": `{"dead_letter": "dead"}`}[queue]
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

// runFailing receives an order and runs these statements, whose errors it swallows. The transaction must fail.
func (s shop) runFailing(statements ...string) {
	s.Helper()
	tx, _, err := s.server.Receive(ctx, "orders")
	s.must(nil, err)
	err = tx.Run(ctx, "shop", s.db, func(t *sql.Tx) error {
		for _, statement := range statements {
			_, _ = t.Exec(statement)
		}
		return tx.Send(ctx, "shipments", []byte("never"))
	})
	if err == nil {
		s.Error("the transaction has committed")
	}
	s.wantMessages("shipments")
}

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

func TestAnUnreachableDatabaseCountsNothing(t *testing.T) {
	s := newShop(t, "lamp")
	away, err := sql.Open("postgres", "host="+t.TempDir())
	s.must(nil, err)
	if book(ctx, s.server, away) == nil {
		t.Error("the order is booked")
	}
	s.wantMessages("orders", message{Body: "lamp"})
}

func TestASwallowedErrorReturnsTheOrder(t *testing.T) {
	s := newShop(t, "lamp")
	s.runFailing("insert into booking values ('lamp')", "insert into booking values ('bad')")
	s.wantRows("")
	s.wantMessages("orders", message{Body: "lamp", Abandoned: 1})
}

func TestARowAfterARollbackDeadLettersTheOrder(t *testing.T) {
	s := newShop(t, "lamp")
	s.runFailing("rollback", "insert into booking values ('lamp')")
	s.wantRows("lamp")
	s.wantMessages("dead", message{Body: "lamp", Attempts: 1})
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

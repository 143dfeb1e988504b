package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"gorm.io/driver/postgres"
	"gorm.io/gorm"
	"handfast.example/handfast"
	"handfast.example/handfast/handfasttest"
)

// shop has new queues and a new table, at the test server and the database that the environment names.
type shop struct {
	*testing.T
	hf *handfast.Client
	db *sql.DB
	// The settings of the next worker.
	database handfast.Database[*sql.Tx]
	options  handfast.Options
}

type message struct {
	body                string
	attempts, abandoned int
}

// stored is the rows, and the only message with its queue.
type stored struct {
	rows, queue string
	message     message
}

// step is the last part of a handler.
type step = func(context.Context, *handfast.Tx, *sql.Tx) error

var (
	lamp      = message{body: "lamp"}
	done      = stored{"lamp", "shipments", lamp}
	untouched = stored{"", "orders", lamp}
	returned  = stored{"", "orders", message{body: "lamp", abandoned: 1}}
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("the error is %v, want one with %q", err, text)
	}
}

func openEmptyDatabase(t *testing.T) *gorm.DB {
	address := os.Getenv("TEST_DATABASE_URL")
	if address == "" {
		t.Fatal("TEST_DATABASE_URL must name a PostgreSQL database whose table booking may be dropped")
	}
	orm, err := gorm.Open(postgres.Open(address))
	must(t, err)
	t.Cleanup(func() { must(t, orm.ConnPool.(*sql.DB).Close()) })
	must(t, orm.Exec("drop table if exists booking; create table booking (body text check (body <> 'bad'))").Error)
	return orm
}

func newShop(t *testing.T, orders ...string) shop {
	s := shop{T: t, db: openEmptyDatabase(t).ConnPool.(*sql.DB)}
	s.hf = handfasttest.Reset(t, "handfast.toml", map[string]string{"shop": os.Getenv("TEST_DATABASE_URL")})
	s.database = handfast.SQL("shop", s.db, nil)
	for _, order := range orders {
		must(t, s.hf.Send(t.Context(), "orders", handfast.Text(order)))
	}
	return s
}

// worker books and ships each order, and then takes a last step.
func (s shop) worker(last step) *handfast.Worker {
	worker := handfast.NewWorker(s.hf)
	handfast.Handle(worker, "orders", s.database, s.options,
		func(ctx context.Context, tx *handfast.Tx, order handfast.Received, db *sql.Tx) error {
			if _, err := db.ExecContext(ctx, "insert into booking values ($1)", string(order.Body)); err != nil {
				return err
			}
			if err := tx.Send(ctx, "shipments", order.Message); err != nil {
				return err
			}
			return last(ctx, tx, db)
		})
	return worker
}

// runOnce stops the worker while its first handler runs.
func (s shop) runOnce(last step) {
	running, stop := context.WithTimeout(s.Context(), time.Minute)
	defer stop()
	must(s.T, s.worker(func(ctx context.Context, tx *handfast.Tx, db *sql.Tx) error {
		stop()
		return last(ctx, tx, db)
	}).Run(running))
}

// swallow runs these statements, and ignores their errors.
func swallow(statements ...string) step {
	return func(_ context.Context, _ *handfast.Tx, db *sql.Tx) error {
		for _, statement := range statements {
			_, _ = db.Exec(statement)
		}
		return nil
	}
}

func execute(statement string) step {
	return func(ctx context.Context, _ *handfast.Tx, db *sql.Tx) error {
		_, err := db.ExecContext(ctx, statement)
		return err
	}
}

// hang ignores its context until the test ends.
func (s shop) hang(context.Context, *handfast.Tx, *sql.Tx) error {
	<-s.Context().Done()
	return nil
}

func fail(err error) step {
	return func(context.Context, *handfast.Tx, *sql.Tx) error { return err }
}

// losing returns the shop with a client whose matching requests never reach the server. isLost may change the others.
func (s shop) losing(isLost func(*http.Request) bool) shop {
	target, err := url.Parse(os.Getenv("HANDFAST_TEST_SERVER"))
	must(s.T, err)
	proxy := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(request *httputil.ProxyRequest) {
		if isLost(request.Out) {
			panic(http.ErrAbortHandler)
		}
		request.SetURL(target)
	}})
	s.Cleanup(proxy.Close)
	// Reset would redirect a client of any other URL.
	s.Setenv("HANDFAST_TEST_SERVER", proxy.URL)
	defer s.Setenv("HANDFAST_TEST_SERVER", target.String())
	s.hf, err = handfast.NewClient(handfast.Config{URL: proxy.URL})
	must(s.T, err)
	return s
}

// settle returns the number of messages, with the locked ones.
func (s shop) settle() int {
	queues := strings.NewReader(`{"queues": ["orders", "shipments", "dead-letter"]}`)
	response, err := http.Post(os.Getenv("HANDFAST_TEST_SERVER")+"/v1/test/settle", "application/json", queues)
	must(s.T, err)
	defer response.Body.Close()
	backlog := struct{ Messages int }{-1}
	must(s.T, json.NewDecoder(response.Body).Decode(&backlog))
	return backlog.Messages
}

// wantMessages waits for the messages, because one is locked while its failure is counted.
func (s shop) wantMessages(queue string, want ...message) {
	s.Helper()
	for start := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		found, err := s.hf.Peek(s.Context(), queue)
		must(s.T, err)
		var got []message
		for _, each := range found {
			got = append(got, message{string(each.Body), each.Attempts, each.Abandoned})
		}
		if slices.Equal(got, want) {
			return
		} else if time.Since(start) > 20*time.Second {
			s.Fatalf("%s has %v, want %v", queue, got, want)
		}
	}
}

func (s shop) wantRows(want string) {
	s.Helper()
	var got string
	must(s.T, s.db.QueryRow("select coalesce(string_agg(body, ', ' order by body), '') from booking").Scan(&got))
	if got != want {
		s.Errorf("the rows are %q, want %q", got, want)
	}
}

func (s shop) wantStored(want stored) {
	s.Helper()
	s.wantMessages(want.queue, want.message)
	if count := s.settle(); count != 1 {
		s.Errorf("there are %d messages, want one", count)
	}
	s.wantRows(want.rows)
}

// Command conformance is Go's worker for the table in clients/conformance/workers, which steers each call over TCP. It
// uses database/sql, or at PostgreSQL with -pgx the adapter for pgx's own pool.
package main

import (
	"bufio"
	"context"
	"database/sql"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	_ "github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/jackc/pgx/v5/stdlib"
	"handfast.example/handfast"
	"handfast.example/worker/pgxadapter"
	_ "modernc.org/sqlite"
)

var client = must(handfast.NewClient(handfast.Config{}))

// wrapped hides the text of its cause, as an ORM's error may.
type wrapped struct{ cause error }

func (w wrapped) Error() string { return "the query has failed" }
func (w wrapped) Unwrap() error { return w.cause }

func main() {
	usesPgx := flag.Bool("pgx", false, "use pgx's own pool")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	worker := handfast.NewWorker(client)
	worker.Around = announce
	if grace := os.Getenv("WORKER_GRACE_MS"); grace != "" {
		worker.Grace = milliseconds(grace)
	}
	url, resource := os.Getenv("WORKER_DATABASE"), os.Getenv("WORKER_RESOURCE")
	register(worker, "none", handfast.NoDatabase(), func(struct{}) handfast.Execer { return nil })
	if *usesPgx && strings.HasPrefix(url, "postgres") {
		database := pgxadapter.Database(resource, must(pgxpool.New(ctx, url+"?pool_max_conns=30")), pgx.TxOptions{})
		register(worker, "within", database, func(db pgx.Tx) handfast.Execer { return pgxadapter.Execer{Tx: db} })
	} else {
		database := handfast.SQL(resource, open(url), nil)
		register(worker, "within", database, func(db *sql.Tx) handfast.Execer { return db })
	}
	run := worker.Run
	if os.Getenv("WORKER_UNTIL_EMPTY") == "1" {
		run = worker.RunUntilEmpty
	}
	if err := run(ctx); err != nil {
		log.Fatal(err)
	}
}

func open(url string) *sql.DB {
	switch scheme, rest, _ := strings.Cut(url, "://"); scheme {
	case "sqlite":
		return must(sql.Open("sqlite", rest+"?_pragma=busy_timeout(60000)"))
	case "mysql":
		return must(sql.Open("mysql", strings.NewReplacer("@", "@tcp(", "/", ")/").Replace(rest)))
	}
	return must(sql.Open("pgx", url))
}

// register adds the handlers of one mode.
func register[T any](worker *handfast.Worker, mode string, database handfast.Database[T], of func(T) handfast.Execer) {
	for handler := range strings.FieldsSeq(os.Getenv("WORKER_HANDLERS")) {
		if fields := strings.Split(handler, ","); fields[1] == mode {
			options := handfast.Options{Concurrency: must(strconv.Atoi(fields[2])), Timeout: milliseconds(fields[3])}
			handfast.Handle(worker, fields[0], database, options,
				func(ctx context.Context, tx *handfast.Tx, message handfast.Received, db T) error {
					return handle(ctx, tx, message, of(db))
				})
		}
	}
}

func announce(ctx context.Context, _ string, messages []handfast.Received, next func(context.Context) error) error {
	fmt.Printf("before %s\n", messages[0].Body)
	result := "ok"
	if next(ctx) != nil {
		result = "failed"
	}
	fmt.Printf("after %s %s\n", messages[0].Body, result)
	return nil
}

func handle(ctx context.Context, tx *handfast.Tx, message handfast.Received, db handfast.Execer) error {
	control := must(net.Dial("tcp", "127.0.0.1:"+os.Getenv("WORKER_CONTROL")))
	defer control.Close()
	fmt.Fprintf(control, "%s\n", message.Body)
	for lines := bufio.NewScanner(control); lines.Scan(); {
		if lines.Text() == "return" {
			return nil
		}
		answer, err := execute(ctx, tx, db, lines.Text())
		if err != nil {
			return err
		}
		fmt.Fprintln(control, answer)
	}
	return io.EOF
}

func execute(ctx context.Context, tx *handfast.Tx, db handfast.Execer, line string) (answer string, err error) {
	switch verb, argument, _ := strings.Cut(line, " "); verb {
	case "sql":
		_, err = db.ExecContext(ctx, argument)
	case "wrapped":
		if _, err = db.ExecContext(ctx, argument); err != nil {
			err = wrapped{err}
		}
	case "try-sql":
		_, _ = db.ExecContext(ctx, argument)
	case "bad-value":
		statement, value := "insert into stock (amount) values ($1)", any(int64(1)<<40)
		if !strings.HasPrefix(os.Getenv("WORKER_DATABASE"), "postgres") {
			statement, value = "insert into stock (amount) values (?)", []int{1}
		}
		_, err = db.ExecContext(ctx, statement, value)
	case "outside":
		url, statement, _ := strings.Cut(argument, " ")
		other := open(url)
		defer other.Close()
		_, err = other.ExecContext(ctx, statement)
	case "send":
		queue, body, _ := strings.Cut(argument, " ")
		err = tx.Send(ctx, queue, handfast.Text(body))
	case "try-db-commit":
		if own, isSQL := db.(*sql.Tx); isSQL {
			_ = own.Commit()
		} else {
			_ = db.(pgxadapter.Execer).Tx.Commit(ctx)
		}
	case "try-send":
		_, _ = execute(ctx, tx, db, "send "+argument)
	case "within":
		queue, body, _ := strings.Cut(argument, " ")
		err = place(ctx, queue, body)
	case "spawn":
		go handle(context.WithoutCancel(ctx), tx, handfast.Received{Message: handfast.Text(argument)}, db)
	case "call":
		_, err = http.Head("http://127.0.0.1:" + argument)
	case "cancelled":
		return isClosed(ctx.Done()), nil
	case "stopping":
		return isClosed(tx.Stopping()), nil
	case "fail":
		err = errors.New(argument)
	case "reject":
		err = handfast.Reject(argument)
	case "retry":
		err = handfast.RetryAfter(milliseconds(argument))
	default:
		log.Fatalf("unknown command %q", line)
	}
	return "ok", err
}

// place is the function of a web application.
func place(ctx context.Context, queue, body string) error {
	pool := open(os.Getenv("WORKER_DATABASE"))
	defer pool.Close()
	db := must(pool.Begin())
	defer db.Rollback()
	must(db.Exec("insert into booking values ('" + body + "')"))
	if err := client.SendWithin(ctx, os.Getenv("WORKER_RESOURCE"), db, queue, handfast.Text(body)); err != nil {
		return err
	}
	return db.Commit()
}

func isClosed(channel <-chan struct{}) string {
	select {
	case <-channel:
		return "yes"
	default:
		return "no"
	}
}

func milliseconds(text string) time.Duration { return must(time.ParseDuration(text + "ms")) }

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

package main

import (
	"context"
	"database/sql"
	"os"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"handfast.example/handfast"
	"handfast.example/worker/pgxadapter"
)

func TestAHungHandlerLeavesPgxItsPool(t *testing.T) {
	s := newShop(t)
	config, err := pgxpool.ParseConfig(os.Getenv("TEST_DATABASE_URL"))
	must(t, err)
	config.MaxConns = 1
	ctx, hf := t.Context(), s.hf
	pool, err := pgxpool.NewWithConfig(ctx, config)
	must(t, err)
	t.Cleanup(pool.Close)
	must(t, pgx.BeginFunc(ctx, pool, func(db pgx.Tx) error {
		return hf.SendWithin(ctx, "shop", pgxadapter.Execer{Tx: db}, "orders", handfast.Text("lamp"))
	}))

	shop := pgxadapter.Database("shop", pool, pgx.TxOptions{})
	drain := func(timeout time.Duration, last step) error {
		worker := handfast.NewWorker(hf)
		handfast.Handle(worker, "orders", shop, handfast.Options{Timeout: timeout},
			func(ctx context.Context, tx *handfast.Tx, _ handfast.Received, db pgx.Tx) error {
				if _, err := db.Exec(ctx, "insert into booking values ('lamp')"); err != nil {
					return err
				}
				return last(ctx, tx, nil)
			})
		return worker.Drain(ctx)
	}
	wantError(t, drain(5*time.Second, s.hang), "given up")
	s.wantStored(returned)
	must(t, drain(time.Minute, swallow()))
	s.wantRows("lamp")
}

func TestRunFailsIfAHungHandlerKeepsItsTransaction(t *testing.T) {
	s := newShop(t, "lamp")
	s.options.Timeout = 5 * time.Second
	db, err := s.db.Begin()
	must(t, err)
	defer db.Rollback()
	s.database = handfast.Within("shop", func(_ context.Context, run func(*sql.Tx, handfast.Execer) error) error {
		return run(db, db)
	})
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	wantError(t, s.worker(func(ctx context.Context, tx *handfast.Tx, db *sql.Tx) error {
		// Otherwise PostgreSQL would end the transaction, as SQLite cannot.
		must(t, execute("set local idle_in_transaction_session_timeout = 0")(ctx, tx, db))
		return s.hang(ctx, tx, db)
	}).Run(ctx), "restart the process")
}

func TestAMessageThatWaitsForThePoolReturnsUncounted(t *testing.T) {
	s := newShop(t, "lamp")
	s.options = handfast.Options{Concurrency: 2, Timeout: 20 * time.Second}
	s.db.SetMaxOpenConns(1)
	running, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	worker := s.worker(func(ctx context.Context, tx *handfast.Tx, _ *sql.Tx) error {
		err := s.hf.Send(ctx, "orders", handfast.Text("desk"))
		<-tx.Stopping()
		return err
	})
	worker.Around = func(ctx context.Context, _ string, orders []handfast.Received,
		next func(context.Context) error) error {
		defer stop()
		if err := next(ctx); string(orders[0].Body) == "desk" {
			wantError(t, err, "enlarge the pool")
		}
		return nil
	}
	must(t, worker.Run(running))
	s.wantRows("lamp")
	s.wantMessages("orders", message{body: "desk"})
}

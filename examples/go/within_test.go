package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"gorm.io/gorm"
	"handfast.example/handfast"
)

func TestEventsInTheHandler(t *testing.T) {
	const bad, later = "insert into booking values ('bad')", "insert into booking values ('later')"
	blamed := message{body: "lamp", attempts: 1}
	refused := stored{"", "orders", blamed}
	for name, event := range map[string]struct {
		last step
		want stored
	}{
		"a long error":      {fail(errors.New(strings.Repeat("long ", 100_000))), returned},
		"a panic":           {func(context.Context, *handfast.Tx, *sql.Tx) error { panic("a bug") }, returned},
		"wrapped Reject":    {fail(fmt.Errorf("wrapped: %w", handfast.Reject("no"))), stored{"", "dead-letter", blamed}},
		"joined RetryAfter": {fail(errors.Join(handfast.RetryAfter(time.Hour))), stored{"", "orders+later", lamp}},
		"a negative delay":  {fail(handfast.RetryAfter(-1)), returned},
		"a swallowed error": {swallow(bad), returned},
		// After these methods, database/sql refuses all statements, so no row can follow.
		"Commit":   {func(_ context.Context, _ *handfast.Tx, db *sql.Tx) error { return db.Commit() }, refused},
		"Rollback": {func(_ context.Context, _ *handfast.Tx, db *sql.Tx) error { return db.Rollback() }, returned},

		"a row after a ROLLBACK": {swallow("rollback", later), stored{"later", "dead-letter", blamed}},
		"a send after a ROLLBACK": {func(ctx context.Context, tx *handfast.Tx, db *sql.Tx) error {
			_ = swallow("rollback", later)(ctx, tx, db)
			return tx.Send(ctx, "shipments", handfast.Text("desk"))
		}, stored{"later", "dead-letter", blamed}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newShop(t, "lamp")
			s.runOnce(event.last)
			s.db.SetMaxIdleConns(0) // PostgreSQL ends the session of a refused commit.
			s.wantStored(event.want)
		})
	}
}

func TestAnUnusableDatabaseCountsNothing(t *testing.T) {
	s := newShop(t, "lamp")
	away, err := sql.Open("pgx", "host="+t.TempDir())
	must(t, err)
	idle := func(context.Context, func(*sql.Tx, handfast.Execer) error) error { return nil }
	for text, database := range map[string]handfast.Database[*sql.Tx]{
		"failed to connect": handfast.SQL("shop", away, nil),
		"unregistered":      handfast.SQL("unregistered", s.db, nil),
		"not called run":    handfast.Within("shop", idle),
	} {
		s.database = database
		wantError(t, s.worker(swallow()).Drain(t.Context()), text)
		s.wantStored(untouched)
	}
}

func TestASavepointUndoesRowsAndSends(t *testing.T) {
	s := newShop(t, "lamp")
	s.runOnce(func(ctx context.Context, tx *handfast.Tx, db *sql.Tx) error {
		return errors.Join(
			execute("savepoint own; insert into booking values ('desk')")(ctx, tx, db),
			tx.Send(ctx, "shipments", handfast.Text("desk")),
			tx.SendOnce(ctx, "parcel", "shipments", handfast.Text("chair")),
			execute("rollback to own")(ctx, tx, db),
			tx.Send(ctx, "shipments"),
			tx.SendOnce(ctx, "parcel", "shipments", handfast.Text("chair")))
	})
	s.wantRows("lamp")
	s.wantMessages("shipments", lamp, message{body: "chair"})
}

func TestANestedTransactionOfGORMUndoesItsSends(t *testing.T) {
	s := newShop(t, "lamp")
	pool, worker := openEmptyDatabase(t), handfast.NewWorker(s.hf)
	shop := handfast.Within("shop", func(ctx context.Context, run func(*gorm.DB, handfast.Execer) error) error {
		return pool.WithContext(ctx).Transaction(func(db *gorm.DB) error { return run(db, db.Statement.ConnPool) })
	})
	handfast.Handle(worker, "orders", shop, handfast.Options{},
		func(ctx context.Context, tx *handfast.Tx, _ handfast.Received, db *gorm.DB) error {
			for _, article := range []string{"bad", "lamp"} {
				_ = db.Transaction(func(db *gorm.DB) error {
					return errors.Join(tx.Send(ctx, "shipments", handfast.Text(article)), db.Create(&Booking{article}).Error)
				})
			}
			return nil
		})
	must(t, worker.Drain(t.Context()))
	s.wantStored(done)
}

func TestASendDuringAQueryNamesTheRemedy(t *testing.T) {
	s := newShop(t, "lamp")
	s.runOnce(func(ctx context.Context, tx *handfast.Tx, db *sql.Tx) error {
		rows, err := db.QueryContext(ctx, "select generate_series(1, 3)")
		if err != nil {
			return err
		}
		defer rows.Close()
		wantError(t, tx.Send(ctx, "shipments", handfast.Text("desk")), "read the rows first")
		return nil
	})
	s.wantStored(returned)
}

func TestConcurrentSendsTakeTurns(t *testing.T) {
	s := newShop(t, "lamp")
	s.runOnce(func(ctx context.Context, tx *handfast.Tx, _ *sql.Tx) error {
		var sends sync.WaitGroup
		for range 20 {
			sends.Go(func() { _ = tx.Send(ctx, "shipments", handfast.Text("lamp")) })
		}
		sends.Wait()
		return nil
	})
	s.wantMessages("shipments", slices.Repeat([]message{lamp}, 21)...)
}

func TestASecondRunChangesNothing(t *testing.T) {
	for want, last := range map[stored]step{done: swallow(), returned: fail(errors.New("a bug"))} {
		s := newShop(t, "lamp")
		s.database = handfast.Within("shop", func(_ context.Context, run func(*sql.Tx, handfast.Execer) error) error {
			for range 2 {
				db, err := s.db.Begin()
				if err != nil {
					return err
				}
				if run(db, db) == nil {
					_ = db.Commit()
				}
				_ = db.Rollback()
			}
			return nil
		})
		s.runOnce(last)
		s.wantStored(want)
	}
}

// HTTP has no session, so a worker that dies only makes no further request. The crash test also kills the server.
func TestMessagesFollowTheCommitOfAWorkerThatDies(t *testing.T) {
	s := newShop(t, "lamp")
	s.losing(func(r *http.Request) bool { return strings.HasSuffix(r.URL.Path, "/commit") }).runOnce(swallow())
	s.wantStored(done)
}

func TestSendsFollowTheCallersTransaction(t *testing.T) {
	s := newShop(t)
	for _, end := range []func(*sql.Tx) error{(*sql.Tx).Rollback, (*sql.Tx).Commit} {
		db, err := s.db.Begin()
		must(t, err)
		for _, article := range []string{"desk", "lamp"} {
			must(t, s.hf.SendWithin(t.Context(), "shop", db, "orders", handfast.Text(article)))
		}
		s.wantMessages("orders")
		must(t, end(db))
		s.settle()
	}
	s.wantMessages("orders", message{body: "desk"}, lamp)
}

func TestAFailedSendWithinSendsNothing(t *testing.T) {
	s := newShop(t)
	wantError(t, s.hf.SendWithin(t.Context(), "shop", s.db, "orders", handfast.Text("pool")), "open transaction")
	db, err := s.db.Begin()
	must(t, err)
	if err := s.hf.SendWithin(t.Context(), "shop", db, "no", handfast.Text("")); handfast.Code(err) != "QUEUE_NOT_FOUND" {
		t.Errorf("the error is %v", err)
	}
	if db.Commit() == nil || s.settle() != 0 {
		t.Error("something has committed")
	}
}

func TestADeadlineLimitsTheWaitForASilentServer(t *testing.T) {
	s := newShop(t).losing(func(*http.Request) bool {
		<-t.Context().Done()
		return true
	})
	db, err := s.db.Begin()
	must(t, err)
	defer db.Rollback()
	late := errors.New("the caller's deadline has passed")
	ctx, cancel := context.WithTimeoutCause(t.Context(), 100*time.Millisecond, late)
	defer cancel()
	wantError(t, s.hf.SendWithin(ctx, "shop", db, "orders", handfast.Text("lamp")), late.Error())
}

func TestAHandlerCanCallTheWebHandlersCode(t *testing.T) {
	s := newShop(t, "lamp")
	hf, pool, worker := s.hf, s.db, handfast.NewWorker(s.hf)
	shop := handfast.SQL("shop", pool, &sql.TxOptions{Isolation: sql.LevelSerializable})
	handfast.Handle(worker, "orders", shop, handfast.Options{},
		func(ctx context.Context, _ *handfast.Tx, _ handfast.Received, db *sql.Tx) error {
			if _, err := db.Exec("insert into booking select current_setting('transaction_isolation')"); err != nil {
				return err
			}
			return hf.SendWithin(ctx, "shop", db, "shipments", handfast.Text("lamp"))
		})
	must(t, worker.Drain(t.Context()))
	s.wantStored(stored{"serializable", "shipments", lamp})
}

func TestAHandlerCannotSendInAnotherTransaction(t *testing.T) {
	s := newShop(t, "lamp")
	other, err := s.db.BeginTx(t.Context(), nil)
	must(t, err)
	s.runOnce(func(ctx context.Context, _ *handfast.Tx, _ *sql.Tx) error {
		return s.hf.SendWithin(ctx, "shop", other, "shipments", handfast.Text("lamp"))
	})
	s.wantStored(returned)
}

func TestTransactionsSendOneMessageForAnID(t *testing.T) {
	s := newShop(t, "lamp")
	db, err := s.db.Begin()
	must(t, err)
	must(t, s.hf.SendOnceWithin(t.Context(), "shop", db, "parcel 1", "shipments", handfast.Text("lamp")))
	must(t, db.Commit())
	worker := handfast.NewWorker(s.hf)
	handfast.Handle(worker, "orders", handfast.SQL("shop", s.db, nil), handfast.Options{},
		func(ctx context.Context, tx *handfast.Tx, _ handfast.Received, _ *sql.Tx) error {
			return tx.SendOnce(ctx, "parcel 1", "shipments", handfast.Text("lamp"))
		})
	must(t, worker.Drain(t.Context()))
	s.settle()
	s.wantMessages("orders")
	s.wantMessages("shipments", lamp)
}

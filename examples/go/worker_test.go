package main

import (
	"context"
	"database/sql"
	"errors"
	"log/slog"
	"net/http"
	"os"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"handfast.example/handfast"
)

// batchWorker has no database.
func (s shop) batchWorker(size int, handle func(*handfast.Tx, []handfast.Received) error) *handfast.Worker {
	worker := handfast.NewWorker(s.hf)
	handfast.HandleBatch(worker, "orders", size, handfast.NoDatabase(), s.options,
		func(_ context.Context, tx *handfast.Tx, batch []handfast.Received, _ struct{}) error {
			return handle(tx, batch)
		})
	return worker
}

func TestBadOptionsAreRefusedByName(t *testing.T) {
	s := newShop(t)
	wantError(t, handfast.NewWorker(s.hf).Run(t.Context()), "no handler")
	wantError(t, s.batchWorker(0, nil).Run(t.Context()), "batch size")
	for name, options := range map[string]handfast.Options{
		"Concurrency": {Concurrency: -1},
		"Timeout":     {Timeout: 30},
		"selector":    {Selector: "region ="},
	} {
		s.options = options
		wantError(t, s.worker(swallow()).Run(t.Context()), name)
	}
	s.database = handfast.SQL("", s.db, nil)
	wantError(t, s.worker(swallow()).Run(t.Context()), "resource")
}

func TestHandlersAndTheirSendsRunConcurrently(t *testing.T) {
	s := newShop(t, "lamp", "lamp")
	s.options.Concurrency = 2
	var both sync.WaitGroup
	both.Add(2)
	must(t, s.worker(func(ctx context.Context, tx *handfast.Tx, _ *sql.Tx) error {
		both.Done()
		both.Wait()
		results := make(chan error)
		for range 2 {
			go func() { results <- tx.Send(ctx, "shipments", handfast.Text("lamp")) }()
		}
		return errors.Join(<-results, <-results)
	}).RunUntilEmpty(t.Context()))
	s.wantRows("lamp, lamp")
	s.wantMessages("shipments", slices.Repeat([]message{lamp}, 6)...)
}

func TestOnlyTheRejectedMessageOfABatchIsDeadLettered(t *testing.T) {
	s := newShop(t, "bad", "lamp")
	must(t, s.batchWorker(10, func(tx *handfast.Tx, batch []handfast.Received) error {
		if string(batch[0].Body) == "bad" {
			return handfast.Reject("no such article")
		}
		return tx.Send(t.Context(), "shipments", batch[0].Message)
	}).Drain(t.Context()))
	s.wantMessages("shipments", lamp)
	s.wantMessages("dead-letter", message{"bad", 1, 1})
}

func TestASelectorLeavesOtherMessages(t *testing.T) {
	s := newShop(t, "lamp")
	desk := handfast.Message{Body: []byte("desk"), Headers: map[string]string{"region": "north"}}
	must(t, s.hf.Send(t.Context(), "orders", desk))
	s.options.Selector = "region = 'north'"
	must(t, s.worker(swallow()).Drain(t.Context()))
	s.wantRows("desk")
	s.wantMessages("orders", lamp)
}

func TestIdleConsumersShareTwoReceives(t *testing.T) {
	s := newShop(t)
	s.options.Concurrency = 100
	var receives atomic.Int64
	must(t, s.losing(func(r *http.Request) bool {
		if path.Base(r.URL.Path) == "receive" {
			receives.Add(1)
		}
		return false
	}).worker(swallow()).RunUntilEmpty(t.Context()))
	if receives.Load() != 2 {
		t.Errorf("the worker has made %d receives", receives.Load())
	}
}

func TestAroundPassesItsContextOnAndMustCallNext(t *testing.T) {
	type tenantKey struct{}
	s := newShop(t)
	must(t, s.hf.Send(t.Context(), "orders", handfast.Message{Headers: map[string]string{"tenant": "north"}}))
	worker := s.worker(func(ctx context.Context, _ *handfast.Tx, db *sql.Tx) error {
		_, err := db.ExecContext(ctx, "update booking set body = $1", ctx.Value(tenantKey{}))
		return err
	})
	worker.Around = func(context.Context, string, []handfast.Received, func(context.Context) error) error { return nil }
	wantError(t, worker.Drain(t.Context()), "not called next")
	worker.Around = func(ctx context.Context, queue string, messages []handfast.Received,
		next func(context.Context) error) error {
		err := next(context.WithValue(ctx, tenantKey{}, messages[0].Headers["tenant"]))
		slog.Info("handled", "queue", queue, "id", messages[0].ID, "error", err)
		return err
	}
	must(t, worker.Drain(t.Context()))
	s.wantRows("north")
}

func TestTheWorkerOutlastsTheLossOfEachRequest(t *testing.T) {
	s := newShop(t, "lamp")
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	var seen sync.Map
	must(t, s.losing(func(r *http.Request) bool {
		route := path.Base(r.URL.Path)
		_, isRepeated := seen.LoadOrStore(route, true)
		if isRepeated && route == "commit" {
			stop()
		}
		return !isRepeated
	}).worker(swallow()).Run(ctx))
	s.wantStored(done)
}

func TestDrainSkipsDelaysUpToItsLimit(t *testing.T) {
	s := newShop(t, "lamp")
	var calls atomic.Int64
	wantError(t, s.batchWorker(1, func(*handfast.Tx, []handfast.Received) error {
		if calls.Add(1) < 3 {
			return handfast.RetryAfter(time.Hour)
		}
		return handfast.RetryAfter(0)
	}).Drain(t.Context()), "100 times")
	s.wantStored(untouched)
}

func TestDrainReportsAHeldMessage(t *testing.T) {
	s := newShop(t, "lamp")
	response, err := http.Post(os.Getenv("HANDFAST_TEST_SERVER")+"/v1/queues/orders/receive", "", nil)
	must(t, err)
	must(t, response.Body.Close())
	wantError(t, s.worker(swallow()).Drain(t.Context()), "cannot receive")
}

package main

import (
	"context"
	"io"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"handfast.example/handfast"
	"handfast.example/worker/pgxadapter"
)

// cuttable loses every response after the cut. A socket's CloseRead would still deliver one that precedes the read.
type cuttable struct {
	net.Conn
	isCut atomic.Bool
}

func (c *cuttable) Read(buffer []byte) (int, error) {
	if count, err := c.Conn.Read(buffer); !c.isCut.Load() {
		return count, err
	}
	return 0, io.EOF
}

func TestErrorsOfPgxWithoutACode(t *testing.T) {
	type pgxStep = func(context.Context, pgx.Tx) error
	limited := func(limit time.Duration) pgxStep {
		return func(ctx context.Context, db pgx.Tx) error {
			ctx, cancel := context.WithTimeout(ctx, limit)
			defer cancel()
			_, err := db.Exec(ctx, "select pg_sleep(10)")
			return err
		}
	}
	cut := func(query string, args ...any) pgxStep {
		return func(ctx context.Context, db pgx.Tx) error {
			db.Conn().PgConn().Conn().(*cuttable).isCut.Store(true)
			_, err := db.Exec(ctx, query, args...)
			return err
		}
	}
	for name, event := range map[string]struct {
		step pgxStep
		want stored
	}{
		"a query's deadline":          {limited(time.Second), untouched},
		"a deadline before the query": {limited(0), returned},
		"a cut simple query":          {cut("select 1"), untouched},
		"a cut query with parameters": {cut("select $1::int", 1), untouched},
		"a cut after the handler": {func(_ context.Context, db pgx.Tx) error {
			db.Conn().PgConn().Conn().(*cuttable).isCut.Store(true)
			return nil
		}, untouched},
		"an API's cut response": {func(context.Context, pgx.Tx) error { return io.ErrUnexpectedEOF }, returned},
		"a second database is down": {func(ctx context.Context, _ pgx.Tx) error {
			_, err := pgx.Connect(ctx, "host="+t.TempDir())
			return err
		}, untouched},
	} {
		t.Run(name, func(t *testing.T) {
			s := newShop(t, "lamp")
			config, err := pgxpool.ParseConfig(os.Getenv("TEST_DATABASE_URL"))
			must(t, err)
			config.ConnConfig.DialFunc = func(_ context.Context, network, address string) (net.Conn, error) {
				conn, err := net.Dial(network, address)
				return &cuttable{Conn: conn}, err
			}
			pool, err := pgxpool.NewWithConfig(t.Context(), config)
			must(t, err)
			defer pool.Close()
			worker := handfast.NewWorker(s.hf)
			handfast.Handle(worker, "orders", pgxadapter.Database("shop", pool, pgx.TxOptions{}), handfast.Options{},
				func(ctx context.Context, _ *handfast.Tx, _ handfast.Received, db pgx.Tx) error {
					return event.step(ctx, db)
				})
			wantError(t, worker.Drain(t.Context()), "")
			s.wantStored(event.want)
		})
	}
}

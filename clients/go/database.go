package handfast

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"net/url"
	"time"
)

// abortTime is how long a cancelled call's statement may keep the abort of its session waiting.
const abortTime = returnTime / 4

// Execer runs SQL in an open transaction. A [*sql.Tx] is one, and so is Statement.ConnPool in a transaction of GORM.
type Execer interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
}

// Database gives a handler a transaction of type T. [SQL], [Within] and [NoDatabase] return one.
type Database[T any] struct {
	resource string
	transact func(ctx context.Context, c *call, work func(T) error) error
}

// NoDatabase is for a handler that writes no rows.
func NoDatabase() Database[struct{}] {
	return Database[struct{}]{"", func(_ context.Context, _ *call, work func(struct{}) error) error {
		return work(struct{}{})
	}}
}

// SQL gives a handler a transaction of the database that is registered as resource. options sets the isolation level,
// and may be nil.
func SQL(resource string, pool *sql.DB, options *sql.TxOptions) Database[*sql.Tx] {
	if pool == nil {
		return Database[*sql.Tx]{}
	}
	return Within(resource, func(ctx context.Context, run func(*sql.Tx, Execer) error) error {
		conn, err := pool.Conn(ctx)
		if err != nil {
			return err
		}
		defer conn.Close()
		// A handler that hangs must not keep its place in the pool.
		defer context.AfterFunc(ctx, func() { conn.Close() })()
		db, err := conn.BeginTx(ctx, options)
		if err != nil {
			return err
		}
		defer db.Rollback()
		if err := run(db, ownTx{db, conn}); err != nil {
			return err
		}
		return db.Commit()
	})
}

// ownTx keeps its connection, even if the handler ends the transaction.
type ownTx struct {
	*sql.Tx
	conn *sql.Conn
}

// Within gives a handler an ORM's transaction of the database that is registered as resource.
//
// The adapter begins a transaction, which must end when ctx does, as those of database/sql do. It calls run once, with
// the value for the handler and with an [Execer] of the same transaction. It commits if run returns nil, or else rolls
// back.
func Within[T any](resource string, adapter func(ctx context.Context, run func(T, Execer) error) error) Database[T] {
	if resource == "" || adapter == nil {
		return Database[T]{}
	}
	return Database[T]{resource, func(ctx context.Context, c *call, work func(T) error) error {
		// At the end of this context, database/sql returns the connection to its pool. That must follow the abort.
		lent, release := context.WithCancel(context.WithoutCancel(ctx))
		defer release()
		defer context.AfterFunc(ctx, func() {
			defer release()
			if e := c.enlisted.Load(); e != nil {
				time.AfterFunc(abortTime, release)
				e.abort()
			}
		})()
		within := func(value T, db Execer) error {
			e, err := c.tx.enlist(ctx, resource, db, url.Values{"limit": {milliseconds(max(time.Until(c.deadline), 1))}})
			if err != nil {
				return err
			}
			c.enlisted.Store(e)
			return e.finish(ctx, e.run(ctx, func() error { return e.withRows(ctx, func() error { return work(value) }) }))
		}
		var failure error
		hasRun := false
		err := adapter(lent, func(value T, db Execer) error {
			if hasRun {
				// Another run would repeat the sends.
				failure = cmp.Or[error](failure, outage{errors.New("the adapter has called run twice")})
			} else {
				hasRun = true
				if failure = c.enter(handling); failure == nil {
					failure = within(value, db)
				}
			}
			return failure
		})
		if !hasRun {
			return outage{cmp.Or(err, errors.New("the adapter has not called run"))}
		}
		return cmp.Or(failure, err)
	}}
}

package handfast

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"sync"

	"handfast.example/handfast/internal/api"
)

// enlisted is a transaction of the database, with the server's script for it.
type enlisted struct {
	Settings, SQL, Send, Undo, Abort []string
	RollBack                         []string `json:"roll_back"`
	Probe                            string

	tx       *Tx
	resource string
	db       Execer
	// restored is done when the session no longer has the settings of the opening SQL.
	restored sync.Once
	// isReleased means that the connection is back in its pool with those settings.
	isReleased bool
	comparing  sync.Mutex
	// rows counts the rows of sends.
	rows int
}

func (tx *Tx) enlist(ctx context.Context, resource string, db Execer, query url.Values) (*enlisted, error) {
	query.Set("resource", resource)
	e := &enlisted{tx: tx, resource: resource, db: db}
	if err := tx.post(ctx, "/enlist?"+query.Encode(), e); err != nil {
		return nil, outage{err}
	}
	return e, nil
}

// run runs work between the opening and the closing SQL. If it returns nil, the database's commit decides the outcome.
func (e *enlisted) run(ctx context.Context, work func() error) error {
	_ = executeEach(ctx, e.db, e.Settings)
	if err := execute(ctx, e.db, e.SQL...); err != nil {
		err = scriptError{err, "open"}
		return outage{fmt.Errorf("cannot write in an open transaction of the database %s: %w", e.resource, err)}
	}
	err := work()
	if err == nil {
		return e.prepare(ctx)
	} else if isDisconnect(err) {
		// pgx can return the bare error of its socket. The next statement shows whose connection it was.
		return errors.Join(err, execute(ctx, e.db, e.Probe))
	}
	return err
}

// prepare returns errEnded if the marker row is gone although the connection still runs statements (P129).
func (e *enlisted) prepare(ctx context.Context) error {
	var closing struct{ SQL []string }
	err := e.tx.post(ctx, "/prepare", &closing)
	if Code(err) != "MARKER_ABSENT" {
		refusal := err
		if refusal != nil {
			closing.SQL = api.ProblemOf(refusal).SQL
		}
		if err = execute(ctx, e.db, closing.SQL...); err == nil {
			return refusal
		} else if isDisconnect(err) {
			return outage{err}
		} else if isTransient(err) {
			// A conflict says nothing about the marker row, although the probe may work after it.
			return err
		}
	}
	// Without the marker row, the statements violate a constraint. A transaction that has only failed refuses the probe.
	if !hasState(err, "23") {
		if failure := execute(ctx, e.db, e.Probe); failure != nil {
			// The server reads the probe's error, which may show a copy of the database.
			return fmt.Errorf("%w (%v)", err, failure)
		}
	}
	return fmt.Errorf("%w: %w", errEnded, err)
}

// isOther reports whether db is another transaction, which alone can release its savepoint. Some dialects cannot tell.
func (e *enlisted) isOther(ctx context.Context, db Execer) bool {
	const set, release = "SAVEPOINT handfast_same", "RELEASE SAVEPOINT handfast_same"
	e.comparing.Lock()
	defer e.comparing.Unlock()
	return execute(ctx, db, set) == nil && execute(ctx, e.db, release) != nil && execute(ctx, db, release) == nil
}

// finish precedes the adapter's commit or rollback. It adds to a failure what the rollback has shown.
func (e *enlisted) finish(ctx context.Context, failure error) error {
	e.restored.Do(func() {
		if failure == nil {
			return
		}
		if err := executeEach(ctx, e.db, e.Undo); err != nil && ctx.Err() == nil {
			failure = errors.Join(failure, scriptError{err, "roll_back"})
		}
		if execute(ctx, e.db, e.RollBack...) != nil {
			e.endSession()
		}
	})
	if e.isReleased {
		return errors.Join(failure, errReleased)
	}
	return failure
}

// abort ends the session of a handler that may still run, if a rollback alone would not restore it.
func (e *enlisted) abort() {
	if len(e.RollBack) > 0 {
		e.restored.Do(e.endSession)
	}
}

func (e *enlisted) endSession() {
	e.isReleased = errors.Is(executeEach(context.Background(), e.db, e.Abort), sql.ErrTxDone)
	if own, isOwn := e.db.(ownTx); isOwn && e.isReleased {
		e.isReleased = false
		_ = executeEach(context.Background(), own.conn, e.Abort)
	}
}

func execute(ctx context.Context, db Execer, statements ...string) error {
	for _, statement := range statements {
		if _, err := db.ExecContext(ctx, statement); err != nil {
			return err
		}
	}
	return nil
}

// executeEach goes on after an error.
func executeEach(ctx context.Context, db Execer, statements []string) (err error) {
	for _, statement := range statements {
		err = errors.Join(err, execute(ctx, db, statement))
	}
	return err
}

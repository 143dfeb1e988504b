package handfast

import (
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

var errBusy = errors.New("a send cannot write its row while a query is open in the database's transaction; " +
	"read the rows first, and close them")

// busyText matches what pgx, go-sql-driver/mysql and lib/pq say of a connection with an open result.
var busyText = regexp.MustCompile("conn busy|busy buffer|already a query being processed")

// rowError is the failure of a send's row.
type rowError struct{ error }

func (r rowError) Unwrap() error { return r.error }

// withRows runs a handler's work, in which each send writes a row so that a savepoint undoes it (P250).
func (e *enlisted) withRows(ctx context.Context, work func() error) error {
	e.tx.writeRowsAt(e)
	err := work()
	e.tx.writeRowsAt(nil)
	var failed rowError
	switch {
	case !errors.As(e.tx.sendError(), &failed):
	case violatesConstraint(failed):
		// The row's statement does so without the marker row (P129).
		return fmt.Errorf("%w: %w", errEnded, failed)
	case errors.Is(failed, driver.ErrBadConn) && execute(ctx, e.db, e.Probe) == nil:
		// database/sql has the same error for a busy connection as for a broken one.
		return errBusy
	}
	return err
}

func (tx *Tx) writeRowsAt(e *enlisted) {
	tx.sending.Lock()
	defer tx.sending.Unlock()
	tx.rowsAt = e
}

// writeRow returns the number of the new row. Its caller holds tx.sending.
func (e *enlisted) writeRow(ctx context.Context) (int, error) {
	e.rows++
	for _, statement := range e.Send {
		result, err := e.db.ExecContext(ctx, strings.ReplaceAll(statement, "{row}", fmt.Sprintf("%08x", e.rows)))
		if errors.Is(err, driver.ErrBadConn) {
			return 0, rowError{fmt.Errorf("%w; if a query is open, read the rows first, and close them", err)}
		} else if err != nil && !busyText.MatchString(err.Error()) {
			return 0, rowError{fmt.Errorf("a send cannot write its row in the database %s: %w", e.resource, err)}
		} else if err != nil {
			return 0, errBusy
		}
		// Older versions of lib/pq take the rest of an open result for the response, and so end the program's loop.
		if result != nil {
			if count, _ := result.RowsAffected(); count > 1 {
				return 0, errBusy
			}
		}
	}
	return e.rows, nil
}

func violatesConstraint(err error) bool {
	const notNullAtSQLite = "1299"
	return slices.ContainsFunc(causesOf(err, ""), func(cause databaseError) bool {
		return strings.HasPrefix(cause.SQLState, "23") || cause.Database == "sqlite" && cause.Number == notNullAtSQLite
	})
}

package handfast

import (
	"context"
	"database/sql"
	"errors"
	"testing"
)

// endedTx is a transaction whose handler has called Commit or Rollback.
type endedTx struct{}

func (endedTx) ExecContext(context.Context, string, ...any) (sql.Result, error) {
	return nil, sql.ErrTxDone
}

func TestOnlyAReleasedConnectionWithOtherSettingsFailsTheWorker(t *testing.T) {
	for _, restore := range [][]string{nil, {"SET autocommit = 1"}} {
		e := &enlisted{db: endedTx{}, RollBack: restore, Abort: []string{"KILL CONNECTION_ID()"}}
		if err := e.finish(t.Context(), sql.ErrTxDone); errors.Is(err, errReleased) != (restore != nil) {
			t.Errorf("with %q, the error is %v", restore, err)
		}
	}
}

package handfast

import (
	"cmp"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"net"
	"reflect"
	"slices"
	"strings"
	"time"
)

// causesMax is how many causes the server reads.
const causesMax = 16

// report is the body of a rollback. If it has causes, the server decides the blame from them.
type report struct {
	Blame      string          `json:"blame,omitempty"`
	Error      string          `json:"error,omitempty"`
	RetryAfter string          `json:"retry_after,omitempty"`
	Causes     []databaseError `json:"causes,omitempty"`
}

type databaseError struct {
	Condition string `json:"condition,omitempty"`
	Database  string `json:"database,omitempty"`
	Resource  string `json:"resource,omitempty"`
	SQLState  string `json:"sqlstate,omitempty"`
	Number    string `json:"number,omitempty"`
	Routine   string `json:"routine,omitempty"`
	Message   string `json:"message,omitempty"`
	Step      string `json:"step,omitempty"`
}

// statementError is an error of pgx or lib/pq.
type statementError interface{ SQLState() string }

func (c *call) reportOf(failure error) report {
	var delay postponement
	causes := causesOf(failure, c.handler.resource)
	causes = causes[:min(len(causes), causesMax)]
	result := report{Blame: "unknown", Error: fmt.Sprintf("%.1000s", failure), Causes: causes}
	switch {
	case errors.Is(failure, errEnded):
		result.Blame = "reject"
	case errors.As(failure, new(interruption)):
		return report{}
	case errors.As(failure, new(rejection)):
		if len(c.batch) == 1 {
			result.Blame = "reject"
		}
	case errors.As(failure, &delay):
		return report{RetryAfter: milliseconds(time.Duration(delay)), Causes: causes}
	case isOutage(failure):
		result.Blame = "outage"
	}
	return result
}

// causesOf lists the errors of database drivers in err, outermost first.
func causesOf(err error, resource string) (causes []databaseError) {
	if condition := conditionOf(err); condition != "" {
		return []databaseError{{Condition: condition, Resource: resource}}
	}
	message := fmt.Sprintf("%.1000s", cmp.Or(field(err, "Message"), fmt.Sprint(err)))
	switch fmt.Sprintf("%T", err) {
	case "*mysql.MySQLError":
		return []databaseError{{Database: "mysql", Resource: resource, Number: field(err, "Number"), Message: message}}
	case "*sqlite.Error":
		return []databaseError{{Database: "sqlite", Resource: resource, Number: field(err, "code"), Message: message}}
	}
	switch err := err.(type) {
	case scriptError:
		causes = causesOf(err.error, resource)
		for index := range causes {
			causes[index].Step = err.step
		}
	case statementError:
		cause := databaseError{Resource: resource, SQLState: err.SQLState(), Message: message}
		if cause.Routine = field(err, "Routine"); cause.Routine != "" {
			cause.Database = "postgres"
		}
		return []databaseError{cause}
	case interface{ Unwrap() error }:
		return causesOf(err.Unwrap(), resource)
	case interface{ Unwrap() []error }:
		for _, inner := range err.Unwrap() {
			causes = append(causes, causesOf(inner, resource)...)
		}
	}
	return causes
}

// conditionOf recognizes the errors that a driver raises without a response of the database. This module cannot
// import their types, and some have only a text.
func conditionOf(err error) string {
	switch name, text := fmt.Sprintf("%T", err), fmt.Sprint(err); {
	case err == driver.ErrBadConn, name == "*pgconn.ConnectError", text == "invalid connection",
		name == "*pgconn.connLockError" && text == "conn closed":
		return "connection"
	case strings.HasPrefix(text, "failed to encode args["), strings.HasPrefix(text, "sql: converting argument "):
		return "bad_value"
	// A context that had ended before the statement was used up by something else.
	case name == "*pgconn.errTimeout" && fmt.Sprintf("%T", errors.Unwrap(err)) != "*pgconn.contextAlreadyDoneError":
		return "timeout"
	}
	return ""
}

// isDisconnect tells whether some connection has broken, be it the database's or another service's.
func isDisconnect(err error) bool {
	var network *net.OpError
	return errors.Is(err, io.ErrUnexpectedEOF) || errors.As(err, &network) && network.Op != "dial"
}

// field formats a field of a driver's error, whose type this module cannot import.
func field(err any, name string) string {
	value := reflect.Indirect(reflect.ValueOf(err))
	if value.Kind() == reflect.Struct && value.FieldByName(name).IsValid() {
		return fmt.Sprint(value.FieldByName(name))
	}
	return ""
}

// isTransient matches the errors of connections, a read-only database, conflicts, resources, locks and cancellations.
func isTransient(err error) bool {
	return errors.Is(err, driver.ErrBadConn) || hasState(err, "08", "25006", "40", "53", "55P03", "57")
}

func hasState(err error, prefixes ...string) bool {
	var statement statementError
	return errors.As(err, &statement) &&
		slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(statement.SQLState(), prefix) })
}

// Package handfasttest prepares a server that runs with --for-tests for an application's test.
package handfasttest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"handfast.example/handfast"
	"handfast.example/handfast/internal/api"
)

const (
	resetTimeout = 30 * time.Second
	pollInterval = 10 * time.Millisecond
	remedy       = "HANDFAST_TEST_SERVER must be the URL of a server that runs with --for-tests"
)

var kinds = map[string]string{"postgres": "postgres-marker", "postgresql": "postgres-marker", "mysql": "mysql-marker"}

// Reset empties the server that HANDFAST_TEST_SERVER names, and returns a client of it. Until the test ends, all other
// clients use that server too, whatever their URL, and child processes get it in HANDFAST_SERVER. The test therefore
// cannot be parallel. Run several packages with go test -p 1.
//
// It creates the queues and subscriptions of the file definitions, and registers each database under its name. A URL is
// postgres://..., mysql://... or sqlite:FILE. A password in it is not passed on, so the server needs its own copy.
func Reset(t testing.TB, definitions string, databases map[string]string) *handfast.Client {
	t.Helper()
	address := os.Getenv("HANDFAST_TEST_SERVER")
	server, err := api.New(address, "", "")
	if err != nil {
		t.Fatalf("%s: %v", remedy, err)
	}
	if err := reset(server, definitions, databases); err != nil {
		t.Fatal(err)
	}
	t.Setenv("HANDFAST_SERVER", address)
	t.Setenv("HANDFAST_KEY", "")
	t.Setenv("HANDFAST_KEY_FILE", "")
	previous := api.Redirect.Swap(server)
	t.Cleanup(func() { api.Redirect.Store(previous) })
	client, err := handfast.NewClient(handfast.Config{})
	if err != nil {
		t.Fatal(err)
	}
	return client
}

func reset(server *api.Server, definitions string, databases map[string]string) error {
	ctx, cancel := context.WithTimeout(context.Background(), resetTimeout)
	defer cancel()
	queues, err := os.ReadFile(definitions)
	if err != nil {
		return err
	}
	if _, err := server.Do(ctx, api.Request{Path: "/test/reset"}, nil); err != nil {
		return fmt.Errorf("%s: %w", remedy, err)
	}
	if _, err := server.Do(ctx, api.Request{Path: "/test/definitions", Body: queues}, nil); err != nil {
		return fmt.Errorf("%s: %w", definitions, err)
	}
	for name, database := range databases {
		if err := register(ctx, server, name, database); err != nil {
			return fmt.Errorf("the database %s: %w", name, err)
		}
	}
	return nil
}

// register returns when the server has reached the database.
func register(ctx context.Context, server *api.Server, name, database string) error {
	kind, address, err := describe(database)
	if err != nil {
		return err
	}
	table := fmt.Appendf(nil, "[resources.%q]\nkind = %q\naddress = %q\n", name, kind, address)
	if _, err := server.Do(ctx, api.Request{Path: "/definitions", Body: table}, nil); err != nil {
		return err
	}
	for report := json.RawMessage(nil); ; time.Sleep(pollInterval) {
		var resources []struct{ Attached bool }
		_, err := server.Do(ctx, api.Request{Method: http.MethodGet, Path: "/resources"}, &report)
		if err != nil || json.Unmarshal(report, &resources) != nil {
			return fmt.Errorf("the server has not reached it, and last reported: %s", report)
		}
		if !slices.Contains(resources, struct{ Attached bool }{false}) {
			return nil
		}
	}
}

func describe(database string) (kind, address string, err error) {
	if file, isSQLite := strings.CutPrefix(database, "sqlite:"); isSQLite {
		address, err = filepath.Abs(file)
		return "sqlite-marker", address, err
	}
	parsed, err := url.Parse(database)
	if err != nil || kinds[parsed.Scheme] == "" {
		return "", "", errors.New("its URL must be postgres://..., mysql://... or sqlite:FILE")
	}
	if parsed.User != nil {
		parsed.User = url.User(parsed.User.Username())
	}
	return kinds[parsed.Scheme], parsed.String(), nil
}

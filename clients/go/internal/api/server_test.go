package api

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
)

var (
	fragment  = "#sha256:" + strings.Repeat("ab", 32)
	addresses = map[string][]string{
		"http://alpha:1801/":                 {"http://alpha:1801"},
		"https://alpha":                      {"https://alpha"},
		"https://alpha:1,[::1]:2" + fragment: {"https://alpha:1", "https://[::1]:2"},
		"alpha:1801":                         nil,
		"http://":                            nil,
		"http://alpha,beta:1801":             nil,
		"http://alpha:1801/v1":               nil,
		"http://user:secret@alpha:1801":      nil,
		"http://alpha:1801" + fragment:       nil,
		"https://alpha:1801#sha256:ab":       nil,
	}
)

func TestAddresses(t *testing.T) {
	for address, want := range addresses {
		if got, _, err := parseAddress(address); !slices.Equal(got, want) || (err == nil) != (want != nil) {
			t.Errorf("%s gives %v, %v", address, got, err)
		}
	}
}

func FuzzAFingerprintIsNeverIgnored(f *testing.F) {
	for address := range addresses {
		f.Add(address)
	}
	f.Fuzz(func(t *testing.T, address string) {
		members, fingerprint, err := parseAddress(address)
		if err == nil && strings.Contains(address, "#") && (fingerprint == nil || !strings.HasPrefix(members[0], "https")) {
			t.Errorf("%q gives %v, %x", address, members, fingerprint)
		}
	})
}

func TestOnlyARequestWithoutEffectGoesToTheNextMember(t *testing.T) {
	var served atomic.Int64
	var hosts []string
	var members []*httptest.Server
	for _, respond := range []http.HandlerFunc{
		http.NotFound, // This member is down.
		func(w http.ResponseWriter, _ *http.Request) { http.Error(w, `{"code": "NOT_LEADER"}`, 503) },
		func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
		func(http.ResponseWriter, *http.Request) { served.Add(1) },
	} {
		member := httptest.NewServer(respond)
		defer member.Close()
		members, hosts = append(members, member), append(hosts, member.Listener.Addr().String())
	}
	members[0].Close()
	server, err := New("http://"+strings.Join(hosts, ","), "", "")
	if err != nil {
		t.Fatal(err)
	}
	for count, want := range []error{ErrNoResponse, nil} {
		if _, err := server.Do(context.Background(), Request{}, nil); !errors.Is(err, want) || served.Load() != int64(count) {
			t.Errorf("request %d gives %v, and %d are served", count, err, served.Load())
		}
	}
}

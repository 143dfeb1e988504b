package main

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"handfast.example/handfast"
)

func TestAMessageIsSentOnceWithItsProperties(t *testing.T) {
	s := newShop(t)
	headers := map[string]string{"a": "x=1, b=2", "b": "\xff", "c": ""}
	sent := handfast.Message{Body: []byte{0, 0xff}, Label: "grün", OrderKey: " 7", Headers: headers}
	for range 3 {
		must(t, s.hf.SendOnce(t.Context(), "order 1", "orders", sent))
	}
	must(t, s.hf.Send(t.Context(), "orders", handfast.Message{DeliverAt: time.Now().Add(time.Hour)}))
	if got, err := s.hf.Peek(t.Context(), "orders"); len(got) != 1 || !reflect.DeepEqual(got[0].Message, sent) {
		t.Errorf("the queue has %v, %v", got, err)
	}
	s.wantMessages("orders+later", message{})
}

func TestEveryClientReachesTheTestServerUntilTheTestEnds(t *testing.T) {
	staging := httptest.NewServer(http.NotFoundHandler())
	defer staging.Close()
	earlier, err := handfast.NewClient(handfast.Config{URL: staging.URL})
	must(t, err)
	t.Run("after Reset", func(t *testing.T) {
		s := newShop(t)
		later, err := handfast.NewClient(handfast.Config{URL: staging.URL, Key: "hfk_staging"})
		must(t, err)
		must(t, earlier.Send(t.Context(), "orders", handfast.Text("lamp")))
		must(t, later.Send(t.Context(), "orders", handfast.Text("lamp")))
		s.wantMessages("orders", lamp, lamp)
	})
	wantError(t, earlier.Send(t.Context(), "orders", handfast.Text("lamp")), staging.URL)
}

func TestFingerprintsAndKeys(t *testing.T) {
	pinned, key := os.Getenv("SECURE_SERVER"), os.Getenv("SECURE_KEY")
	if pinned == "" {
		t.Skip("it needs the server with TLS that .ci/go.sh starts")
	}
	connect := func(url, key string) *handfast.Client {
		hf, err := handfast.NewClient(handfast.Config{URL: url, Key: key})
		must(t, err)
		return hf
	}
	peek := func(hf *handfast.Client) error {
		_, err := hf.Peek(t.Context(), "dead-letter")
		return err
	}
	unpinned, _, _ := strings.Cut(pinned, "#")
	must(t, peek(connect(pinned, key)))
	wantError(t, peek(connect(unpinned, key)), "certificate")
	wantError(t, peek(connect(unpinned+"#sha256:"+strings.Repeat("0", 64), key)), "fingerprint")
	wantError(t, newWorker(connect(pinned, key), nil).Drain(t.Context()), "--for-tests")

	file := filepath.Join(t.TempDir(), "key")
	t.Setenv("HANDFAST_KEY_FILE", file)
	must(t, os.WriteFile(file, []byte("hfk_old\n"), 0o600))
	hf := connect(pinned, "")
	wantError(t, peek(hf), "key")
	must(t, os.WriteFile(file, []byte(key+"\n"), 0o600))
	must(t, peek(hf))
}

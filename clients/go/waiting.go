package handfast

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"handfast.example/handfast/internal/api"
)

// waitingMax outlasts the time for which a message without a key holds up its queue under the default limits.
const waitingMax = 2 * time.Minute

var errHeldUp = errors.New("has waited behind a failed one")

// waitingMessages keeps RunUntilEmpty going while messages wait behind a failed one, which its receives cannot tell.
type waitingMessages struct {
	mutex     sync.Mutex
	queue, id string
	since     time.Time
}

// hasAny fails if the same message has been the first to wait for waitingMax.
func (m *waitingMessages) hasAny(w *Worker) (bool, error) {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	for _, h := range w.handlers {
		id, err := w.client.firstWaiting(h)
		switch {
		case err != nil:
			return false, err
		case id == "":
			continue
		case m.queue != h.queue || m.id != id:
			m.queue, m.id, m.since = h.queue, id, time.Now()
		case time.Since(m.since) >= waitingMax:
			return false, fmt.Errorf("message %s %w for %s; see: handfast queue show %s", id, errHeldUp, waitingMax, h.queue)
		}
		return true, nil
	}
	return false, nil
}

// firstWaiting returns the id of the first message that follows a failed one and has no delay of its own, or "".
func (c *Client) firstWaiting(h handler) (string, error) {
	query, hasFailed := "", false
	if h.Selector != "" {
		query = "?" + url.Values{"selector": {h.Selector}}.Encode()
	}
	for {
		var page []struct {
			ID         string
			Deliveries int
			Failures   *int
			NextTryAt  string `json:"next_try_at"`
		}
		request := api.Request{Method: http.MethodGet, Path: queuePath(h.queue) + "/messages" + query}
		header, err := c.server.Do(context.Background(), request, &page)
		if err != nil {
			return "", err
		}
		for _, message := range page {
			if hasFailed && message.NextTryAt == "" {
				return message.ID, nil
			}
			hasFailed = hasFailed || message.Failures != nil || message.Deliveries > 0
		}
		query, _, _ = strings.Cut(strings.TrimPrefix(header.Get("Link"), "<"), ">")
		if query == "" || !hasFailed {
			return "", nil
		}
	}
}

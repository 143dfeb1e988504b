package handfast

import (
	"context"
	"slices"
	"strings"
	"time"
)

// upgradeCheckInterval is how often the client asks an older server for a lease again.
const upgradeCheckInterval = time.Minute

// receive leaves no transaction open if no message arrives in time. It does without a lease if the server refuses one.
func (c *Client) receive(h handler, wait time.Duration) (*Tx, []Received, error) {
	if refused := c.leaseRefused.Load(); refused != nil && time.Since(*refused) < upgradeCheckInterval {
		return c.receiveWithoutLease(h, wait)
	}
	tx, batch, err := c.receiveIn(&Tx{client: c, hasLease: true}, h, wait)
	if isMalformed(err) {
		now := time.Now()
		if tx, batch, err = c.receiveWithoutLease(h, wait); err == nil {
			c.leaseRefused.Store(&now)
		}
	}
	return tx, batch, err
}

// receiveWithoutLease is for servers up to 0.1.2, where a receive begins only transactions with the default timeout.
func (c *Client) receiveWithoutLease(h handler, wait time.Duration) (*Tx, []Received, error) {
	if h.Timeout == defaultTimeout {
		return c.receiveIn(&Tx{client: c}, h, wait)
	}
	begun, err := c.begin(context.Background(), min(wait+h.Timeout+returnTime, timeoutMax))
	if err != nil {
		return nil, nil, err
	}
	tx, batch, err := c.receiveIn(begun, h, wait)
	if len(batch) == 0 {
		_, _ = begun.rollBack(report{}) // If this fails, the transaction times out.
	}
	return tx, batch, err
}

// fallbackBlame is for servers up to 0.1.2, which take no causes. It is frozen: new codes belong in the recipes.
// An entry of outages is an SQLSTATE, optionally with a text.
func fallbackBlame(failure error, outages []string) string {
	isListed := slices.ContainsFunc(outages, func(entry string) bool {
		state, text, _ := strings.Cut(entry, " ")
		return hasState(failure, state) && strings.Contains(failure.Error(), text)
	})
	switch {
	case isListed || isTransient(failure):
		return "outage"
	case hasState(failure, "22", "23"): // Invalid data, and constraints.
		return "message"
	}
	return "unknown"
}

package peer

import (
	"fmt"
	"testing"
	"time"
)

func TestLimitHoldsWithManyClients(t *testing.T) {
	a := Attempts{PerSecond: 0.1, Burst: 10}
	now := time.Unix(1e9, 0)
	for range a.Burst {
		a.Failed("192.0.2.1", now)
	}
	for i := range 2 * attemptsMax {
		for range 2 {
			a.Failed(fmt.Sprintf("2001:db8:%x::1", i), now)
		}
		if len(a.of) > attemptsMax {
			t.Fatalf("%d clients are remembered", len(a.of))
		}
	}
	for range a.Burst {
		a.Failed("192.0.2.2", now)
		a.Failed("192.0.2.3", now)
	}
	for _, client := range []string{"192.0.2.1", "192.0.2.2", "192.0.2.3"} {
		if a.May(client, now) {
			t.Errorf("%s may exceed its limit", client)
		}
	}
	if !a.May("192.0.2.4", now) {
		t.Error("a client without failures is rejected")
	}
}

func TestNetworksOfClients(t *testing.T) {
	for address, want := range map[string]string{
		"192.0.2.1": "192.0.2.1", "2001:db8:1:2:3::4": "2001:db8:1:2::/64", "::ffff:192.0.2.1": "::ffff:192.0.2.1", "": "", "@": "@",
	} {
		if got := network(address); got != want {
			t.Errorf("%s: %s, want %s", address, got, want)
		}
	}
}

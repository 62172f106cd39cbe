package alerter

// A sender may be the only member without a route to a destination, or missing from a mail server's list of
// clients. So after each failure, one other member tries.

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"time"
)

// relayed is a message for the destination with an id.
type relayed struct {
	Destination string   `json:"destination"`
	Title       string   `json:"title"`
	Lines       []string `json:"lines"`
	Urgent      bool     `json:"urgent"`
	// Settings is the sender's settingsHash. A member that still has the previous password must not hide a wrong one.
	Settings string `json:"settings"`
}

func (d destination) settingsHash() string {
	return fmt.Sprintf("%.4x", sha256.Sum256(encode(d.settings)))
}

// relay reports whether another member has delivered the message. They take turns.
func (a *Alerter) relay(ctx context.Context, d delivery) bool {
	a.mu.Lock()
	others, turn := a.mu.others, a.mu.retries[d.to.id].failures
	a.mu.Unlock()
	if len(others) == 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, d.to.durationMax()+time.Second)
	defer cancel()
	member := others[turn%len(others)]
	if a.quorum.Relay(ctx, member, encode(relayed{d.to.id, d.message.title, d.message.lines, d.message.urgent, d.to.settingsHash()})) != nil {
		return false // the status shows this member's error
	}
	a.cfg.Log.Warn("another member had to deliver an alert", "destination", d.to.name, "by", member, "error", d.err)
	return true
}

// Relay delivers another member's message.
func (a *Alerter) Relay(ctx context.Context, request []byte) error {
	var r relayed
	if err := json.Unmarshal(request, &r); err != nil {
		return invalid("%w", err)
	}
	for _, d := range destinations(a.policy().Settings) {
		if d.id == r.Destination && d.settingsHash() == r.Settings {
			return a.send(ctx, d, message{r.Title, r.Lines, r.Urgent})
		}
	}
	return invalid("this member does not have the same settings yet")
}

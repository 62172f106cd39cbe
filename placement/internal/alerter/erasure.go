package alerter

// Each member erases unencrypted secrets from its own files, but only the leader computes the health status.

import (
	"encoding/json"
	"time"
)

// SetErasure records why the member has not erased the earlier secrets. Nil means that they are gone.
func (a *Alerter) SetErasure(err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case err == nil:
		a.mu.unerased = failure{}
	case a.mu.unerased.Why == "":
		a.mu.unerased = failure{Destination: "erasure of unencrypted alert secrets on " + a.cfg.Name, Member: a.cfg.Name, Why: err.Error(), Since: time.Now()}
	default:
		a.mu.unerased.Why = err.Error()
	}
}

// hearErasures takes the failures of the other members from their shares.
func (a *Alerter) hearErasures(replies [][]byte) {
	var all []failure
	for _, reply := range replies {
		var other share
		if json.Unmarshal(reply, &other) == nil {
			all = append(all, other.Unerased)
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.mu.othersUnerased = all
}

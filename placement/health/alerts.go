package health

import (
	"cmp"
	"math"
	"slices"
	"time"
)

// Alerts is what the sender of alerts adds to the status.
type Alerts struct {
	Failures []AlertFailure
	// Muted has the subjects that an operator has muted, by health code.
	Muted map[string][]string
}

// AlertFailure is a destination that did not accept its last message. It has no secret.
type AlertFailure struct {
	Destination, Member, Why string
	Since                    time.Time
	// Next is the remedy, unless that is the one for a destination.
	Next string
}

// alerts raises the failed deliveries, and marks the muted codes. It runs after all other checks.
func (r *raiser) alerts() {
	for _, f := range r.f.Alerts.Failures {
		r.add(AlertFailed, f.Destination, cmp.Or(f.Next, "remove the cause, or correct the destination with ashlar alert set; then: ashlar alert test"),
			"The %s has failed since %s UTC, from %s: %s.", f.Destination, f.Since.UTC().Format(time.DateTime), f.Member, oneLine(f.Why))
	}
	for i, c := range r.out {
		r.out[i].Muted = c.Severity() != Critical && slices.Contains(r.f.Alerts.Muted[c.Code], c.Subject)
	}
}

// WithAllSubjects lists every affected disk and host, whereas Judge lists only the first few for each health code.
// The status st must be the result of Judge for f.
func (walked *WalkedMap) WithAllSubjects(st Status, f Facts) Status {
	if len(st.Codes) <= perCodeMax {
		return st
	}
	return walked.status(f, math.MaxInt)
}

package replicator

import (
	"fmt"
	"time"
)

// A destination is behind once a change has waited for behindAfter, or for failingAfter if it cannot be sent.
const failingAfter, behindAfter = time.Minute, 15 * time.Minute

// Behind describes one of this gateway's destinations that is behind, or returns "". It does not block. The
// text omits the errors, which may change with each attempt.
func (r *Replicator) Behind(now time.Time) (text string) {
	if r == nil {
		return ""
	}
	for key := range r.slots.Range {
		s := key.(*slot)
		for remote, p := range *s.state.Load() {
			if why := p.behind(now); why != "" {
				if found := fmt.Sprintf("bucket %s to %s: %s", s.bucket, remote, why); text == "" || found < text {
					text = found
				}
			}
		}
	}
	return text
}

func (p *progress) behind(now time.Time) string {
	waited := func(a amount, d time.Duration) bool {
		return a.Objects > 0 && !a.Since.IsZero() && now.Sub(a.Since) >= d
	}
	switch lag := p.lag(); {
	case p.Error != "" && waited(lag, failingAfter):
		return "changes wait, and nothing can be sent to the destination"
	case waited(p.Failed, failingAfter):
		return "versions keep failing"
	case p.incomplete():
		return "the destination has lost versions"
	case waited(lag, behindAfter):
		return "changes have waited since " + lag.Since.UTC().Format("2006-01-02 15:04") + " UTC"
	}
	return ""
}

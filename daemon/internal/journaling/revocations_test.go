package journaling

import (
	"testing"
	"time"

	"ashlar/placement/topology"
)

// An error in the report of a shard raises JOURNAL_BEHIND.
func TestARevocationThatIsNotSavedIsReportedUntilTheJournalHasIt(t *testing.T) {
	for lost, revoke := range map[string]func(*rig){
		"could undo changes of users": func(r *rig) {
			r.fail("write changes", errFull)
			r.change("ik")
		},
		"could undo the revocation of a certificate": func(r *rig) { // only the map does not fit
			r.fail("write map", errFull)
			r.editMap(func(m *topology.Map) {
				m.Revoked = []topology.Revocation{{Role: "gateway", Name: "stolen", Until: time.Now().Add(24 * time.Hour)}}
			})
		},
	} {
		t.Run(lost, func(t *testing.T) {
			withJournal(t, 0, 3, func(r *rig) {
				r.fail("write bypass", errFull)
				revoke(r)
				for _, wait := range []time.Duration{30 * sec, time.Hour} {
					sleep(wait)
					if got := r.status(); r.logged(lost) == 0 || got.Error == "" {
						r.Fatalf("after %d failures, the status is %+v", r.logged(lost), got)
					}
				}
				r.heal()
				sleep(2 * retryMax)
				if got := r.status(); got.Error != "" || got.Lag != 0 {
					r.Errorf("with free space, the status is %+v", got)
				}
			})
		})
	}
}

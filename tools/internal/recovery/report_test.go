package recovery

import (
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/s3gw/store"
)

// Full disks may have stored no evidence of a delete, so nothing that a recovery finds may rule one out.
func TestNoRowOfAReportRulesOutDeletesOnFullDisks(t *testing.T) {
	for _, doubt := range []string{"", BypassDoubt, BypassDoubt + "; more", FewCopiesDoubt, otherHistoryDoubt} {
		for _, unread := range []bool{false, true} {
			sh := Shard{Source: fromJournal, Exact: doubt == "", Doubt: doubt, DisksUnread: unread}
			var out strings.Builder
			(&Findings{Shards: []Shard{sh}}).render(&out)
			if text := out.String(); strings.Count(text, "the disks were full") != 1 || !strings.Contains(text, doubt) {
				t.Errorf("the report of %+v is\n%s", sh, text)
			}
		}
	}
}

func TestNoConditionLimitsTheDoubtOfAnyLaterChange(t *testing.T) {
	if got := (Shard{Source: fromJournal, Doubt: anyLaterChangeDoubt}).mayBeMissing(); got != "any later change" {
		t.Errorf("it is %q", got)
	}
}

func TestLostObjectsPutTheEndOfAJournalInDoubt(t *testing.T) {
	for _, source := range []string{fromJournal, "replica on a1"} {
		for lost := range uint64(2) {
			var r Report
			r.Shards = []Shard{{Source: source, Exact: true}}
			r.Check.Lacking, r.Check.Lost = lost, lost
			var out strings.Builder
			if err := r.Render(&out); err != nil {
				t.Fatal(err)
			}
			if got, want := strings.Contains(out.String(), "The end of a journal may be lost"), source == fromJournal && lost > 0; got != want {
				t.Errorf("from %s with %d lost stripes, the report warns: %t, want %t\n%s", source, lost, got, want, &out)
			}
		}
	}
}

func TestADamagedShardDoesNotPromiseItsOlderObjects(t *testing.T) {
	for _, damaged := range []bool{false, true} {
		f := Findings{Shards: []Shard{{Source: fromJournal, Until: time.Unix(1, 0), Damaged: damaged}}}
		var out strings.Builder
		f.render(&out)
		if strings.Contains(out.String(), "older objects") != damaged {
			t.Errorf("damaged: %t, but the findings are\n%s", damaged, &out)
		}
	}
}

func TestAnAdoptionIsReportedAsALoss(t *testing.T) {
	a := store.Adoption{Bucket: "b", Versions: 5, Rejected: 2, Failure: store.ErrNotAdopted}
	loss := adoptionLoss(a) + incompleteLoss(a)
	for _, part := range []string{"bucket b: 5 object versions", "2 of them could not be added", "Deleted objects may be back", store.ErrNotAdopted.Error()} {
		if !strings.Contains(loss, part) {
			t.Errorf("%q lacks %q", loss, part)
		}
	}
}

// A recovered shard compares itself with the disks before it serves, and waits for those that are lost.
func TestTheReportWaitsForAShardThatComparesItself(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		want := sharedStore(c)
		var servesAt time.Time
		c.before = func(call string) error {
			if call == "imported 0" {
				servesAt = time.Now().Add(20 * time.Second)
			}
			isRead := strings.HasPrefix(call, "get 0") || strings.HasPrefix(call, "scan 0")
			if isRead && time.Now().Before(servesAt) {
				return hostError(ashlar.Busy)
			}
			return nil
		}
		c.mustRun(command{accept: true})
		c.expectRecovered(want)
	})
}

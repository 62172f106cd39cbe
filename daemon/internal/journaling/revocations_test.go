package journaling

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/replica"
	"ashlar/daemon/wire"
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

// withFullJournal runs a test with a journal of shard 0 that knows that it is full. Its record holds 16 KiB.
func withFullJournal(t *testing.T, test func(*rig)) {
	withJournal(t, 0, 3, func(r *rig) {
		r.fail("write changes", errFull)
		r.change("object")
		sleep(time.Minute)
		test(r)
	})
}

// revoke commits a row of some length as a removal, and checks that this takes effect.
func (r *rig) revoke(key string, length int) error {
	r.Helper()
	ctx, cancel := context.WithTimeout(r.Context(), 5*sec)
	defer cancel()
	txn := putOf(key, strings.Repeat("v", length))
	txn.ID = ashlar.RequestID(ashlar.NewID())
	err := meta.Bind(r.host, meta.Options{Removal: true}).Commit(ctx, 0, &txn)
	if row, _ := r.term.Get(r.Context(), 0, []byte(key)); len(row.Value) != length {
		r.Fatalf("the change of %s has no effect: %v", key, err)
	}
	return err
}

// recorded reports whether a revocation record on the disks has a key.
func (r *rig) recorded(key string) bool {
	sleep(sec) // for the deletion of the record before it
	return slices.ContainsFunc(r.stored("bypass"), func(p wire.Piece) bool { return bytes.Contains(p.Data, []byte(key)) })
}

func TestARevocationThatCannotBeSavedSaysSoAtOnce(t *testing.T) {
	withFullJournal(t, func(r *rig) {
		r.fail("write bypass", errFull)
		for range 2 {
			if err := r.revoke("ikey", 10); !meta.IsUnsaved(err) {
				r.Errorf("while no disk accepts the record: %v", err)
			}
		}
		r.fail("write bypass", nil)
		if err := r.revoke("ikey", 10); err != nil || !r.recorded("ikey") {
			r.Errorf("when the disks accept it: %v", err)
		}
		for _, key := range []string{"ilarge", "inext"} {
			if err := r.revoke(key, 20*ashlar.KiB); !meta.IsUnsaved(err) || !r.recorded("ikey") {
				r.Errorf("beyond the reserve: %v", err)
			}
		}
	})
}

func TestLongPoliciesLeaveSpaceForOtherRevocations(t *testing.T) {
	withFullJournal(t, func(r *rig) {
		for i := 9; i >= 0; i-- { // the later ones sort first
			key := fmt.Sprint("Bucket", i)
			err := r.revoke(key, 2400)
			if fits := i > 6; fits && err != nil || !fits && !meta.IsUnsaved(err) || r.recorded(key) != fits {
				r.Errorf("%s: %v", key, err)
			}
		}
		for _, key := range []string{"ikey", "Bucket0"} { // the bucket's policy is deleted
			if err := r.revoke(key, 300); err != nil || !r.recorded(key) || !r.recorded("Bucket9") {
				r.Errorf("%s: %v", key, err)
			}
		}
	})
}

func TestRevocationsAreSavedAfterTheLogIsCut(t *testing.T) {
	withFullJournal(t, func(r *rig) {
		r.must(r.revoke("iearly", 10))
		end := r.term.Changed()
		r.must(r.commit(meta.Txn{Puts: []meta.Put{replica.JournaledRow(0)}})) // so the cut needs less than 128 MiB
		for isCut := false; !isCut; sleep(sec) {
			for range 4 {
				r.must(r.commit(putOf("elease", strings.Repeat("v", ashlar.MiB))))
			}
			view, err := r.term.View()
			r.must(err)
			_, _, err = view.Since(end)
			view.Close()
			isCut = ashlar.Is(err, ashlar.NotFound)
		}
		if err := r.revoke("ilate", 10); err != nil || !r.recorded("iearly") || !r.recorded("ilate") {
			r.Errorf("after the cut: %v", err)
		}
	})
}

func TestManyBucketsLeaveSpaceForOtherRevocations(t *testing.T) {
	withFullJournal(t, func(r *rig) {
		for i := range 20 {
			key := fmt.Sprintf("Bucket%02d", i)
			err := r.revoke(key, 950)
			if fits := i < 12; fits && err != nil || !fits && !meta.IsUnsaved(err) || r.recorded(key) != fits {
				r.Errorf("%s: %v", key, err)
			}
		}
		if err := r.revoke("ikey", 2000); err != nil || !r.recorded("ikey") || !r.recorded("Bucket00") {
			r.Errorf("the revocation of a key: %v", err)
		}
	})
}

func TestARecordStaysWhileALaterSessionOmitsItsRows(t *testing.T) {
	withFullJournal(t, func(r *rig) {
		r.must(r.revoke("BucketSaved", 5000))
		if err := r.revoke("BucketLate", 4000); !meta.IsUnsaved(err) { // a new session prefers it
			r.Fatalf("beyond half of the record: %v", err)
		}
		sleep(sec) // a restart would leave the deletion of the first record to the orphan search
		var pieces []int
		for range 3 {
			r.restart()
			sleep(time.Minute)
			if !r.recorded("BucketSaved") || !r.recorded("BucketLate") {
				r.Fatal("the records lack a row after a restart")
			}
			pieces = append(pieces, len(slices.DeleteFunc(r.stored("bypass"), func(p wire.Piece) bool { return !bytes.Contains(p.Data, []byte("Bucket")) })))
		}
		if slices.Max(pieces) != pieces[0] {
			r.Errorf("the pieces of records grow with each restart: %v", pieces)
		}
		r.heal()
		sleep(2 * retryMax)
		if r.recorded("Bucket") {
			r.Error("a record stays although the journal has its rows")
		}
	})
}

// Each session omits other rows than the one before, so it cannot replace that one's record.
func TestRestartsAddOnlyAFewRecords(t *testing.T) {
	withFullJournal(t, func(r *rig) {
		r.must(r.revoke("BucketSaved", 7000))
		for i := range 3 * earlierRecordsMax {
			_ = r.revoke(fmt.Sprint("BucketLate", i), 6000-i) // a new session prefers it
			sleep(sec)
			r.restart()
			sleep(time.Minute)
		}
		records := map[string]bool{}
		for _, p := range r.stored("bypass") {
			if bytes.Contains(p.Data, []byte("Bucket")) {
				records[fmt.Sprint(p.Owner.Key, p.Owner.Part)] = true
			}
		}
		if len(records) != earlierRecordsMax+1 || !r.recorded("BucketSaved") {
			r.Errorf("the records are %v, and have the first row: %t", records, r.recorded("BucketSaved"))
		}
		if err := r.revoke("ikey", 10); !meta.IsUnsaved(err) {
			r.Errorf("a revocation without space for its record: %v", err)
		}
		r.heal()
		sleep(2 * retryMax)
		if r.recorded("Bucket") {
			r.Error("a record stays although the journal has its rows")
		}
	})
}

package journaling

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/meta/replica"
	"ashlar/placement/topology"
)

// wantBypasses checks the numbers of the markers on the disks.
func (r *rig) wantBypasses(want ...uint32) {
	r.Helper()
	sleep(0)
	var got []uint32
	for _, p := range r.stored("bypass") {
		got = append(got, p.Owner.Part)
	}
	if !slices.Equal(got, want) {
		r.Errorf("markers %v, want %v", got, want)
	}
}

func TestWhenDeletesMayBypassTheJournal(t *testing.T) {
	leaveCopy := func(r *rig) { r.plant(journal.WitnessKey(r.shard), 0, 0, 5) }
	diskIs := func(state topology.DiskState) func(*rig) {
		return func(r *rig) { r.editMap(func(m *topology.Map) { m.Disks[5].State = state }) }
	}
	failing := func(call string) func(*rig) { return func(r *rig) { r.fail(call, errFull) } }
	for name, c := range map[string]struct {
		edit  func(*rig)
		waits bool // if the marker fails, but not as Full
	}{
		"no disk has the witness":   {func(*rig) {}, false},
		"the witness stays":         {failing("delete witness"), true},
		"a disk does not respond":   {failing("has"), true},
		"a copy is on another disk": {leaveCopy, true},
		"a disk is offline":         {diskIs(topology.DiskFailed), true},
		"a disk is marked out":      {diskIs(topology.DiskOut), true},
	} {
		for _, markerErr := range []error{nil, errFull, errFault} {
			for _, heals := range []bool{false, true} {
				t.Run(fmt.Sprint(name, ", ", markerErr, ", ", heals), func(t *testing.T) {
					withJournal(t, 1, 1, func(r *rig) {
						pending := r.head().last().End
						r.fail("write changes", errFull)
						c.edit(r)
						r.inject("write bypass", func(context.Context, call) error {
							if name == "a copy is on another disk" { // the witness has just been deleted
								c.edit(r)
							}
							return markerErr
						})
						r.change("a")
						waits := c.waits && markerErr == errFault
						if waits {
							sleep(bypassWait / 3)
							r.wantMode(replica.JournalOn)
						} else {
							r.wantMode(replica.JournalFull)
						}
						if heals {
							r.inject("write bypass", nil)
							sleep(bypassWait / 2) // in total less than bypassWait
							r.wantBypasses(pending)
						} else if waits {
							sleep(time.Minute)
						}
						r.wantMode(replica.JournalFull)
						r.remove("first")
					})
				})
			}
		}
	}
}

func TestDeletesContinueWhileTheDeletionOfTheWitnessHangs(t *testing.T) {
	for _, markerErr := range []error{nil, errFull, errFault} {
		t.Run(fmt.Sprint(markerErr), func(t *testing.T) {
			withJournal(t, 1, 1, func(r *rig) {
				r.fail("write changes", errFull)
				r.inject("write bypass", func(context.Context, call) error { return markerErr })
				release := r.hold("delete witness")
				defer release()
				r.change("a")
				sleep(callMax + sec)
				if markerErr != nil {
					sleep(bypassWait - callMax - 2*sec)
					r.wantMode(replica.JournalOn)
					sleep(callMax)
				}
				r.wantMode(replica.JournalFull)
				r.remove("first")
			})
		})
	}
}

func TestTheRetriesOfAMarkerBecomeRare(t *testing.T) {
	withJournal(t, 1, 1, func(r *rig) {
		var attempts atomic.Int64
		r.fail("write changes", errFull)
		r.inject("write bypass", func(context.Context, call) error {
			attempts.Add(1)
			return errFull
		})
		r.change("a")
		sleep(time.Hour)
		attempts.Store(0)
		sleep(time.Hour)
		if n := attempts.Swap(0); n < 5 || n > 6 {
			r.Errorf("%d attempts in the second hour, want pauses of 10 minutes", n)
		}
		r.editMap(func(*topology.Map) {})
		sleep(5 * sec)
		if attempts.Load() == 0 {
			r.Error("a new map does not end the pause")
		}
	})
}

func TestAFailedMarkerIsRetriedUntilItIsWritten(t *testing.T) {
	withJournal(t, 1, 1, func(r *rig) {
		pending := r.head().last().End
		r.fail("write changes", errFull)
		r.fail("write bypass", errFull)
		r.change("a")
		sleep(time.Minute)
		r.wantMode(replica.JournalFull)
		r.wantBypasses()
		r.inject("write bypass", nil)
		sleep(time.Minute)
		r.wantBypasses(pending)
		r.inject("write bypass", func(context.Context, call) error {
			r.Error("the marker is written again")
			return nil
		})
		sleep(time.Minute)
	})
}

func TestAMarkerStaysUntilTheRecordAfterItsOwn(t *testing.T) {
	withJournal(t, 1, 1, func(r *rig) {
		pending := r.head().last().End
		r.fail("write changes", errFull)
		r.change("a")
		r.wantBypasses(pending)
		r.inject("write changes", func(_ context.Context, c call) error {
			if c.owner.Part > pending {
				return errFault
			}
			return nil
		})
		sleep(time.Minute)
		r.wantMode(replica.JournalOn)
		r.wantBypasses(pending)
		r.fail("write changes", errFull)
		sleep(time.Minute)
		r.wantBypasses(pending + 1)
		r.heal()
		sleep(time.Minute)
		r.wantBypasses()
		r.wantRecovery()
	})
}

func TestAMarkerIsNeededUntilALaterSessionHasARecord(t *testing.T) {
	withJournal(t, 1, 1, func(r *rig) {
		owner := ashlar.Owner{Key: journal.BypassKey(r.shard, r.session())}
		wantNeeded := func(want bool) {
			sleep(time.Minute)
			if got, err := Needed(r.Context(), r.host, r.current(), owner); got != want || err != nil {
				r.Errorf("needed is %t, want %t: %v", got, want, err)
			}
		}
		wantNeeded(true)
		r.fail("write changes", errFull)
		for range 3 {
			r.restart()
			wantNeeded(true)
			r.wantBypasses(0)
		}
		r.heal()
		wantNeeded(false)
		r.wantBypasses()
	})
}

func TestAMarkerFromBeforeARestoreIsNeeded(t *testing.T) {
	withJournal(t, 1, 1, func(r *rig) {
		m, owner := r.current().Clone(), ashlar.Owner{Key: journal.BypassKey(r.shard, r.head().Root-1)}
		for _, created := range []time.Time{{}, time.Now()} {
			m.Restore.Created = created
			if got, err := Needed(r.Context(), r.host, m, owner); got == created.IsZero() || err != nil {
				r.Errorf("after a restore of %v, needed is %t: %v", created, got, err)
			}
		}
	})
}

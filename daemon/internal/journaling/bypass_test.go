package journaling

import (
	"context"
	"slices"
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
	for name, c := range map[string]struct {
		level  topology.Level
		faults []string
		edit   func(*rig)
		want   replica.JournalMode
	}{
		"only the marker":            {topology.Level6, []string{"delete witness"}, nil, replica.JournalFull},
		"no disk has the witness":    {topology.Level6, []string{"write bypass"}, nil, replica.JournalFull},
		"neither":                    {topology.Level6, []string{"write bypass", "delete witness"}, nil, replica.JournalOn},
		"a disk does not respond":    {topology.Level6, []string{"write bypass", "has"}, nil, replica.JournalOn},
		"a copy is on another disk":  {topology.Level6, []string{"write bypass"}, leaveCopy, replica.JournalOn},
		"a host of an older release": {topology.Level5, []string{"write bypass", "delete witness"}, nil, replica.JournalFull},
	} {
		t.Run(name, func(t *testing.T) {
			withJournal(t, 1, 1, func(r *rig) {
				r.editMap(func(m *topology.Map) { m.Level = c.level })
				r.fail("write changes", errFull)
				for _, call := range c.faults {
					r.fail(call, errFull)
				}
				if c.edit != nil {
					r.inject("write bypass", func(context.Context, call) error { c.edit(r); return errFull })
				}
				r.change("a")
				r.wantMode(c.want)
				r.inject("write bypass", nil)
				sleep(time.Minute)
				r.wantMode(replica.JournalFull)
			})
		})
	}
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

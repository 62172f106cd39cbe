package journaling

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/stripe"
	"ashlar/daemon/wire"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// reboot makes a check due at once.
func (r *rig) reboot() { r.editMap(func(m *topology.Map) { m.Hosts[0].Boot[0]++ }) }

func TestWhenTheJournalIsChecked(t *testing.T) {
	for name, c := range map[string]struct {
		edit func(*topology.Map)
		next time.Duration
	}{
		"nothing happens":    {func(m *topology.Map) { m.Name = "other" }, verifyEvery},
		"a host starts":      {func(m *topology.Map) { m.Hosts[4].Boot[0]++ }, 3 * sec},
		"a disk fails":       {func(m *topology.Map) { m.Disks[4].State = topology.DiskFailed }, verifyPause},
		"a disk is set back": {func(m *topology.Map) { m.Disks[4].Doubt = m.Epoch }, verifyPause},
		"a group moves":      {func(m *topology.Map) { m.Groups[3].Moved = m.Epoch }, verifyPause},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, 1, 3, func(r *rig) {
				r.start()
				sleep(3 * sec)
				r.editMap(c.edit)
				sleep(c.next + time.Minute)
				r.wantAt("has", 0, c.next)
			})
		})
	}
}

func TestChecksRestAndBackOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var v verification
		for i, c := range []struct {
			took                     time.Duration
			open                     bool
			rested, earliest, latest time.Duration
		}{
			{sec, true, 4 * sec, 10 * sec, 10 * sec},
			{sec, true, 4 * sec, 10 * sec, 20 * sec},
			{15 * sec, true, time.Minute, time.Minute, time.Minute},
			{5 * sec, false, 20 * sec, 20 * sec, 6 * time.Hour},
			{0, true, 0, 10 * sec, 10 * sec},
		} {
			v.ended(time.Now().Add(-c.took), c.open)
			if time.Until(v.rested) != c.rested || time.Until(v.earliest) != c.earliest || time.Until(v.latest) != c.latest {
				t.Errorf("check %d: %+v, want %+v", i, v, c)
			}
		}
	})
}

func TestTheJournalIsUnconfirmedUntilDisksShowIt(t *testing.T) {
	withJournal(t, 1, 3, func(r *rig) {
		release := r.hold("has")
		r.reboot()
		r.wantState(health.JournalUnconfirmed)
		release()
		r.wantStatus(complete)
		r.fail("has", errFault)
		r.reboot()
		r.wantState(health.JournalUnconfirmed)
		r.heal()
		sleep(verifyPause)
		r.wantStatus(complete)
		r.wantAt("write")
	})
}

func TestALostStripeIsReplacedByACheckpoint(t *testing.T) {
	for _, kind := range []string{"changes", "checkpoint"} {
		withJournal(t, 1, 3, func(r *rig) {
			r.put("a", strings.Repeat("x", weightMin))
			r.put("b", "1")
			r.put("c", "1")
			sleep(time.Minute)
			last := slices.MaxFunc(r.stored(kind), func(a, b wire.Piece) int {
				return int(a.Owner.Offset) + int(a.Owner.Part) - int(b.Owner.Offset) - int(b.Owner.Part)
			})
			r.lose(last.Stripe)
			release := r.hold("write checkpoint")
			r.reboot()
			r.wantState(health.JournalStarting)
			if !r.head().Broken {
				r.Errorf("%s: the next leader would continue the head %+v", kind, r.head())
			}
			release()
			sleep(verifyPause)
			r.wantStatus(complete)
			r.wantRecovery()
		})
	}
}

func TestALostMapIsWrittenAgain(t *testing.T) {
	withJournal(t, 0, 3, func(r *rig) {
		r.lose(r.stored("map")[0].Stripe)
		r.fail("write map", errFault)
		sleep(verifyEvery)
		r.wantState(health.JournalUnconfirmed)
		r.heal()
		sleep(2 * retryMax)
		r.wantState(health.JournalComplete)
		if len(r.stored("map")) != 1 {
			r.Errorf("the disks have %d maps", len(r.stored("map")))
		}
		r.wantAt("write checkpoint")
	})
}

func TestMissingPiecesAreQueuedUntilTheyAreRepaired(t *testing.T) {
	withJournal(t, 1, 3, func(r *rig) {
		p := r.stored("checkpoint")[0]
		r.lose(p.Stripe, 1)
		r.reboot()
		sleep(15 * sec)
		miss := stripe.Missed{PieceID: wire.PieceID{Stripe: p.Stripe, Index: 1}, Code: p.Code, StripeBytes: p.StripeBytes, Owner: p.Owner, Written: p.Written}
		if want := []stripe.Missed{miss, miss}; !slices.Equal(r.missed, want) {
			r.Errorf("queued %+v, want %+v", r.missed, want)
		}
		if got, want := r.head().Holders, []ashlar.DiskID{diskID(0), diskID(2)}; !slices.Equal(got, want) {
			r.Errorf("the head names the disks %v, want %v", got, want)
		}
		r.place(ashlar.Stripe{ID: p.Stripe, Code: p.Code}, p.Owner, p.Data)
		sleep(time.Hour)
		r.wantAt("has", 0, 10*sec, 30*sec)
		r.wantAt("commit", commitEvery, 30*sec+commitEvery)
		r.wantStatus(complete)
	})
}

func TestACheckDoesNotReadAsAClient(t *testing.T) {
	withJournal(t, 1, 3, func(r *rig) {
		var classes []ashlar.IOClass
		r.inject("describe", func(ctx context.Context, _ call) error {
			r.locked(func() { classes = append(classes, ashlar.IOClassOf(ctx)) })
			return nil
		})
		r.lose(r.stored("checkpoint")[0].Stripe, 1)
		r.reboot()
		sleep(sec)
		if want := []ashlar.IOClass{ashlar.IORepair}; !slices.Equal(classes, want) {
			r.Errorf("the reads have the classes %v, want %v", classes, want)
		}
	})
}

// fill makes a position of every group one that is being filled from a disk.
func fill(position uint8, from topology.DiskNum) func(*topology.Map) {
	return func(m *topology.Map) {
		for g := range m.Groups {
			m.Groups[g].Fills = []topology.Fill{{Position: position, From: from}}
		}
	}
}

func TestWhatACheckConcludes(t *testing.T) {
	type result struct {
		short, lost, open bool
		queued, described int
	}
	for name, test := range map[string]struct {
		disks []int // of two stripes
		set   func(*cluster)
		want  result
	}{
		"a position is being filled":  {[]int{0, -1, 2}, func(c *cluster) { c.editMap(fill(1, 4)) }, result{}},
		"only on the previous disk":   {[]int{4}, func(c *cluster) { c.editMap(fill(0, 4)) }, result{open: true, queued: 4, described: 2}},
		"the previous disk is silent": {[]int{4}, func(c *cluster) { c.editMap(fill(0, 4)); c.fail("has", errFault, 4) }, result{short: true, open: true}},
		"the only disk is offline":    {[]int{0}, func(c *cluster) { c.editMap(func(m *topology.Map) { m.Hosts[0].State = topology.HostDown }) }, result{short: true}},
		"a piece cannot be described": {[]int{0}, func(c *cluster) { c.fail("describe", errFault) }, result{open: true, described: 2}},
		"a disk hangs":                {[]int{0}, func(c *cluster) { c.delay("describe", time.Hour) }, result{open: true, described: 1}},
		"a host cannot be reached": {[]int{0}, func(c *cluster) {
			c.inject("has", func(_ context.Context, this call) error {
				if this.disk == 0 {
					c.fail("dial", errFault, 0)
				}
				return nil
			})
		}, result{open: true}},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t)
			key := journal.Stream{Session: 7}.Key()
			stripes := []ashlar.Stripe{c.plant(key, 0, 1, test.disks...), c.plant(key, 1, 1, test.disks...)}
			test.set(c)
			check := New(c.config()).newCheck()
			check.look(t.Context(), slices.Values(stripes))
			if got := (result{check.short, check.lost, check.open, len(c.missed), len(c.called("describe"))}); got != test.want {
				t.Errorf("%s: %+v, want %+v", name, got, test.want)
			}
		})
	}
}

func TestALongJournalIsCheckedInBatches(t *testing.T) {
	for name, test := range map[string]struct {
		first         []int // the disks of the first stripe
		silent        bool
		calls, queued int // calls to disk 2
	}{
		"a missing piece": {first: []int{0, -1, 2}, calls: 2, queued: 1},
		"a lost stripe":   {first: []int{-1}, calls: 1},
		"a silent disk":   {silent: true, calls: 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t)
			key := journal.Stream{Session: 7}.Key()
			stripes := append([]ashlar.Stripe{c.plant(key, 0, 1, test.first...)}, slices.Repeat([]ashlar.Stripe{c.plant(key, 1, 1)}, verifyMax)...)
			if test.silent {
				c.fail("has", errFault, 2)
			}
			New(c.config()).newCheck().look(t.Context(), slices.Values(stripes))
			calls := len(slices.DeleteFunc(c.called("has"), func(this call) bool { return this.disk != 2 }))
			if calls != test.calls || len(c.missed) != test.queued {
				t.Errorf("%s: %d calls, and %d pieces are queued", name, calls, len(c.missed))
			}
		})
	}
}

package state

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// newCheckingCrew returns a crew whose first host runs the data check.
func newCheckingCrew(t *testing.T) *crew {
	c := newCrew(t)
	for h := range c.beats {
		c.beats[h].Check = &health.Check{Leads: h == 0}
	}
	c.pass(time.Second)
	return c
}

// request returns the check that the first host is asked for.
func (c *crew) request() *health.CheckRequest {
	c.t.Helper()
	a, err := c.s.Heartbeat(c.now, c.beats[0])
	if err != nil {
		c.t.Fatal(err)
	}
	return a.Check
}

// checked reports a check under the current map.
func (c *crew) checked(r health.Check) {
	r.Leads, r.Epoch, r.GroupBits = true, c.m().Epoch, c.m().Settings.GroupBits
	c.beats[0].Check = &r
	c.pass(time.Second)
}

func (c *crew) safeToPull() bool {
	var b bytes.Buffer
	if err := health.Judge(c.m(), c.s.Facts()).Render(&b); err != nil {
		c.t.Fatal(err)
	}
	return bytes.Contains(b.Bytes(), []byte("safe to pull"))
}

func TestRebuildEndsOnlyAfterTheDataCheck(t *testing.T) {
	c := newCheckingCrew(t)
	if r := c.request(); r != nil || c.s.Facts().Check.Pending {
		t.Fatalf("nothing has failed, and %+v is requested", r)
	}
	has, _ := c.positions(1, 1)
	c.fail(1, 1, true)
	c.pass(12 * time.Second)
	c.fill(0, 1, 2, 3, 4, 5)
	c.pass(time.Second)
	c.want("rebuilt, but not checked", 1, 1, 0, has)
	r := c.request()
	if r == nil || len(r.Filled) != has {
		t.Fatalf("%d positions wait, and %+v is requested", has, r)
	}

	c.checked(health.Check{Filled: r.Filled[1:], Unreadable: 2, Objects: []string{"b/k"}})
	c.want("one position lacks a piece", 1, 1, 0, 1)
	st := health.Judge(c.m(), c.s.Facts())
	if st.Verdict != health.Unavailable || st.UnreadableStripes != 2 || !slices.Equal(st.UnreadableObjects, []string{"b/k"}) || c.safeToPull() || c.request() == nil {
		t.Fatalf("two stripes are lost: %+v", st)
	}

	c.checked(health.Check{Filled: r.Filled[:1]})
	c.want("the object is deleted", 1, 1, 0, 0)
	if !c.safeToPull() || c.request() != nil {
		t.Fatalf("nothing is lost: %+v", c.s.Facts().Check)
	}

	c.s = New(c.cfg, c.s.Current(), c.now)
	c.beats[0].Check = &health.Check{}
	c.pass(time.Second)
	if c.safeToPull() {
		t.Fatal("a new leader has not heard of any check")
	}
}

func TestAFailedDiskWithoutPositionsIsCheckedToo(t *testing.T) {
	c := newCheckingCrew(t)
	c.beats[1].Disks = append(c.beats[1].Disks, Disk{ID: [16]byte{2, 3}, Name: "b3", Bytes: 1 << 40})
	c.pass(time.Second)
	c.fail(1, 3, true)
	c.pass(time.Second)
	if c.safeToPull() || c.request() == nil {
		t.Fatal("it may have been a handoff disk")
	}
	c.checked(health.Check{})
	if !c.safeToPull() {
		t.Fatal("the check found nothing missing")
	}
}

func TestNothingWaitsForACheckBesideAnOlderHost(t *testing.T) {
	c := newCheckingCrew(t)
	c.beats[4].Check = nil
	c.fail(1, 1, true)
	c.pass(12 * time.Second)
	c.fill(0, 1, 2, 3, 4, 5)
	c.pass(time.Second)
	c.want("rebuilt", 1, 1, 0, 0)
}

func TestASilentHostStopsCounting(t *testing.T) {
	c := newCheckingCrew(t)
	hb := &c.beats[2]
	hb.RepairPieces, hb.RepairSurvives, hb.Unreadable, hb.UnreadableObjects = 7, &health.Survival{Disks: 1}, 1, []string{"b/k"}
	c.pass(time.Second)
	c.checked(health.Check{})
	c.offline[2] = true
	c.pass(5 * time.Second)
	f := c.s.Facts()
	if c.m().Hosts[2].State != topology.HostDown || f.RepairPieces != 0 || f.Unreadable != 0 || f.UnreadableObjects != nil {
		t.Fatalf("%d pieces wait, %d stripes are unreadable", f.RepairPieces, f.Unreadable)
	}
	if f.RepairSurvives == nil || !f.Check.Pending || c.request() == nil {
		t.Fatal("its queue is forgotten before a check has replaced it")
	}
	c.checked(health.Check{})
	if c.s.Facts().RepairSurvives != nil {
		t.Fatal("its queue still counts after a check")
	}
}

// The host is never down, as when systemd restarts it at once.
func TestARestartWithQueuedPiecesNeedsADataCheck(t *testing.T) {
	for pieces, want := range map[uint64]bool{0: false, 7: true} {
		c := newCheckingCrew(t)
		hb := &c.beats[2]
		hb.RepairPieces = pieces
		c.pass(time.Second)
		c.checked(health.Check{})
		hb.Boot, hb.RepairPieces = ashlar.BootID(ashlar.NewID()), 0
		c.pass(time.Second)
		if got := c.s.Facts().Check.Pending; got != want {
			t.Errorf("with %d queued pieces, a check is pending: %t", pieces, got)
		}
	}
}

func TestUnreadableStripesCountOnce(t *testing.T) {
	c := newCheckingCrew(t)
	for h, ids := range [][]uint64{{1, 2, 3}, {2, 3, 4}, {1, 4}} {
		c.beats[h].Unreadable, c.beats[h].UnreadableIDs = uint64(len(ids)), ids
	}
	c.checked(health.Check{Unreadable: 3})
	if n := c.s.Facts().Unreadable; n != 4 {
		t.Errorf("4 stripes are counted as %d", n)
	}
}

func TestWarningsOfASilentHostEnd(t *testing.T) {
	c := newCrew(t)
	d := &c.beats[2].Disks[0]
	d.Used, d.Lost, d.Smart = d.Bytes/100*96, 3, health.DiskSmart{Concern: "it expects to fail", Failing: true}
	warnings := func() (n int) {
		for _, code := range health.Judge(c.m(), c.s.Facts()).Codes {
			n += one(code.Subject == d.Name)
		}
		return n
	}
	c.pass(time.Second)
	if warnings() != 3 {
		t.Fatalf("%d warnings while its host is up", warnings())
	}
	c.offline[2] = true
	c.pass(5 * time.Second)
	if warnings() != 0 {
		t.Fatalf("%d warnings while its host is down", warnings())
	}
}

func TestRestoredRowsAreChecked(t *testing.T) {
	c := newCheckingCrew(t)
	c.checked(health.Check{}) // this result is in the backup
	restored := c.s.Current().Clone()
	restored.Epoch += epochGap
	restored.Restore.Created = c.now
	c.s = New(c.cfg, restored, c.now)
	c.pass(time.Second)
	if c.request() == nil || !c.s.Facts().Check.Pending {
		t.Fatal("the check from before the backup counts")
	}
	c.checked(health.Check{})
	if c.request() != nil || c.s.Facts().Check.Pending {
		t.Fatal("a check after the restore does not count")
	}
}

func TestSetBackWarningEndsWithItsDisk(t *testing.T) {
	c := newCrew(t)
	raised := func() bool {
		return slices.ContainsFunc(health.Judge(c.m(), c.s.Facts()).Codes, func(code health.Code) bool { return code.Code == health.DiskSetBack })
	}
	for h := range c.beats {
		c.beats[h].Checked = 1 // they never finish asking
	}
	for _, sequence := range []uint64{100, 50} {
		c.beats[1].Disks[1].Sequence = sequence
		c.pass(time.Second)
	}
	if !raised() {
		t.Fatal("no warning about a disk that was set back")
	}
	c.fail(1, 1, true)
	c.pass(time.Second)
	if raised() {
		t.Fatal("the warning outlasts the disk")
	}
}

func TestOneCheckEndsARebuildThatMakesProgress(t *testing.T) {
	c := newCheckingCrew(t)
	c.fail(1, 1, true)
	c.pass(12 * time.Second)
	c.checked(health.Check{})
	c.fill(0, 1, 2, 3, 4, 5)
	var last health.Filled
	for _, hb := range c.beats {
		if len(hb.Moves.Filled) > 0 {
			last = hb.Moves.Filled[0]
		}
	}
	for range 2 {
		for h := range c.beats {
			moves := *c.beats[h].Moves
			isLast := func(f health.Filled) bool { return f == last }
			moves.Filled, moves.Compared = slices.DeleteFunc(slices.Clone(moves.Filled), isLast), slices.DeleteFunc(slices.Clone(moves.Compared), isLast)
			moves.Done++
			c.beats[h].Moves = &moves
		}
		c.pass(time.Second)
	}
	if r := c.request(); r != nil || c.s.Facts().Check.Awaited == 0 {
		t.Fatalf("one position is still being rebuilt: %+v is requested, %+v", r, c.s.Facts().Check)
	}
	c.pass(holdIdle)
	if c.request() == nil {
		t.Fatal("a position that makes no progress holds up the others")
	}
}

func TestReportFromBeforeADrainDoesNotCount(t *testing.T) {
	c := newCheckingCrew(t)
	c.beats[1].Disks[1].Displaced = health.Displaced{Known: true}
	c.pass(time.Second)
	_, n := c.m().DiskByID(c.beats[1].Disks[1].ID)
	if err := c.s.Drain([]topology.DiskNum{n}, true); err != nil {
		t.Fatal(err)
	}
	c.pass(3 * time.Second)
	if c.s.Facts().Disks[n].Displaced.Known {
		t.Error("the disk counts as empty, but its host does not know of the drain")
	}
	c.beats[1].Seen = c.m().Epoch
	c.pass(3 * time.Second)
	if !c.s.Facts().Disks[n].Displaced.Known {
		t.Error("the host knows of the drain, but its report does not count")
	}
}

func TestDataThatHasDoubledIsCountedAgain(t *testing.T) {
	c := newCheckingCrew(t)
	c.beats[1].Disks[0].Used = 100 << 20
	c.pass(time.Second)
	c.checked(health.Check{Began: c.now})
	c.pass(time.Second)
	c.s.check.counted = c.now.Add(-2 * recountMin)
	for _, factor := range []uint64{1, 3} {
		c.beats[1].Disks[0].Used = factor * c.s.check.used
		c.pass(time.Second)
		if (c.request() != nil) != (factor == 3) || c.s.Facts().Check.Pending {
			t.Errorf("with %d times the data, %+v is requested", factor, c.request())
		}
	}
}

// A gateway can commit the row of a write that a restore has removed after the check has read its shard.
func TestRowsThatArriveAfterTheCheckOfARestoreAreChecked(t *testing.T) {
	newLeader := func(c *crew) { c.s = New(c.cfg, c.s.Current(), c.now) }
	for name, restore := range map[string]func(*crew){
		"a disk has fewer records": func(c *crew) { c.beats[1].Disks[1].Sequence = 50 },
		"nobody remembers the disk": func(c *crew) {
			newLeader(c)
			c.beats[1].Boot[15]++
		},
	} {
		for _, leaderChanges := range []bool{false, true} {
			c := newCheckingCrew(t)
			c.beats[1].Disks[1].Sequence = 100
			c.pass(time.Second)
			restore(c)
			c.pass(time.Second)
			c.checked(health.Check{})
			if leaderChanges {
				newLeader(c)
				c.pass(time.Second)
				c.checked(health.Check{})
			}
			if c.request() != nil || c.s.Facts().Check.Pending {
				t.Fatalf("%s: the first check does not count", name)
			}
			c.pass(lateRowsMax - 10*time.Second)
			c.checked(health.Check{}) // too early
			c.pass(10 * time.Second)
			if r := c.request(); r == nil || r.Epoch <= c.beats[0].Check.Epoch || c.s.Facts().Check.Pending {
				t.Fatalf("%s, new leader %v: %+v is requested for the late rows", name, leaderChanges, r)
			}
			c.checked(health.Check{Unreadable: 1, Objects: []string{"b/late"}})
			if st := health.Judge(c.m(), c.s.Facts()); st.Verdict == health.Healthy || !slices.Equal(st.UnreadableObjects, []string{"b/late"}) {
				t.Errorf("%s: the loss is not named: %+v", name, st)
			}
			c.pass(2 * lateRowsMax)
			if !c.m().CheckDue {
				t.Errorf("%s: replaced data is freed although an object is lost", name)
			}
			c.checked(health.Check{})
			c.pass(2 * lateRowsMax)
			if c.request() != nil || c.m().CheckDue {
				t.Errorf("%s: the checks do not end", name)
			}
		}
	}
}

func TestTheStatusWaitsForWritesThatWereInFlightDuringARestore(t *testing.T) {
	for _, leaderChanges := range []bool{false, true} {
		c := newCheckingCrew(t)
		for _, sequence := range []uint64{100, 50} {
			for _, beat := range c.beats {
				for i := range beat.Disks {
					beat.Disks[i].Sequence = sequence
				}
			}
			c.pass(time.Second)
		}
		if leaderChanges {
			c.s = New(c.cfg, c.s.Current(), c.now)
			c.pass(time.Second)
		}
		for _, pause := range []time.Duration{0, lateAcksMax / 2} {
			c.pass(pause)
			c.checked(health.Check{})
			if !c.s.Facts().Check.Pending {
				t.Errorf("new leader %v: a check counts while a gateway can still acknowledge a lost write", leaderChanges)
			}
		}
		c.pass(lateAcksMax / 2)
		if r := c.request(); r == nil || r.Epoch <= c.beats[0].Check.Epoch || !c.s.Facts().Check.Pending {
			t.Fatalf("new leader %v: %+v is requested", leaderChanges, r)
		}
		c.checked(health.Check{})
		if c.s.Facts().Check.Pending || !c.m().CheckDue {
			t.Errorf("new leader %v: after that check: %+v", leaderChanges, c.s.Facts().Check)
		}
	}
}

func TestOnlyALastingQueueOfItsOwnHostKeepsADisksRepairsWaiting(t *testing.T) {
	c := newCheckingCrew(t)
	for _, step := range []struct {
		queued uint64
		lasts  time.Duration
		want   bool
	}{{1, time.Second, false}, {1, routineRepairMax + time.Second, true}, {0, time.Second, false}, {1, time.Second, false}} {
		c.beats[2].RepairPieces, c.beats[2].RepairSurvives = step.queued, nil
		if step.queued > 0 {
			c.beats[2].RepairSurvives = &health.Survival{Disks: 1}
		}
		c.pass(step.lasts)
		facts := c.s.Facts()
		for n, d := range c.m().Disks {
			if got := facts.Disks[topology.DiskNum(n)].RepairsWait; got != (step.want && d.Host == c.m().Hosts[2].ID) {
				t.Errorf("%+v: the repairs of %s wait: %v", step, d.Name, got)
			}
		}
	}
}

package journaling

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
	"ashlar/placement/topology"
)

const (
	lastID    = 1000 // the last session of a scene's rows
	lastReach = 50   // and their log index
)

// scene is a cluster with the journal of shard 0, and the rows that are compared with it. The journal has a
// checkpoint on disks 0 to 3, and the stripes of changes 98 and 99.
type scene struct {
	*cluster
	old      *head
	change   ashlar.Stripe // the last one
	note     noteRow
	reachErr error
	slow     atomic.Bool
}

func withScene(t *testing.T, test func(*scene)) {
	synctest.Test(t, func(t *testing.T) {
		s := &scene{cluster: newCluster(t)}
		l := layoutOf(s.current().Settings)
		l.extent.Bytes = uint64(l.extent.StripeBytes)
		s.old = &head{
			Consecutive: true, Checkpoint: &extent{Stream: checkpointOf(lastID, 98), Extent: l.extent},
			Changes: []span{{lastID, 98, 100, l.copies}}, Holders: []ashlar.DiskID{diskID(0), diskID(1), diskID(2), diskID(3)},
		}
		s.moveCheckpoint(0, 1, 2, 3)
		s.plantChange(98, lastReach-1)
		s.change = s.plantChange(99, lastReach)
		test(s)
	})
}

func (s *scene) plantChange(part uint32, index uint64, disks ...int) ashlar.Stripe {
	return s.plant(journal.Stream{Session: lastID}.Key(), part, index, disks...)
}

func (s *scene) plantMarker(n uint32, disks ...int) ashlar.Stripe {
	return s.plant(journal.RestoreKey(0), n, 0, disks...)
}

// plantEarlierMarker stores a marker that the head does not know, and that is older than its checkpoint.
func (s *scene) plantEarlierMarker() {
	s.plantMarker(0)
	sleep(sec)
	s.old.Checkpoint.Written = time.Now()
	sleep(sec)
}

func (s *scene) moveCheckpoint(disks ...int) {
	first := s.old.Checkpoint.first()
	s.lose(first.ID)
	s.place(first, ashlar.Owner{Key: s.old.Checkpoint.Stream.Key()}, []byte("rows"), disks...)
}

// moveGroup gives the placement group of a stripe other disks.
func (s *scene) moveGroup(st ashlar.Stripe, disks ...topology.DiskNum) {
	s.editMap(func(m *topology.Map) {
		_, group := m.Group(st.ID)
		group.Disks = disks
	})
}

func (s *scene) empty(disks ...int) {
	for _, p := range s.stored("") {
		s.lose(p.Stripe, disks...)
	}
}

func (s *scene) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	if err := s.enter(ctx, call{name: "get note"}); err != nil {
		return meta.Row{}, err
	}
	return s.note.Get(ctx, shard, key)
}

func (s *scene) Note(ctx context.Context, value []byte) error {
	if err := s.enter(ctx, call{name: "note"}); err != nil {
		return err
	}
	return s.note.Note(ctx, value)
}

func (s *scene) comparison() *comparison {
	return &comparison{
		w: New(s.config()), reach: func() (uint64, error) { return lastReach, s.reachErr }, notes: s, slow: func() { s.slow.Store(true) },
		m: s.current(), old: s.old, last: lastID, responds: map[ashlar.DiskID]bool{},
	}
}

func TestTheResultOfAComparison(t *testing.T) {
	const newer, same = "true <nil>", "false <nil>"
	later := func(offset uint64) string { return journal.Stream{Session: lastID + offset}.Key() }
	unlisted := func(s *scene) { s.fail("list", errFault) } // so that only names can show something
	for name, c := range map[string]struct {
		set  func(*scene)
		want string
	}{
		"nothing":                    {func(*scene) {}, same},
		"a later restore":            {func(s *scene) { s.plantMarker(0, 5) }, newer},
		"a known restore":            {func(s *scene) { s.plantMarker(0); s.old.Restores = 1 }, same},
		"an earlier restore":         {func(s *scene) { s.plantEarlierMarker() }, same},
		"an earlier and a later one": {func(s *scene) { s.plantEarlierMarker(); s.plantMarker(1) }, newer},
		"a marker written again":     {func(s *scene) { s.plantEarlierMarker(); s.plantMarker(0, -1, 5) }, newer},
		"one readable marker":        {func(s *scene) { s.plantMarker(0); s.fail("describe", errFault, 0, 1) }, newer},
		"no readable marker":         {func(s *scene) { s.plantMarker(0); s.fail("describe", errFault) }, "false the record of a restore cannot be read: injected fault"},
		"a damaged marker":           {func(s *scene) { s.plantMarker(0); s.fail("describe", ashlar.E("", "", ashlar.Corrupt, nil)) }, same},
		"a listing that fails":       {unlisted, same},
		"a session of version 4":     {func(s *scene) { unlisted(s); s.plant(later(1), 2, 1) }, newer},
		"a successor":                {func(s *scene) { unlisted(s); s.plant(later(journal.SuccessorOffset), 0, 0, 5) }, newer},
		"a session without a name":   {func(s *scene) { s.plant(later(999), 0, 1) }, newer},
		"a session without a head":   {func(s *scene) { s.old = nil; s.plant(later(999), 0, 1) }, newer},
		"an index of another log":    {func(s *scene) { s.old = nil; s.plantChange(100, lastReach+1) }, same},
		"a later record":             {func(s *scene) { unlisted(s); s.plantChange(100, lastReach+1) }, newer},
		"many records later":         {func(s *scene) { unlisted(s); s.plantChange(131, lastReach); s.plantChange(163, lastReach+1) }, newer},
		"a record after a gap":       {func(s *scene) { s.plantChange(500, lastReach+1) }, newer},
		"a copy that is unreadable":  {func(s *scene) { unlisted(s); s.plantChange(100, lastReach+1); s.fail("read", errFault, 0, 1) }, newer},
		"a record after a claim": {func(s *scene) {
			unlisted(s)
			s.old.Changes[0].Session--
			s.plantChange(0, lastReach+1)
		}, newer},
		"no copy can be described": {func(s *scene) { s.plantChange(100, lastReach); s.fail("describe", errFault) }, "false no response from disks [d0 d1 d2]"},
		"damaged copies":           {func(s *scene) { s.plantChange(100, lastReach); s.fail("read", ashlar.E("", "", ashlar.Corrupt, nil)) }, same},
		"one disk is silent":       {func(s *scene) { s.fail("has", errFault, 0) }, same},
		"two disks are silent":     {func(s *scene) { s.fail("has", errFault, 0, 2) }, "false no response from disks [d0 d2]"},
		"half of the disks are silent": {func(s *scene) {
			s.editMap(func(m *topology.Map) { m.Settings.Small.M = 3 })
			s.fail("has", errFault, 0, 3)
		}, "false no response from disks [d0 d3]"},
		"the disks of the next record are silent": {func(s *scene) {
			s.moveGroup(s.plantChange(100, lastReach+1, 4, 5), 4, 5, 0, 1)
			s.fail("has", errFault, 4, 5)
		}, "false no response from disks [d4 d5]"},
		"the log cannot be read":             {func(s *scene) { s.reachErr = errFault }, "false injected fault"},
		"a listing that is needed":           {func(s *scene) { s.old.Consecutive = false; s.fail("list", errFault, 4) }, "false the disks of h4 cannot be listed: injected fault"},
		"the checkpoint is gone":             {func(s *scene) { s.moveCheckpoint(-1) }, fmt.Sprint("false ", errNoCheckpoint)},
		"the shard knew that":                {func(s *scene) { s.moveCheckpoint(-1); s.old.Broken = true }, same},
		"a silent disk may have it":          {func(s *scene) { s.moveCheckpoint(-1); s.fail("has", errFault, 3) }, "false no response from disks [d3]"},
		"it has left most disks":             {func(s *scene) { s.moveCheckpoint(0) }, fmt.Sprint("false ", errDrained)},
		"it was replaced":                    {func(s *scene) { s.moveCheckpoint(0, 1); s.plant(checkpointOf(lastID, 500).Key(), 0, 0) }, newer},
		"its successor is not committed":     {func(s *scene) { s.plant(checkpointOf(lastID, 500).Key(), 0, 0) }, same},
		"the first one is not committed":     {func(s *scene) { s.old.Checkpoint = nil; s.plant(checkpointOf(lastID, 100).Key(), 0, 0) }, same},
		"the first one has replaced changes": {func(s *scene) { s.old.Checkpoint = nil; s.plant(checkpointOf(lastID, 500).Key(), 0, 0) }, newer},
		"records that the rows have reached": {func(s *scene) {
			s.old.Checkpoint = nil
			s.plantChange(200, lastReach)
			s.plant(checkpointOf(lastID, 201).Key(), 0, 0)
		}, same},
		"the next record is only damaged": {func(s *scene) {
			s.old.Checkpoint = nil
			s.plantChange(100, lastReach)
			s.plant(checkpointOf(lastID, 500).Key(), 0, 0)
			s.fail("read", ashlar.E("", "", ashlar.Corrupt, nil))
		}, same},
		"disks that open during the listing": {func(s *scene) {
			s.old.Checkpoint = nil
			s.plant(checkpointOf(lastID, 500).Key(), 0, 0)
			s.fail("has", errFault, 0, 1)
			s.inject("list", func(context.Context, call) error { s.heal(); return nil })
		}, newer},
		"a silent disk may have those": {func(s *scene) {
			s.moveCheckpoint(0)
			s.plant(checkpointOf(lastID, 500).Key(), 0, 0)
			s.fail("has", errFault, 2, 3)
		}, "false no response from disks [d2 d3]"},
	} {
		withScene(t, func(s *scene) {
			c.set(s)
			if got := fmt.Sprint(s.comparison().run(s.Context())); got != c.want {
				s.Errorf("%s: %q, want %q", name, got, c.want)
			}
		})
	}
}

func TestTheDisksOfTheNextMarkerAreAwaitedBriefly(t *testing.T) {
	withScene(t, func(s *scene) {
		s.moveGroup(s.plantMarker(0, 4, 5), 4, 5, 0, 1)
		s.fail("has", errFault, 4, 5)
		for _, waited := range []bool{false, true} {
			c := s.comparison()
			c.acceptMinority = waited
			if newer, err := c.run(s.Context()); newer || (err == nil) != waited {
				s.Errorf("waited is %t: newer is %t: %v", waited, newer, err)
			}
		}
	})
}

func TestHowLongAComparisonListsTheDisks(t *testing.T) {
	const toTheEnd = surveyLong + sec
	for name, c := range map[string]struct {
		set  func(*scene)
		want time.Duration
	}{
		"the names suffice":      {func(*scene) {}, surveyShort},
		"a known restore":        {func(s *scene) { s.old.Restores = 1; s.plant(journal.RestoreKey(0), 0, 0) }, surveyShort},
		"a head of version 3":    {func(s *scene) { s.old.Consecutive = false }, surveyLong},
		"no head":                {func(s *scene) { s.old = nil }, surveyLong},
		"no checkpoint yet":      {func(s *scene) { s.old.Checkpoint = nil }, surveyLong},
		"an unknown restore":     {(*scene).plantEarlierMarker, toTheEnd},
		"half of the checkpoint": {func(s *scene) { s.moveCheckpoint(0, 1) }, toTheEnd},
		"on a handoff disk":      {func(s *scene) { s.moveCheckpoint(0, 1, 4) }, toTheEnd},
		"on the previous disk":   {func(s *scene) { s.moveCheckpoint(0, 1, 4); s.editMap(fill(2, 4)) }, surveyShort},
	} {
		withScene(t, func(s *scene) {
			for n := range uint32(50) {
				s.plant(journal.Stream{Shard: 1}.Key(), n, 0, 5)
			}
			s.listMax = 2
			s.delay("list", 900*ms)
			c.set(s)
			began := time.Now()
			newer, err := s.comparison().run(s.Context())
			took := min(time.Since(began), toTheEnd)
			sleep(time.Minute)
			if newer || err != nil || took != c.want || s.slow.Load() != (took > surveyShort) {
				s.Errorf("%s: newer is %t after %v, slow is %t: %v", name, newer, took, s.slow.Load(), err)
			}
		})
	}
}

func TestWhichDisksMustRespond(t *testing.T) {
	for name, c := range map[string]struct {
		edit   func(*topology.Map)
		n      int
		silent []string
	}{
		"a silent disk":           {func(*topology.Map) {}, 2, []string{"d0"}},
		"it is marked out":        {func(m *topology.Map) { m.Disks[0].State = topology.DiskOut }, 3, nil},
		"its host is marked out":  {func(m *topology.Map) { m.Hosts[0].State = topology.HostOut }, 3, nil},
		"it was replaced":         {func(m *topology.Map) { m.Disks[0].Host = 0 }, 3, nil},
		"an offline host":         {func(m *topology.Map) { m.Hosts[1].State = topology.HostDown }, 1, []string{"d0", "d1"}},
		"a silent previous disk":  {fill(1, 4), 1, []string{"d0", "d4"}},
		"both disks of one piece": {fill(0, 4), 2, []string{"d0"}},
	} {
		withScene(t, func(s *scene) {
			s.editMap(c.edit)
			s.fail("has", errFault, 0, 4)
			comparison := s.comparison()
			comparison.find(s.Context(), []ashlar.Stripe{s.change})
			s.heal()
			comparison.find(s.Context(), []ashlar.Stripe{s.change}) // a disk that has missed a question stays silent
			if n, silent := comparison.respondents(s.change); n != c.n || !slices.Equal(silent, c.silent) {
				s.Errorf("%s: %d respond, and %v are silent", name, n, silent)
			}
		})
	}
}

func TestWhenAJournalCountsAsDrained(t *testing.T) {
	// three takes the checkpoint from disks 1 to 3, and then changes the map.
	three := func(edit func(*topology.Map)) func(*scene) {
		return func(s *scene) {
			s.moveCheckpoint(0)
			s.editMap(edit)
		}
	}
	for name, c := range map[string]struct {
		set     func(*scene)
		drained bool
	}{
		"two of four disks":      {func(s *scene) { s.empty(2, 3) }, false},
		"three of four disks":    {func(s *scene) { s.moveCheckpoint(0) }, true},
		"half is on known disks": {func(s *scene) { s.moveCheckpoint(0, 4) }, true},
		"most is on known disks": {func(s *scene) { s.moveCheckpoint(0, 4, 5) }, false},
		"one is silent":          {func(s *scene) { s.moveCheckpoint(0); s.fail("has", errFault, 3) }, false},
		"one has failed":         {three(func(m *topology.Map) { m.Disks[3].State = topology.DiskFailed }), false},
		"one was set back":       {three(func(m *topology.Map) { m.Disks[3].Doubt = 1 }), false},
		"one is being filled":    {three(fill(3, 4)), false},
		"the shard knew that":    {func(s *scene) { s.moveCheckpoint(0); s.old.Broken = true }, false},
		"no disks are named":     {func(s *scene) { s.moveCheckpoint(0); s.old.Holders = nil }, false},
		"but they are empty":     {func(s *scene) { s.empty(1, 2, 3); s.old.Holders = nil }, true},
		"a change is lost":       {func(s *scene) { s.lose(s.change.ID) }, false},
		"its disks are empty":    {func(s *scene) { s.lose(s.change.ID); s.moveGroup(s.change, 4, 5, 0, 1) }, true},
		"they cannot be listed":  {func(s *scene) { s.lose(s.change.ID); s.moveGroup(s.change, 4, 5, 0, 1); s.fail("list", errFault) }, false},
	} {
		withScene(t, func(s *scene) {
			c.set(s)
			if err := s.comparison().drained(s.Context()); (err == errDrained) != c.drained || (err == nil) == c.drained {
				s.Errorf("%s: %v", name, err)
			}
		})
	}
}

func TestADrainedJournalIsRememberedUntilItsDisksAppear(t *testing.T) {
	withScene(t, func(s *scene) {
		want := func(step string, c *comparison, want error) {
			if err := c.drained(s.Context()); !errors.Is(err, want) {
				s.Errorf("%s: %v, want %v", step, err, want)
			}
		}
		s.moveCheckpoint(0)
		s.fail("has", errFault, 0, 5)
		s.fail("note", errFault)
		time.AfterFunc(2500*ms, s.heal)
		want("at first", s.comparison(), errDrained)
		s.wantAt("note", 0, sec, 2*sec, 3*sec)
		s.moveCheckpoint(0, 1, 2, 4)
		want("after a repair", s.comparison(), errDrained)
		served := s.comparison()
		served.last++
		want("after the shard has served", served, nil)
		s.moveCheckpoint(0, 1, 2, 5)
		want("with a disk that was missing", s.comparison(), nil)
		s.fail("get note", errFault)
		want("without the note", s.comparison(), errFault)
	})
	withScene(t, func(s *scene) {
		s.moveCheckpoint(0)
		s.fail("note", errFault)
		ctx, cancel := context.WithTimeout(s.Context(), 1500*ms)
		defer cancel()
		if err := s.comparison().drained(ctx); err != errDrained {
			s.Errorf("if the note cannot be written: %v", err)
		}
		s.wantAt("note", 0, sec)
	})
}

func TestTheHeadNamesOnlyDisksAtTheirPosition(t *testing.T) {
	withScene(t, func(s *scene) {
		s.editMap(fill(1, 4))
		s.moveCheckpoint(0, 4, 2, 3)
		s.inject("has", func(ctx context.Context, this call) error {
			return ashlar.Sleep(ctx, time.Duration(this.disk%4)*100*ms)
		}) // disk 3 is too slow
		if got, want := New(s.config()).holders(s.Context(), s.old.Checkpoint), []ashlar.DiskID{diskID(0), diskID(2)}; !slices.Equal(got, want) {
			s.Errorf("%v, want %v", got, want)
		}
	})
}

func TestACopyOnAHostThatCannotBeReachedIsNotRead(t *testing.T) {
	withScene(t, func(s *scene) {
		c := s.comparison()
		copies := c.find(s.Context(), []ashlar.Stripe{s.change})[s.change.ID]
		s.fail("dial", errFault, 0)
		for _, h := range copies {
			if header, ok := c.read(s.Context(), h); ok != (h.At.Disk != diskID(0)) || ok && header.To != lastReach {
				s.Errorf("disk %v: %+v, %t", h.At.Disk, header, ok)
			}
		}
	})
}

package segment

import (
	"bytes"
	"encoding/binary"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/internal/integrationtest"
	"ashlar/internal/race/racetest"
	"ashlar/segment/format"
	"ashlar/segment/simdev"
)

var flagFullSeeds = flag.Int("full-seeds", racetest.Scaled(8, 2), "seeds of TestFullLogAlwaysDeletes, from -seed on")

// tight is a log with few free segments, and a model of it: for each key the versions of which
// one is there, 0 for absence. There are two only after a call that the device did not survive.
type tight struct {
	*testing.T
	rng  *rand.Rand
	dev  *simdev.Device
	fs   *vfs.MemFS
	opt  Options
	log  *Log
	next uint64
	// longest bounds the data of a record.
	longest int

	mu   sync.Mutex
	keys map[uint64][]uint64
}

func newTight(t *testing.T, seed uint64, writers, spare, block int) *tight {
	segments := int64(2*writers + 3 + spare)
	m := &tight{
		T: t, rng: rand.New(rand.NewPCG(seed, 9)), fs: vfs.NewCrashableMem(), keys: map[uint64][]uint64{}, longest: 12_000,
		dev: simdev.New(2*format.EndBytes+segments*format.SegmentBytesMin, block, seed), opt: crashOptions(nil, plant{}),
	}
	m.opt.Writers = writers
	m.opt.IOTimeout = time.Minute // no result depends on the speed of the machine
	m.open()
	t.Cleanup(func() { m.log.Close() })
	return m
}

// record is a version of key n. The journal has the odd keys.
func (m *tight) record(n, version uint64) *Record {
	r := &Record{Written: time.Unix(0, int64(version)), Data: make([]byte, version*2654435761%uint64(m.longest>>(version%4*2)))}
	binary.BigEndian.PutUint64(r.Stripe[:], n)
	if n%2 == 1 {
		binary.BigEndian.PutUint64(r.Stripe[8:], uint64(ashlar.JournalWrite))
	}
	fillPattern(r.Data, version)
	return r
}

// open opens the log and compares it with the model.
func (m *tight) open() {
	m.Helper()
	m.opt.hooks.fs = m.fs
	log, err := Open(m.Context(), m.dev, m.opt)
	if err != nil {
		m.Fatal(err)
	}
	m.log = log
	for n, versions := range m.keys {
		version, key := uint64(0), m.record(n, 0).Key
		if info, err := log.Stat(key); err == nil {
			version = uint64(info.Written.UnixNano())
			got := make([]byte, info.Bytes)
			if err := log.ReadAt(m.Context(), key, got, 0); err != nil || !bytes.Equal(got, m.record(n, version).Data) {
				m.Fatalf("key %d, version %d: wrong bytes or %v", n, version, err)
			}
		}
		if !slices.Contains(versions, version) {
			m.Fatalf("key %d has version %d, want one of %v", n, version, versions)
		}
		m.keys[n] = []uint64{version}
	}
}

func (m *tight) restart() {
	m.log.Close()
	m.open()
}

// cutDuring cuts the power after that many writes and flushes of work, or at its end.
func (m *tight) cutDuring(calls int, work func()) {
	m.dev.DieAfter(calls)
	work()
	keep := m.rng.IntN(101)
	m.dev = m.dev.Reboot(keep) // first: the index may be ahead of the cut only by what was flushed
	m.fs = m.fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: keep, RNG: m.rng})
	m.restart()
}

// set appends a version, or deletes if that is 0, and reports whether that was acknowledged.
func (m *tight) set(n, version uint64) bool {
	var err error
	r := m.record(n, version)
	if version == 0 {
		err = m.log.Delete(m.Context(), r.Key)
	} else {
		err = m.log.Append(m.Context(), r)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.keys[n] == nil {
		m.keys[n] = []uint64{0}
	}
	switch {
	case err == nil:
		m.keys[n] = []uint64{version}
	case m.deviceIsDead():
		m.keys[n] = append(m.keys[n], version)
	case version == 0 || !ashlar.Is(err, ashlar.Full):
		m.Errorf("key %d, version %d: %v, with %+v", n, version, err, m.log.Usage())
	}
	return err == nil
}

func (m *tight) deviceIsDead() bool {
	_, err := m.dev.ReadAt(aligned(m.dev.BlockBytes(), m.dev.BlockBytes()), 0)
	return err != nil
}

const ofObjects, ofJournal = 0, 1

// add appends up to limit new keys, until several were rejected, and returns how many were accepted.
func (m *tight) add(kind uint64, limit int) (accepted int) {
	for rejected := 0; accepted < limit && rejected < 4*m.opt.Writers; {
		m.next++
		if m.set(2*m.next+kind, m.next) {
			accepted++
		} else {
			rejected++
		}
	}
	return accepted
}

// change deletes up to limit keys, some at once. With replace it appends every other one again instead.
func (m *tight) change(limit int, replace bool) {
	keys := slices.DeleteFunc(slices.Sorted(maps.Keys(m.keys)), func(n uint64) bool { return slices.Max(m.keys[n]) == 0 })
	m.rng.Shuffle(len(keys), func(i, j int) { keys[i], keys[j] = keys[j], keys[i] })
	for some := range slices.Chunk(keys[:min(limit, len(keys))], 1+m.rng.IntN(4)) {
		var calls sync.WaitGroup
		for _, n := range some {
			version := uint64(0)
			m.next++
			if replace && m.next%2 == 0 {
				version = m.next
			}
			calls.Go(func() { m.set(n, version) })
		}
		calls.Wait()
		if m.Failed() {
			m.FailNow()
		}
	}
}

func (m *tight) compact() {
	if err := m.log.Compact(m.Context()); err != nil && !m.deviceIsDead() {
		m.Fatalf("compaction: %v, with %+v", err, m.log.Usage())
	}
}

const unlimited = 1 << 20

// empty deletes everything. All segments but the open ones must come back, and nothing that was deleted.
func (m *tight) empty() {
	m.change(unlimited, false)
	m.compact()
	ahead := 0 // a writer that had space may have opened its next segment, which is still empty
	for i := range m.log.table {
		if s := &m.log.table[i]; s.is(segOpen) && s.end.Load() == 0 && ahead < m.opt.Writers {
			ahead++
		}
	}
	if u := m.log.Usage(); u.Records != 0 || u.SegmentsFree+ahead < u.SegmentsTotal-m.opt.Writers-1 {
		m.Fatalf("everything is deleted: %+v", u)
	}
	if m.add(ofObjects, 3) == 0 {
		m.Fatalf("everything is deleted, and appends are rejected: %+v", m.log.Usage())
	}
	m.restart()
	m.fs = vfs.NewCrashableMem()
	m.restart()
}

// TestFullLogAlwaysDeletes keeps a log full while it is restarted and loses power or its index.
// Nothing acknowledged is lost, nothing deleted returns, and no delete is rejected.
func TestFullLogAlwaysDeletes(t *testing.T) {
	if testing.Short() {
		t.Skip("takes some seconds")
	}
	t.Parallel()
	seeds := uint64(integrationtest.Scaled(t, *flagFullSeeds, 1))
	for seed := *flagSeed; seed < *flagSeed+seeds; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			m := newTight(t, seed, []int{1, 1, 2, 5}[seed%4], int(seed%7), []int{512, 512, 4096}[seed%3])
			m.longest = []int{12_000, 40_000, 3_000}[m.rng.IntN(3)]
			if m.rng.IntN(3) == 0 {
				m.opt.CompactBytesPerSecond = 0
			}
			work := []func(){
				func() { m.add(ofObjects, unlimited) },
				func() { m.add(ofJournal, 1) },
				func() { m.add(ofJournal, unlimited) },
				func() { m.change(1+m.rng.IntN(3), false) },
				func() { m.change(1+m.rng.IntN(30), true) },
				m.compact,
			}
			work[0]()
			for range integrationtest.Scaled(t, 30, 10) {
				do := work[m.rng.IntN(len(work))]
				switch m.rng.IntN(8) {
				case 0, 1, 2:
					m.cutDuring(m.rng.IntN(12), do)
				case 3:
					m.fs = vfs.NewCrashableMem()
					fallthrough
				case 4, 5:
					m.restart()
					fallthrough
				default:
					do()
				}
			}
			m.empty()
		})
	}
}

// The trash waits for the journal, so restarts must not use up the journal's space either.
func TestRestartsLeaveSpaceForJournalAndDeletes(t *testing.T) {
	if testing.Short() {
		t.Skip("reopens the log many times")
	}
	for _, writers := range []int{1, 4} {
		m := newTight(t, 1, writers, 4, 512)
		m.longest = racetest.Scaled(1_000, 8_000) // fewer records fill the log
		m.add(ofObjects, unlimited)
		for i := range 8 {
			m.restart()
			m.next++
			if !m.set(2*m.next+ofJournal, m.next) {
				t.Fatalf("%d writers: the journal is rejected after %d restarts: %+v", writers, i+1, m.log.Usage())
			}
			m.compact()
		}
		m.empty()
	}
}

// In the smallest log, only the open segments are not in the reserve. One that was opened for tombstones must take pieces again.
func TestTheSmallestLogTakesPiecesAfterDeletes(t *testing.T) {
	m := newTight(t, 1, 1, 0, 512)
	m.longest = 3_000
	m.add(ofObjects, 2)
	m.restart()
	m.change(1, false)
	m.compact() // the other piece opens the shared writer's segment
	if free := m.log.freeSegments(); free != m.log.reserve() {
		t.Fatalf("%d segments are free, want only the reserve", free)
	}
	m.empty()
}

// copyOne leaves what a move leaves that is interrupted after its first record.
func (m *tight) copyOne(i int) {
	entries, err := m.log.entries(m.Context(), i)
	if err != nil {
		m.Fatal(err)
	}
	group, _, err := m.log.compact.gather(i, m.log.life(i), entries)
	if err == nil {
		_, err = m.log.compact.copy(m.Context(), group[:1])
	}
	if err != nil {
		m.Fatal(err)
	}
	m.restart()
}

// exhausted returns a log as version 3 leaves it after restarts during moves: all but free segments are sealed.
func exhausted(t *testing.T, writers, free int) *tight {
	m := newTight(t, 1, writers, 4, 512)
	m.add(ofObjects, unlimited)
	m.restart()
	for i := 0; m.log.freeSegments() > free; i++ {
		m.copyOne(i)
	}
	return m
}

func TestDeleteOnALogWithoutAFreeSegment(t *testing.T) {
	if testing.Short() {
		t.Skip("takes over a second")
	}
	t.Parallel()
	for _, writers := range integrationtest.Scaled(t, []int{1, 3}, []int{3}) {
		for free := range integrationtest.Scaled(t, 3, 1) {
			t.Run(fmt.Sprintf("writers=%d,free=%d", writers, free), func(t *testing.T) {
				m := exhausted(t, writers, free)
				for calls := range 6 {
					m.cutDuring(calls, func() { m.change(1, false) })
				}
				m.empty()
			})
		}
	}
}

func TestUndoKeepsTheCopyOfADamagedOriginal(t *testing.T) {
	if testing.Short() {
		t.Skip("reopens the log many times")
	}
	m := exhausted(t, 1, 0)
	m.dev.Rot(m.log.offset(2)+int64(2*m.log.block)+format.BatchBytes, 8, false) // the last that was copied
	if err := m.log.Compact(t.Context()); !ashlar.Is(err, ashlar.Full) {
		t.Errorf("compaction: %v", err)
	}
	m.restart()
}

func TestDamagedSegmentsDoNotUseUpTheReserve(t *testing.T) {
	if testing.Short() {
		t.Skip("reopens the log many times")
	}
	m := newTight(t, 1, 1, 6, 512)
	m.add(ofObjects, unlimited)
	m.restart()
	damaged := map[uint32]bool{}
	for _, n := range slices.Sorted(maps.Keys(m.keys)) {
		r, err := m.log.lookup("test", m.record(n, 0).Key)
		if err == nil && r.DataBytes > 0 && !damaged[r.segment] {
			damaged[r.segment] = true
			m.dev.Rot(m.log.offset(int(r.segment))+int64(r.Offset)+int64(r.HeadBytes), 1, false)
		} else if n%10 == 0 {
			m.set(n, 0)
		}
	}
	m.compact()
	if free := m.log.freeSegments(); free == 0 {
		t.Errorf("moves that free nothing took the last segment")
	}
	m.empty()
}

// A move that is split between two segments pads one more batch. Where a block is a large share of a segment,
// that padding must not count as a reason for the next move.
func TestCompactionEnds(t *testing.T) {
	integrationtest.Slow(t, "takes over a second")
	t.Parallel()
	for seed := range uint64(racetest.Scaled(20, 4)) {
		m := newTight(t, seed, 1, 12, 4096)
		m.next = seed * 1000 // it decides the lengths of the records
		for range 8 {
			m.add(ofObjects, unlimited)
			for moves, worked := 0, true; worked; moves++ {
				var err error
				if worked, err = m.log.compact.step(t.Context(), false); err != nil || moves > 10*len(m.log.table) {
					t.Errorf("seed %d, after %d moves: %v, with %+v", seed, moves, err, m.log.Usage())
					break
				}
			}
		}
		m.log.Close()
	}
}

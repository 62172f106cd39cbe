package segment

import (
	"bytes"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/internal/integrationtest"
	"ashlar/internal/race/racetest"
	"ashlar/segment/format"
)

// To run all combinations with another seed:
//
//	go test ./segment -run TestDamageCostsWhatItTouches -damage-every 1 -seed 2
var flagDamageEvery = flag.Int("damage-every", racetest.Scaled(7, 251), "run every nth combination of damage")

const (
	damageKeys    = 24
	damageSegment = 128 * ashlar.KiB
)

// damageModel knows what a log should hold.
type damageModel struct {
	*wornDisk
	rnd     *rand.Rand
	version uint64
	live    [damageKeys]*Record
	older   *vfs.MemFS // the index as a power cut would leave it
}

// damagePlaces return ranges of the device.
var damagePlaces = map[string]func(m *damageModel) extents{
	"data": func(m *damageModel) extents {
		x := m.anyRow(format.Piece)
		return oneByte(m.at(x) + int64(x.HeadBytes) + m.rnd.Int64N(int64(x.DataBytes)))
	},
	"record header": func(m *damageModel) extents { return oneByte(m.at(m.anyRow(format.Piece))) },
	"tombstone":     func(m *damageModel) extents { return oneByte(m.at(m.anyRow(format.Tombstone))) },
	"batch header":  func(m *damageModel) extents { return oneByte(m.anyUsed() + m.blocks(2)) },
	"one header":    func(m *damageModel) extents { return oneByte(m.anyUsed() + m.rnd.Int64N(m.blocks(2))) },
	"both headers":  func(m *damageModel) extents { return bytesAt(m.anyUsed(), m.blocks(2)) },
	"footer":        func(m *damageModel) extents { return oneByte(m.anyUsed() + damageSegment - m.blocks(2)) },
	"trailer":       func(m *damageModel) extents { return oneByte(m.anyUsed() + damageSegment - 1) },
	"trailer and record header": func(m *damageModel) extents {
		x := m.anyRow(format.Piece)
		return append(oneByte(m.at(x)), oneByte(m.log.offset(int(x.segment)+1)-1)...)
	},
	"anchors": func(m *damageModel) (some extents) {
		for _, n := range m.rnd.Perm(4)[m.rnd.IntN(4):] {
			some = append(some, oneByte(format.AnchorOffsets(n/2, m.dev.Bytes(), m.log.block)[n%2])...)
		}
		return some
	},
	"front of a free segment": func(m *damageModel) extents { return bytesAt(m.nextFree(), 1+m.rnd.Int64N(m.blocks(4))) },
	"free segment":            func(m *damageModel) extents { return oneByte(m.nextFree() + m.rnd.Int64N(damageSegment)) },
	"last batch":              func(m *damageModel) extents { return oneByte(m.writePosition() - 1) },
	"after the last batch":    func(m *damageModel) extents { return oneByte(m.writePosition() + m.rnd.Int64N(m.blocks(3))) },
	"burst": func(m *damageModel) extents {
		return bytesAt(m.anyUsed()+m.rnd.Int64N(damageSegment), 1+m.rnd.Int64N(damageSegment))
	},
}

// damageMeeters are the first to meet the damage.
var damageMeeters = map[string]func(m *damageModel){
	"read":                    func(m *damageModel) {},
	"scrub":                   func(m *damageModel) { m.slowly(m.checkScrub) },
	"writer":                  func(m *damageModel) { m.work(12) },
	"compaction":              func(m *damageModel) { m.deleteHalf(); m.slowly(m.compact) },
	"restart":                 func(m *damageModel) { m.restart(m.fs) },
	"kill":                    func(m *damageModel) { m.crash(); m.restart(m.fs) },
	"power cut":               func(m *damageModel) { m.crash(); m.restart(m.older) },
	"rebuild":                 func(m *damageModel) { m.restart(vfs.NewMem()) },
	"rebuild after a kill":    func(m *damageModel) { m.crash(); m.restart(vfs.NewMem()) },
	"writer before a rebuild": func(m *damageModel) { m.work(12); m.crash(); m.restart(vfs.NewMem()) },
	"read-only":               (*damageModel).visitReadOnly,
}

func TestDamageCostsWhatItTouches(t *testing.T) {
	every := uint64(integrationtest.Scaled(t, *flagDamageEvery, 61))
	n := uint64(0)
	for _, place := range slices.Sorted(maps.Keys(damagePlaces)) {
		for _, flaw := range []flaw{wrongBytes, pending, lasting, ruined, unwritable} {
			for _, meeter := range slices.Sorted(maps.Keys(damageMeeters)) {
				n++
				if (n+*flagSeed)%every != 0 {
					continue
				}
				t.Run(fmt.Sprintf("%s,%s,%s", place, flaw, meeter), func(t *testing.T) {
					withFakeClock(t, func(t *testing.T) {
						m := newDamageModel(t, rand.New(rand.NewPCG(*flagSeed, n)))
						for _, e := range damagePlaces[place](m) {
							t.Logf("seed %d: %#x to %#x, in blocks of %d", *flagSeed, e.from, e.to, m.log.block)
							m.worn.spoil(flaw, e.from, e.to)
						}
						damageMeeters[meeter](m)
						m.liveOn(flaw)
					})
				})
			}
		}
	}
}

func newDamageModel(t *testing.T, rnd *rand.Rand) *damageModel {
	m := &damageModel{wornDisk: newWornDisk(t, 32, damageSegment, []int{512, 4096}[rnd.IntN(2)]), rnd: rnd}
	m.work(10)
	m.compact()
	m.store(0, 100)
	m.remove(0)
	m.work(2)
	m.store(1, []int{100, 70_000}[rnd.IntN(2)])
	synctest.Wait()
	m.older = m.fs.CrashClone(vfs.CrashCloneCfg{})
	return m
}

// liveOn uses the log before and after the repair of its pieces.
func (m *damageModel) liveOn(f flaw) {
	m.checkKindOfReports(f)
	m.checkReads()
	m.deleteHalf()
	m.compact()
	m.restart(m.fs)
	m.checkScrub()
	m.checkReads()
	m.work(8)
	m.repair()
	failed := m.worn.failed
	m.takeReports()
	m.scrub()
	if m.log.sequenceOffset == 0 && (m.worn.failed > failed || len(m.reports) > 0) {
		m.Fatalf("after the repair, a scrub has %d failed reads and reports %+v", m.worn.failed-failed, m.reports)
	}
	if n := len(m.log.compact.retests); n > 2 || n > 0 && (f == wrongBytes || f == pending) {
		m.Fatalf("%d segments are out of use", n)
	}
	m.restart(vfs.NewMem())
	m.checkReads()
}

func (m *damageModel) checkKindOfReports(f flaw) {
	for _, d := range m.takeReports() {
		if d.Unreadable != (f != wrongBytes) {
			m.Fatalf("reported: %+v", d)
		}
	}
}

// repair appends the damaged pieces again. They, or compaction's copies, may land on more damage.
func (m *damageModel) repair() {
	for range 8 {
		m.takeReports()
		for _, key := range m.scrub() {
			m.store(int(key.Piece), len(m.live[key.Piece].Data))
		}
		written := m.log.Stats().BytesWritten
		m.compact()
		if len(m.reports) == 0 && m.log.Stats().BytesWritten == written {
			return
		}
	}
}

func oneByte(off int64) extents    { return bytesAt(off, 1) }
func bytesAt(off, n int64) extents { return extents{{off, off + n}} }

func (m *damageModel) blocks(n int) int64 { return int64(n * m.log.block) }
func (m *damageModel) at(x row) int64     { return m.log.offset(int(x.segment)) + int64(x.Offset) }
func (m *damageModel) anyUsed() int64     { return m.log.offset(int(m.anyRow(format.Piece).segment)) }
func (m *damageModel) nextFree() int64    { return m.log.offset(m.log.mu.free[len(m.log.mu.free)-1]) }

func (m *damageModel) writePosition() int64 {
	i := int(m.log.writers[0].filling.Load()) - 1
	return m.log.offset(i) + int64(m.log.table[i].end.Load())
}

func (m *damageModel) currentRows() (all []row) {
	for key := range uint8(damageKeys) {
		if x, ok, _ := get(m.log.index.db, crashRecord(key, 0, 0).Key); ok {
			all = append(all, x)
		}
	}
	return all
}

func (m *damageModel) anyRow(typ format.Type) row {
	all := slices.DeleteFunc(m.currentRows(), func(x row) bool { return x.Type != typ })
	return all[m.rnd.IntN(len(all))]
}

func (m *damageModel) store(key, bytes int) {
	m.version++
	m.live[key] = m.put(uint8(key), m.version, bytes)
}

func (m *damageModel) remove(key int) {
	m.drop(crashRecord(uint8(key), 0, 0))
	m.live[key] = nil
}

func (m *damageModel) deleteHalf() {
	for _, key := range m.rnd.Perm(damageKeys)[:damageKeys/2] {
		m.remove(key)
	}
}

// work appends a few pieces at once, so that they share batches, and deletes one. It leaves key 0 alone.
func (m *damageModel) work(rounds int) {
	for range rounds {
		var appends sync.WaitGroup
		for _, key := range m.rnd.Perm(damageKeys - 1)[:1+m.rnd.IntN(4)] {
			m.version++
			r := crashRecord(uint8(1+key), m.version, 1+m.rnd.IntN([]int{300, 3000, 9000, 100_000}[m.rnd.IntN(4)]))
			m.live[1+key] = r
			appends.Go(func() {
				if err := m.log.Append(m.Context(), r); err != nil {
					m.Error(err)
				}
			})
		}
		appends.Wait()
		m.remove(1 + m.rnd.IntN(damageKeys-1))
	}
}

// slowly lets each new bad block take longer than IOTimeout.
func (m *damageModel) slowly(do func()) {
	m.worn.stall = 5 * defaultIOTimeout / 2
	do()
	m.worn.stall = 0
}

// crash keeps the next Close from writing.
func (m *damageModel) crash() { m.log.fence("test", errBroken) }

// restart opens the log again. A record can be forgotten only if it is damaged, and neither a footer nor
// the index lists it. The model then writes it again, as the cluster would.
func (m *damageModel) restart(index *vfs.MemFS) {
	var unlisted []row
	kept := index == m.fs && !m.distrustsIndex()
	for _, x := range m.currentRows() {
		if !kept && !m.hasFooter(int(x.segment)) && m.mayEscapeScan(x) {
			unlisted = append(unlisted, x)
		}
	}
	m.slowly(func() { m.openWith(index) })
	for _, x := range unlisted {
		if now, _, _ := get(m.log.index.db, x.key()); now.same(&x) {
			continue
		}
		r := m.live[x.Piece]
		if m.opt.ReadOnly {
			m.adopt(x.key())
		} else if r != nil {
			m.store(int(x.Piece), len(r.Data))
		} else {
			m.remove(int(x.Piece))
		}
	}
}

// adopt accepts whichever version of a key the log has.
func (m *damageModel) adopt(key Key) {
	m.live[key.Piece] = nil
	if info, err := m.log.Stat(key); err == nil {
		m.live[key.Piece] = crashRecord(key.Piece, uint64(info.Written.UnixNano()), int(info.Bytes))
	}
}

// distrustsIndex reports whether wrong bytes in the last batch of a segment make the device look like a snapshot.
func (m *damageModel) distrustsIndex() bool {
	for i := range m.log.table {
		end := m.log.offset(i) + int64(m.log.table[i].end.Load())
		if !m.hasFooter(i) && m.worn.flaws[end-m.blocks(1)] == wrongBytes {
			return true
		}
	}
	return slices.ContainsFunc(m.currentRows(), func(x row) bool {
		i := int(x.segment)
		last := int64(x.Offset)+x.TotalBytes()+m.blocks(1) > int64(m.log.table[i].end.Load())
		return last && !m.hasFooter(i) && m.worn.flaws[m.at(x)&^(m.blocks(1)-1)] == wrongBytes
	})
}

func (m *damageModel) hasFooter(i int) bool {
	end := m.log.offset(i + 1)
	flawed := slices.ContainsFunc(m.worn.blocks(end-m.blocks(1)-4096, end), func(at int64) bool { return m.worn.flaws[at] != "" })
	return !flawed && (m.log.table[i].is(segSealed) || m.log.Err() == nil)
}

// mayEscapeScan reports whether a record is damaged. In the last batch it then looks torn.
func (m *damageModel) mayEscapeScan(x row) bool {
	front := m.log.offset(int(x.segment))
	lifeLost := m.worn.spoiled(front, front+1) && m.worn.spoiled(front+m.blocks(2), front+m.blocks(3))
	return lifeLost || m.worn.spoiled(m.at(x), m.at(x)+x.TotalBytes())
}

func (m *damageModel) visitReadOnly() {
	m.crash()
	writes, flushes := m.worn.writes, m.dev.Counts().Flushes
	m.opt.ReadOnly = true
	m.restart([]*vfs.MemFS{m.fs, vfs.NewMem()}[m.rnd.IntN(2)])
	m.checkScrub()
	m.checkReads()
	err := m.log.Append(m.Context(), crashRecord(1, 1, 1))
	if !ashlar.Is(err, ashlar.Unavailable) || m.worn.writes > writes || m.dev.Counts().Flushes > flushes {
		m.Fatalf("%d writes; an append: %v", m.worn.writes-writes, err)
	}
	m.opt.ReadOnly = false
	m.restart(m.fs)
}

func (m *damageModel) isReported(x row) bool {
	return slices.ContainsFunc(m.reports, func(d Damage) bool { return d.Piece == x.info() && d.Offset == m.at(x) })
}

// checkScrub wants exactly the damaged pieces to be found and reported.
func (m *damageModel) checkScrub() {
	m.takeReports()
	bad := m.scrub()
	for _, x := range m.currentRows() {
		want := x.Type == format.Piece && m.worn.spoiled(m.at(x), m.at(x)+x.TotalBytes())
		if slices.Contains(bad, x.key()) != want || m.isReported(x) != want {
			m.Fatalf("%+v is damaged: %t; the scrub finds %v and reports %+v", x, want, bad, m.reports)
		}
	}
}

// checkReads wants each header and cell to be right, unless it is damaged. Then it is Corrupt and reported.
func (m *damageModel) checkReads() {
	m.Helper()
	for key, r := range m.live {
		x, stored, _ := m.log.findPiece("test", crashRecord(uint8(key), 0, 0).Key)
		if stored != (r != nil) || stored && x.Written != r.Written.UnixNano() {
			m.Fatalf("key %d should be stored: %t; the log has %+v", key, r != nil, x)
		}
		if stored {
			m.checkPiece(r, x)
		}
	}
}

func (m *damageModel) checkPiece(r *Record, x row) {
	at := m.at(x)
	check := func(bytes int, right bool, err error) {
		spoiled := m.worn.spoiled(at, at+int64(bytes))
		if spoiled && !(ashlar.Is(err, ashlar.Corrupt) && m.isReported(x)) || !spoiled && (err != nil || !right) {
			m.Fatalf("%+v at %#x is damaged: %t; right: %t, %v", x, at, spoiled, right, err)
		}
		at += int64(bytes)
		m.takeReports()
	}
	described, err := m.log.Describe(m.Context(), r.Key)
	check(int(x.HeadBytes), described.Owner == r.Owner, err)
	ctx := ashlar.WithIOClass(m.Context(), []ashlar.IOClass{ashlar.IOClient, ashlar.IORepair}[m.rnd.IntN(2)])
	for off := 0; off < len(r.Data); off += format.CellBytes {
		got := make([]byte, min(format.CellBytes, len(r.Data)-off))
		err := m.log.ReadAt(ctx, r.Key, got, int64(off))
		check(len(got)+format.SumBytes, bytes.HasPrefix(r.Data[off:], got), err)
	}
}

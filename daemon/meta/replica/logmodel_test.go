package replica

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"ashlar"
)

// modelledLog is a logStore, and the entries that it must have after the one that was cut last.
type modelledLog struct {
	*logStore
	t       *testing.T
	cut     *raftpb.Entry
	entries []*raftpb.Entry
}

func newModelledLog(t *testing.T) *modelledLog {
	db, _ := openMachine(t, vfs.NewMem())
	t.Cleanup(func() { must(t, db.Close()) })
	l := &modelledLog{logStore: &logStore{db: db, id: 1}, t: t, cut: &raftpb.Entry{}}
	l.store(nil)
	return l
}

func (l *modelledLog) end() uint64 { return l.cut.GetIndex() + uint64(len(l.entries)) }

// store does the work of the log writer for the model's current state.
func (l *modelledLog) store(added []*raftpb.Entry) {
	b := l.db.NewBatch()
	for _, e := range added {
		setEntry(b, l.id, e)
	}
	must(l.t, b.DeleteRange(logKey(l.id, 0), logKey(l.id, l.cut.GetIndex()+1), nil), b.DeleteRange(logKey(l.id, l.end()+1), logKey(l.id, math.MaxUint64), nil),
		putUint64s(b, replicaKey(kindHard, l.id), 1, 1, 0), putUint64s(b, replicaKey(kindTrunc, l.id), l.cut.GetIndex(), l.cut.GetTerm()), b.Commit(pebble.NoSync))
}

// write replaces the entries from an index on with entries of the given sizes.
func (l *modelledLog) write(from, term uint64, sizes ...int) {
	var added []*raftpb.Entry
	for i, size := range sizes {
		added = append(added, &raftpb.Entry{Index: new(from + uint64(i)), Term: &term, Type: raftpb.EntryType(size % 3).Enum(), Data: append([]byte(nil), "abcd"[:size]...)})
	}
	l.entries = append(l.entries[:from-l.cut.GetIndex()-1], added...)
	l.store(added)
	l.appended(added)
}

func entriesText(entries []*raftpb.Entry) (text string) {
	for _, e := range entries {
		text += fmt.Sprintf("%d/%d/%d/%#v ", e.GetIndex(), e.GetTerm(), e.GetType(), e.GetData())
	}
	return text
}

// check compares all terms, and a random range from each index.
func (l *modelledLog) check(random *rand.Rand) error {
	first, _ := l.FirstIndex()
	last, _ := l.LastIndex()
	cached := 0
	for _, e := range l.cache {
		cached += int(entryBytes(e))
	}
	if first != l.cut.GetIndex()+1 || last != l.end() || cached != l.cacheBytes || len(l.cache) > len(l.entries) {
		return fmt.Errorf("the log is %d to %d, and counts %d bytes for %d cached entries of %d bytes", first, last, l.cacheBytes, len(l.cache), cached)
	}
	_, cutEntries := l.Entries(first-1, first, 0)
	_, cutTerm := l.Term(first - 2)
	_, laterEntries := l.Entries(first, last+2, 0)
	_, laterTerm := l.Term(last + 1)
	if !errors.Is(cutEntries, raft.ErrCompacted) || first > 1 && !errors.Is(cutTerm, raft.ErrCompacted) || !errors.Is(laterEntries, raft.ErrUnavailable) || !errors.Is(laterTerm, raft.ErrUnavailable) {
		return fmt.Errorf("outside the log: %v, %v, %v, %v", cutEntries, cutTerm, laterEntries, laterTerm)
	}
	for _, e := range append([]*raftpb.Entry{l.cut}, l.entries...) {
		if term, err := l.Term(e.GetIndex()); err != nil || term != e.GetTerm() {
			return fmt.Errorf("entry %d has term %d, want %d: %v", e.GetIndex(), term, e.GetTerm(), err)
		}
	}
	for i, e := range l.entries {
		asked := 1 + random.IntN(len(l.entries)-i)
		want := l.entries[i:][:1+random.IntN(asked)]
		var limit uint64
		for _, e := range want {
			limit += entryBytes(e)
		}
		if len(want) == 1 {
			limit = 0 // one entry exceeds any limit
		}
		if got, err := l.Entries(e.GetIndex(), e.GetIndex()+uint64(asked), limit); err != nil || entriesText(got) != entriesText(want) {
			return fmt.Errorf("%d entries within %d bytes: %s, want %s: %v", asked, limit, entriesText(got), entriesText(want), err)
		}
	}
	return nil
}

func TestTheLogStoreAgreesWithAList(t *testing.T) {
	for seed := range uint64(6) {
		random, l := rand.New(rand.NewPCG(seed, 0)), newModelledLog(t)
		for term := uint64(1); term <= 50; term++ {
			// Raft keeps what it was given, while the log changes.
			held, _ := l.Entries(max(l.cut.GetIndex()+1, l.end()), l.end()+1, math.MaxUint64)
			heldText := entriesText(held)
			switch op := random.IntN(10); {
			case op < 3:
				l.write(l.end()+1, term, random.IntN(5), random.IntN(5), random.IntN(5))
			case op < 6:
				l.write(l.end()+1-random.Uint64N(uint64(len(l.entries))+1), term, random.IntN(5), random.IntN(5))
			case op < 8 && len(l.entries) > 0:
				n := random.IntN(len(l.entries))
				l.cut, l.entries = l.entries[n], l.entries[n+1:]
				l.store(nil)
				l.truncated(l.cut.GetIndex(), l.cut.GetTerm())
			case op == 8:
				l.cut, l.entries = &raftpb.Entry{Index: new(l.cut.GetIndex() + 1 + random.Uint64N(9)), Term: new(term)}, nil
				l.store(nil)
				l.restored(l.cut.GetIndex(), term, nil)
			default:
				var err error
				l.logStore, err = loadLogStore(l.db, l.id, &appliedState{index: l.end()})
				must(t, err)
			}
			if err := l.check(random); err != nil || entriesText(held) != heldText {
				t.Fatalf("seed %d, step %d: %v; Raft holds %s, and was given %s", seed, term, err, entriesText(held), heldText)
			}
		}
	}
}

func TestADamagedLogIsNeverReadAsAShorterOne(t *testing.T) {
	for name, damage := range map[string]func(db *pebble.DB, key []byte) error{
		"missing":   func(db *pebble.DB, key []byte) error { return db.Delete(key, pebble.NoSync) },
		"cut short": func(db *pebble.DB, key []byte) error { return db.Set(key, make([]byte, 8), pebble.NoSync) },
	} {
		l := newModelledLog(t)
		l.write(1, 1, 1, 1, 1)
		must(t, damage(l.db, logKey(l.id, 2)))
		s, err := loadLogStore(l.db, l.id, &appliedState{index: 2})
		must(t, err)
		for _, span := range [][2]uint64{{1, 4}, {2, 4}, {2, 3}} {
			if got, err := s.Entries(span[0], span[1], math.MaxUint64); err == nil {
				t.Errorf("entry 2 is %s, and %v returns %s", name, span, entriesText(got))
			}
		}
		if _, err := s.Snapshot(); !errors.Is(err, raft.ErrSnapshotTemporarilyUnavailable) {
			t.Errorf("entry 2 is %s, and a snapshot at it returns %v", name, err)
		}
	}
}

func TestTheAppliedIndexMustLieInTheLog(t *testing.T) {
	l := newModelledLog(t)
	l.cut = &raftpb.Entry{Index: new(uint64(2))}
	l.write(3, 1, 0, 0)
	for applied := range uint64(6) {
		s, err := loadLogStore(l.db, l.id, &appliedState{index: applied})
		if inside := applied >= 2 && applied <= 4; ashlar.Is(err, ashlar.Corrupt) == inside || inside && s.hard.GetCommit() != applied {
			t.Errorf("applied %d: %v", applied, err)
		}
	}
}

func TestTheCacheKeepsUnappliedEntriesUpToALargerBound(t *testing.T) {
	const small, large = 2, 2 * unappliedBytesMax / cacheBytesMax // entries within each bound
	data := make([]byte, cacheBytesMax/small-entryBytes(nil))
	for _, c := range []struct {
		last, applied uint64
		want          int
	}{{9, 9, small}, {9, 4, 5}, {9, 0, 9}, {large + 3, 0, large}} {
		s := &logStore{applied: c.applied}
		for index := range c.last {
			s.appended([]*raftpb.Entry{{Index: new(index + 1), Data: data}})
		}
		s.trimCache()
		if len(s.cache) != c.want || s.cacheBytes != c.want*cacheBytesMax/small || s.bytes != c.last*cacheBytesMax/small {
			t.Errorf("%+v: %d entries of %d bytes are cached, and the log has %d bytes", c, len(s.cache), s.cacheBytes, s.bytes)
		}
		s.truncated(c.last-1, 1)
		if s.bytes != cacheBytesMax/small {
			t.Errorf("%+v: one entry is left, with %d bytes", c, s.bytes)
		}
	}
}

func TestTheLogIsNotCutAtAnEntryWhoseTermIsUnknown(t *testing.T) {
	l := newModelledLog(t)
	l.write(1, 1, 0, 0, 0, 0)
	must(t, l.db.Delete(logKey(l.id, 2), pebble.NoSync))
	s, err := loadLogStore(l.db, l.id, &appliedState{index: 4})
	must(t, err)
	c, r := &core{h: &Host{cfg: Config{logKeep: 2}}}, &replica{machine: &machine{}}
	r.core.store = s
	defer func() {
		if recover() == nil || s.truncIndex != 0 || len(c.logs) > 0 {
			t.Errorf("the replica goes on, or its log is cut at %d", s.truncIndex)
		}
	}()
	c.compact(r)
}

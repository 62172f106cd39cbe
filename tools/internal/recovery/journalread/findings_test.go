package journalread

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
)

var errInjected = errors.New("injected failure")

func (w *written) size() (n uint64) {
	for _, s := range w.stripes {
		n += uint64(len(s.bytes))
	}
	return n
}

func (h *history) read(set *Set) *Shard {
	h.Helper()
	sh, err := set.Shard(h.Context(), modelShard)
	if err != nil {
		h.Fatal(err)
	}
	return sh
}

func (h *history) set() *Set {
	set := &Set{}
	h.addTo(set)
	return set
}

func seededHistory(t *testing.T, seed uint64) *history {
	return newHistory(t, rand.New(rand.NewPCG(seed, 0)), firstSession)
}

// The operator decides by these figures and times.
func TestAShardDescribesWhatWasRead(t *testing.T) {
	forEachJournal(t, func(h *history, set *Set, losses int) {
		intact := slices.DeleteFunc(slices.Clone(h.checkpoints), (*written).isLost)
		if len(intact) == 0 {
			return
		}
		base, sh := intact[len(intact)-1], h.read(set)
		if got, want := sh.Checkpoints[len(sh.Checkpoints)-1], (Checkpoint{base.To, base.Time, uint64(len(base.rows)), base.size(), nil}); got != want {
			h.Fatalf("the checkpoint is %+v, want %+v", got, want)
		}
		size, records, last, gaps, open := base.size(), 0, base.Time, []Gap(nil), false
		for _, r := range h.records {
			switch {
			case r.To <= base.To:
			case r.isLost() && !open:
				gaps, open = append(gaps, Gap{After: last}), true
			case r.isLost():
			case len(gaps) == 0:
				size, records, last = size+r.size(), records+1, r.Time
			case open:
				gaps[len(gaps)-1].Before, last, open = r.Time, r.Time, false
			default:
				last = r.Time
			}
		}
		sameTimes := func(got, want Gap) bool {
			return got.After.Equal(want.After) && got.Before.Equal(want.Before) && ashlar.Is(got.Err, ashlar.Corrupt)
		}
		if sh.Cluster != modelCluster || sh.Bytes != size || sh.Records != records || !sh.Last.Equal(last) || !slices.EqualFunc(sh.Gaps, gaps, sameTimes) {
			h.Fatalf("the shard is %+v, want %d records in %d bytes, the gaps %v and the end %v", sh, records, size, gaps, last)
		}
		if got := sh.Lineage().Row(); losses == 0 && !bytes.Equal(got.Value, h.lineage.Row().Value) {
			h.Fatalf("the lineage is %+v, want %+v", sh.Lineage(), h.lineage)
		}
	})
}

// script writes a journal by hand. Its records have two stripes, and one log entry each.
type script struct {
	*history
	link    journal.Header
	session uint64
	index   uint64
	stripes uint32
}

func newScript(t *testing.T) *script {
	return &script{history: &history{T: t, rnd: rand.New(rand.NewPCG(1, 0))}, session: 1000}
}

func (s *script) checkpoint() *written {
	name := journal.Stream{Kind: journal.Checkpoint, Session: s.session, Number: uint64(s.stripes)}
	s.checkpoints = append(s.checkpoints, s.write(name, 0, s.link, 0, s.index, rows{"k": make([]byte, 50)}))
	return s.checkpoints[len(s.checkpoints)-1]
}

func (s *script) record() *written {
	s.index++
	r := s.write(journal.Stream{Session: s.session}, s.stripes, s.link, s.index-1, s.index, rows{fmt.Sprint("k", s.index): make([]byte, 50)})
	s.records, s.stripes = append(s.records, r), s.stripes+uint32(len(r.stripes))
	return r
}

// handOver begins a session that continues this one.
func (s *script) handOver() {
	s.link.Parent, s.link.ParentEnd = s.session, s.stripes
	s.session, s.stripes = s.session+1000, 0
}

// begin begins a session with a history of its own.
func (s *script) begin() {
	s.handOver()
	s.link = journal.Header{}
}

func (w *written) remove() {
	for _, s := range w.stripes {
		s.absent = true
	}
}

func (w *written) cutOff() { w.stripes = w.stripes[:1] }

// Each journal begins with a checkpoint, and a record up to log entry 1.
func TestTheWalkThroughSessions(t *testing.T) {
	const noCheckpoint = "no usable checkpoint"
	for name, test := range map[string]struct {
		write func(*script)
		// shard has the index of Set.Shard, and remains the end of Set.Remains.
		shard   string
		remains uint64
	}{
		"a session without a complete record": {func(s *script) {
			s.handOver()
			s.record().cutOff()
		}, "1", 1},
		"a session whose first stripes are gone": {func(s *script) {
			s.handOver()
			s.record().remove()
			s.record().cutOff()
		}, noCheckpoint, 1},
		"a session that another continues, and that is unreadable": {func(s *script) {
			s.handOver()
			s.record().stripes[0].unreadable = true
			s.handOver()
			s.record()
		}, noCheckpoint, 3},
		"a session that names itself as its parent": {func(s *script) {
			s.handOver()
			s.link.Parent = s.session
			s.record()
		}, "1, superseded", 2},
		"a history whose checkpoint is not complete": {func(s *script) {
			s.begin()
			s.checkpoint().cutOff()
			s.record()
			s.handOver()
			s.record()
		}, "1, superseded", 3},
		"the same, after a session without a complete record": {func(s *script) {
			s.handOver()
			s.record().cutOff()
			s.begin()
			s.record()
			s.handOver()
			s.record()
		}, "1, superseded", 4},
		"a history that has lost its checkpoint": {func(s *script) {
			s.begin()
			s.record().remove()
			s.checkpoint().cutOff()
			s.record()
		}, noCheckpoint + ": journal: read shard-3/00000000000007d0/checkpoint-2", 3},
		"a checkpoint at the end of a session": {func(s *script) {
			s.records[0].remove()
			s.checkpoint()
			s.handOver()
			s.record()
		}, "2", 2},
		"a short record of a deposed leader": {func(s *script) {
			s.records = append(s.records, s.write(journal.Stream{Session: s.session}, s.stripes, s.link, 1, 2, rows{"k": {}}))
			s.handOver()
			s.record()
		}, "2", 2},
		"a record that was written again": {func(s *script) {
			s.record().stripes[1].unreadable = true
			s.index--
			s.record()
		}, "2", 2},
		"a gap that the end of one record and the beginning of the next hide": {func(s *script) {
			s.record().stripes[1].absent = true
			s.record().stripes[0].absent = true
		}, "1, with a gap", 1},
		"no readable change": {func(s *script) { s.records[0].stripes[0].unreadable = true }, "0, with a gap", 0},
	} {
		s := newScript(t)
		s.checkpoint()
		s.record()
		test.write(s)
		set := s.set()
		sh, err := set.Shard(t.Context(), modelShard)
		if err != nil {
			if !ashlar.Is(err, ashlar.Corrupt) || !strings.HasPrefix(test.shard, noCheckpoint) || !strings.Contains(err.Error(), test.shard) {
				t.Errorf("%s: %v", name, err)
			}
		} else if got := summary(sh); got != test.shard || sh.End() != sh.Index {
			t.Errorf("%s: the shard is at %s and ends at %d, want %s", name, got, sh.End(), test.shard)
		}
		if sh := set.Remains(t.Context(), modelShard); (sh == nil) != (test.remains == 0) || sh != nil && sh.End() != test.remains {
			t.Errorf("%s: the remains are %+v, want the end %d", name, sh, test.remains)
		}
	}
}

func summary(sh *Shard) string {
	text := fmt.Sprint(sh.Index)
	if !sh.Superseded.IsZero() {
		text += ", superseded"
	}
	if len(sh.Gaps) > 0 {
		text += ", with a gap"
	}
	return text
}

func TestAShardWithoutChangesIsItsCheckpoint(t *testing.T) {
	s := newScript(t)
	s.index, s.link.Witnessed = 7, true
	lineage := journal.Lineage{{From: journal.Mark{Session: 500, Index: 7}, Time: time.Unix(9, 0).UTC(), To: s.session}}
	base := s.write(journal.Stream{Kind: journal.Checkpoint, Session: s.session}, 0, s.link, 0, s.index, rows{string(journal.LineageKey()): lineage.Row().Value, "k": {}})
	s.checkpoints = append(s.checkpoints, base)
	set := s.set()
	addWitness(set)
	sh := s.read(set)
	if sh.End() != 7 || sh.BaseSession() != s.session || sh.EndSession() != s.session || sh.Newest() != s.session || !sh.Until.Equal(base.Time) || sh.Witness.Copies == nil || !reflect.DeepEqual(sh.Lineage(), lineage) {
		t.Errorf("%+v", sh)
	}
}

func TestAReplicaWithAllChangesHasTheTimeAndWitnessOfTheLast(t *testing.T) {
	s := newScript(t)
	s.link.Witnessed = true
	s.record().stripes[0].unreadable = true
	last := s.record()
	set := s.set()
	addWitness(set)
	if sh := set.After(t.Context(), modelShard, s.replica(s.session, s.index, nil)); !sh.Until.Equal(last.Time) || sh.Witness.Copies == nil || len(sh.Gaps) > 0 || sh.Records > 0 {
		t.Errorf("%+v", sh)
	}
}

func TestAShardWithoutAJournalIsNotFound(t *testing.T) {
	h := seededHistory(t, 1)
	set, other := h.set(), modelShard+1
	_, err := set.Shard(t.Context(), other)
	if !ashlar.Is(err, ashlar.NotFound) || set.After(t.Context(), other, h.replica(0, 0, nil)) != nil || set.Remains(t.Context(), other) != nil {
		t.Error(err)
	}
}

func TestNoReaderSkipsANewerFormat(t *testing.T) {
	s := newScript(t)
	s.record()
	s.record().stripes[0].bytes[0] = newerVersion
	set := s.set()
	if set.After(t.Context(), modelShard, s.replica(s.session, 0, nil)) != nil || set.Remains(t.Context(), modelShard) != nil {
		t.Error("the stripe is taken for damage")
	}
}

func TestACancelledReadIsNoDamage(t *testing.T) {
	h := seededHistory(t, 1)
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(errInjected)
	set := h.set()
	if _, err := set.Shard(ctx, modelShard); !ashlar.Is(err, ashlar.Unavailable) || !errors.Is(err, errInjected) {
		t.Error(err)
	}
	if sh := set.After(ctx, modelShard, h.replica(h.sessions[h.end()], h.end(), nil)); sh != nil {
		t.Errorf("%+v", sh)
	}
}

func TestTheDigestChangesWithAnyRow(t *testing.T) {
	digests := map[string]string{}
	for name, change := range map[string]func(*script){
		"nothing": func(*script) {},
		"a checkpoint": func(s *script) {
			s.checkpoints[0] = s.write(journal.Stream{Kind: journal.Checkpoint, Session: s.session}, 0, s.link, 0, 0, rows{"k": make([]byte, 51)})
		},
		"a record": func(s *script) {
			s.records[0] = s.write(journal.Stream{Session: s.session}, 0, s.link, 0, 1, rows{"k1": make([]byte, 51)})
		},
		"a new session": func(s *script) { s.handOver(); s.record().cutOff() },
	} {
		s := newScript(t)
		s.checkpoint()
		s.record()
		change(s)
		digest := string(s.read(s.set()).Digest())
		if again := string(s.read(s.set()).Digest()); again != digest || digests[digest] != "" {
			t.Errorf("%s: other pieces give another digest, or it is that of %q", name, digests[digest])
		}
		digests[digest] = name
	}
}

func TestCheckNamesEachViolatedInvariant(t *testing.T) {
	for name, fault := range map[string]func(*Shard){
		"a damaged checkpoint":     func(sh *Shard) { sh.Checkpoints[0].Err = errInjected },
		"another index":            func(sh *Shard) { sh.Index++ },
		"a session that goes back": func(sh *Shard) { sh.records[2].stream.Session = sh.base.Session },
		"a session too new":        func(sh *Shard) { sh.newest-- },
		"a broken chain":           func(sh *Shard) { sh.records[1].header.From, sh.Gaps = 0, []Gap{{}} },
		"a record left out":        func(sh *Shard) { sh.Records, sh.Index = 2, 2 },
	} {
		s := newScript(t)
		s.checkpoint()
		s.record()
		s.handOver()
		s.record()
		s.record()
		sh := s.read(s.set())
		fault(sh)
		if sh.Check() == nil {
			t.Errorf("%s is not found", name)
		}
	}
}

// The rows are as sensitive as a backup.
func TestRowsAreSortedInTheGivenDirectoryWithoutAName(t *testing.T) {
	s, dir := newScript(t), t.TempDir()+"/sort"
	s.record()
	large, value := rows{}, make([]byte, meta.ValueBytesMax)
	for i := range runBytes/len(value) + 1 {
		large[fmt.Sprint("large ", i)] = value
	}
	sh := s.set().After(t.Context(), modelShard, s.replica(s.session, 0, large))
	err := sh.Rows(t.Context(), Options{TempDir: dir}, func(meta.Row) error { return nil })
	if left, missing := os.ReadDir(dir); err != nil || missing != nil || len(left) > 0 { // the first run creates it
		t.Errorf("the directory has %v: %v, %v", left, err, missing)
	}
}

// Disks can fail between the verification and the use of a journal.
func TestRowsFailWithTheirSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScript(t)
		s.checkpoint()
		s.record()
		s.record()
		set := s.set()
		var failing *stripe
		var reading atomic.Int64
		var all []*stripe
		for _, stream := range set.streams {
			for at, st := range stream {
				all = append(all, st)
				for i, p := range st.pieces {
					st.pieces[i].read = func(ctx context.Context) ([]byte, error) {
						if st == failing {
							return nil, errInjected
						}
						reading.Add(1)
						defer reading.Add(-1)
						time.Sleep(time.Duration(at+1) * time.Second)
						return p.read(ctx)
					}
				}
			}
		}
		sh, discard := s.read(set), func(meta.Row) error { return nil }
		for _, failing = range all {
			if err := sh.Rows(t.Context(), Options{}, discard); !errors.Is(err, errInjected) || reading.Load() > 0 {
				t.Errorf("%+v: %v, with %d reads in flight", failing.owner, err, reading.Load())
			}
			_, _ = set.Shard(t.Context(), modelShard)
			if reading.Load() > 0 {
				t.Errorf("%+v: %d reads outlast the verification", failing.owner, reading.Load())
			}
		}
		failing = nil
		sh = set.After(t.Context(), modelShard, Replica{Mark: journal.Mark{Session: s.session}, Rows: func(func(meta.Row) error) error { return errInjected }})
		if err := sh.Rows(t.Context(), Options{}, discard); !errors.Is(err, errInjected) {
			t.Errorf("with a replica that fails: %v", err)
		}
	})
}

func TestOnlyALaterRecordReplacesABypassMarker(t *testing.T) {
	s := newScript(t)
	s.link.Witnessed = true
	s.record()
	last := s.record().stripes[0].owner.Part
	for name, c := range map[string]struct {
		shard   ashlar.ShardID
		session uint64
		part    uint32
		counts  bool
	}{
		"of an earlier record":  {modelShard, s.session, last - 1, false},
		"of the last record":    {modelShard, s.session, last, true},
		"of the next record":    {modelShard, s.session, last + 1, true},
		"of an earlier session": {modelShard, s.session - 1, last + 1, false},
		"of a later session":    {modelShard, s.session + 1, 0, true},
		"of another shard":      {modelShard + 1, s.session + 1, 0, false},
	} {
		set, damaged := s.set(), s.set()
		addWitness(set)
		addWitness(damaged)
		marker := ashlar.Owner{Bucket: ashlar.JournalBucket(), Key: journal.BypassKey(c.shard, c.session), Part: c.part}
		piece := Piece{Stripe: journalStripe(marker), Code: ashlar.Code{K: 1}, Owner: marker}
		set.Add(piece)
		damaged.AddRemnant(piece)
		for _, set := range []*Set{set, damaged, set.Select(modelShard, func(uint64) bool { return true })} {
			if sh := set.After(t.Context(), modelShard, s.replica(s.session, 0, nil)); (sh.Witness.Copies == nil) != c.counts {
				t.Errorf("a marker %s leaves the witness %+v", name, sh.Witness)
			}
		}
	}
}

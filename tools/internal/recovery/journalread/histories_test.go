package journalread

import (
	"context"
	"slices"
	"testing"

	"ashlar"
	"ashlar/daemon/meta/journal"
)

func TestEitherHistoryCanBeSelected(t *testing.T) {
	for seed := range uint64(10) {
		h := seededHistory(t, seed)
		set := h.set()
		newHistory(t, h.rnd, 2*firstSession).addTo(set)
		addWitness(set)
		older := set.Select(modelShard, func(session uint64) bool { return session < 2*firstSession })
		if got, want := older.Sessions(modelShard), slices.Compact(slices.Clone(h.sessions)); !slices.Equal(got, want) {
			t.Errorf("seed %d: the sessions are %d, want %d", seed, got, want)
		}
		h.expectFrom(h.read(older), h.checkpoints[len(h.checkpoints)-1].To, 0)
		if all := func(uint64) bool { return true }; set.Sessions(modelShard+1) != nil || set.Select(modelShard+1, all).Shards() != nil {
			t.Errorf("seed %d: another shard has sessions", seed)
		}
	}
}

func TestChangesAreTheReadableRecordsAfterAnIndex(t *testing.T) {
	s := newScript(t)
	s.checkpoint()
	s.record()
	want := s.record().rows
	s.record().stripes[1].unreadable = true
	s.begin()
	want = want.with(s.record().rows)
	s.sessions, s.states = []uint64{s.session}, []rows{nil}
	sh := s.set().Changes(t.Context(), modelShard, 1)
	s.expectRows(sh, true, want)
	if sh.Records != 2 {
		t.Errorf("%d records", sh.Records)
	}
}

// intactSet has one copy of each stripe. Seen cannot verify a header, so the model's spoiled pieces would mislead it.
func (s *script) intactSet() *Set {
	set := NewSet([]byte(modelSecret))
	for _, w := range slices.Concat(s.checkpoints, s.records) {
		for _, st := range w.stripes {
			set.Add(st.piece(ashlar.Code{K: 1}, 0, st.bytes, nil))
		}
	}
	return set
}

func TestHowFarASessionIs(t *testing.T) {
	copies, coded := ashlar.Code{K: 1, M: 2}, ashlar.Code{K: 2, M: 2}
	// The session has readable records up to entry 2, and a checkpoint at entry 1. These pieces of entry 3 follow.
	for name, test := range map[string]struct {
		code        ashlar.Code
		pieces      []uint8
		change      func(data []byte) ([]byte, error)
		reach, seen uint64
	}{
		"a copy":                    {code: copies, pieces: []uint8{2}, reach: 3, seen: 3},
		"the piece with the header": {code: coded, pieces: []uint8{0}, reach: 2, seen: 3},
		"another piece":             {code: coded, pieces: []uint8{1}, reach: 2, seen: 2},
		"enough other pieces":       {code: coded, pieces: []uint8{1, 3}, reach: 3, seen: 3},
		"a copy of only the header": {code: copies, pieces: []uint8{1}, reach: 2, seen: 3,
			change: func(data []byte) ([]byte, error) { return data[:journal.HeaderBytes], nil }},
		"a copy of less": {code: copies, pieces: []uint8{1}, reach: 2, seen: 2,
			change: func(data []byte) ([]byte, error) { return data[:journal.HeaderBytes-1], nil }},
		"a copy that fails": {code: copies, pieces: []uint8{0}, reach: 2, seen: 2,
			change: func(data []byte) ([]byte, error) { return data, errInjected }},
	} {
		s := newScript(t)
		s.record()
		s.checkpoint()
		s.record()
		session, set := s.session, s.intactSet()
		last := &storedStripe{owner: ashlar.Owner{Bucket: ashlar.JournalBucket(), Key: journal.Stream{Shard: modelShard, Session: session}.Key(), Part: s.stripes}, bytes: make([]byte, 200)}
		journal.Header{First: true, From: 2, To: 3}.Seal(last.owner, last.bytes)
		pieces := s.encode(last, test.code)
		for _, i := range test.pieces {
			data, err := pieces[i], error(nil)
			if test.change != nil {
				data, err = test.change(data)
			}
			set.Add(last.piece(test.code, int(i), data, err))
		}
		// A later session is further.
		s.checkpoints, s.records, s.index = nil, nil, 8
		s.handOver()
		s.record()
		s.addTo(set)
		if reach, seen := set.Reach(t.Context(), modelShard, session), set.Seen(t.Context(), modelShard, session); reach != test.reach || seen != test.seen {
			t.Errorf("%s: it reaches %d, and %d is seen; want %d and %d", name, reach, seen, test.reach, test.seen)
		}
	}
}

// Only the last stripe of each stream is needed, and a journal can have millions.
func TestOnlyTheEndOfASessionIsRead(t *testing.T) {
	s := newScript(t)
	s.record()
	s.record()
	set := s.intactSet()
	for _, stream := range set.streams {
		stream[0].pieces[0].read = func(context.Context) ([]byte, error) {
			t.Error("the first stripe is read")
			return nil, errInjected
		}
	}
	if reach, seen := set.Reach(t.Context(), modelShard, s.session), set.Seen(t.Context(), modelShard, s.session); reach != 2 || seen != 2 {
		t.Errorf("it reaches %d, and %d is seen", reach, seen)
	}
}

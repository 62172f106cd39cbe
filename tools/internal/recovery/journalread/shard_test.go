package journalread

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
)

// Sessions from before a restore are on the disks too.
const abandonedSession, firstSession = 1000, 10_000

// forEachJournal calls check with journals that have lost up to two stripes.
func forEachJournal(t *testing.T, check func(h *history, set *Set, losses int)) {
	for seed := range uint64(150) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			rnd, set, losses := rand.New(rand.NewPCG(seed, 0)), &Set{}, int(seed%3)
			newHistory(t, rnd, abandonedSession).addTo(set)
			h := newHistory(t, rnd, firstSession)
			for range losses {
				h.lose()
			}
			h.addTo(set)
			addWitness(set)
			check(h, set, losses)
		})
	}
}

// expectRows also expects the row of the newest session, and no lineage.
func (h *history) expectRows(sh *Shard, skipGaps bool, want rows) {
	h.Helper()
	session := journal.SessionRow(h.sessions[h.end()])
	want = want.with(rows{string(session.Key): session.Value, string(journal.LineageKey()): nil})
	got, last := rows{}, ""
	err := sh.Rows(h.Context(), Options{SkipGaps: skipGaps}, func(r meta.Row) error {
		if string(r.Key) <= last {
			return fmt.Errorf("row %q follows %q", r.Key, last)
		}
		last = string(r.Key)
		got[last] = r.Value
		return nil
	})
	if err != nil || !maps.EqualFunc(got, want, bytes.Equal) {
		h.Fatalf("skipping gaps: %t; the rows are %q, want %q: %v", skipGaps, got, want, err)
	}
}

// expectFrom checks a shard that was read from the state at a log index. It must be complete up to the
// first record that is lost, and must report that loss.
func (h *history) expectFrom(sh *Shard, index uint64, losses int) {
	h.Helper()
	complete, end, patched, gap := index, index, h.states[index], false
	var newest *written
	for _, r := range h.records {
		switch {
		case r.To <= index:
		case r.isLost():
			gap = true
		default:
			newest, end, patched = r, r.To, patched.with(r.rows)
			if !gap {
				complete = r.To
			}
		}
	}
	if reported := len(sh.Gaps) > 0; sh.Index != complete || sh.End() != end || gap && !reported || losses == 0 && reported {
		h.Fatalf("complete up to %d of %d, with the gaps %v; want %d of %d, and a gap: %t", sh.Index, sh.End(), sh.Gaps, complete, end, gap)
	}
	if err := sh.Check(); err != nil {
		h.Fatal(err)
	}
	if newest != nil && (sh.EndSession() != newest.session || !sh.Last.Equal(newest.Time) || (sh.Witness.Copies != nil) != newest.Witnessed) {
		h.Fatalf("it ends in session %d at %v with the witness %v, want %+v", sh.EndSession(), sh.Last, sh.Witness, newest.Header)
	}
	if complete > index && sh.Until.Unix() != int64(h.sessions[complete]+complete) {
		h.Fatalf("complete until %v, which is not the time of entry %d", sh.Until, complete)
	}
	h.expectRows(sh, false, h.states[complete])
	h.expectRows(sh, true, patched)
}

// A read gives a state that the shard has had, and the newest that the disks allow.
func TestShardIsTheNewestStateWithoutAGap(t *testing.T) {
	forEachJournal(t, func(h *history, set *Set, losses int) {
		sh, err := set.Shard(h.Context(), modelShard)
		intact := slices.DeleteFunc(slices.Clone(h.checkpoints), (*written).isLost)
		if len(intact) == 0 {
			if !ashlar.Is(err, ashlar.Corrupt) && (err != nil || sh.Superseded.IsZero()) {
				h.Fatalf("without a checkpoint, the abandoned history passes for the newest: %v", err)
			}
			return
		}
		if err != nil || !sh.Superseded.IsZero() {
			h.Fatalf("%+v, %v", sh, err)
		}
		h.expectFrom(sh, intact[len(intact)-1].To, losses)
	})
}

func (h *history) replica(session, index uint64, state rows) Replica {
	state = state.with(rows{"e a lease, which the journal leaves out": {}})
	return Replica{Mark: journal.Mark{Session: session, Index: index}, Rows: func(fn func(meta.Row) error) error {
		for _, key := range slices.Sorted(maps.Keys(state)) {
			if err := fn(meta.Row{Key: []byte(key), Value: state[key]}); err != nil {
				return err
			}
		}
		return nil
	}}
}

// A replica from any moment replaces the checkpoint, but only if the newest session continues its history.
func TestJournalContinuesOnlyItsOwnReplicas(t *testing.T) {
	forEachJournal(t, func(h *history, set *Set, losses int) {
		index := h.rnd.Uint64N(h.end() + 1)
		sh := set.After(h.Context(), modelShard, h.replica(h.sessions[index], index, h.states[index]))
		if sh == nil {
			h.Fatalf("the replica at entry %d is rejected", index)
		}
		h.expectFrom(sh, index, losses)

		foreign := []journal.Mark{{Session: abandonedSession, Index: 1}, {Session: firstSession + 1, Index: 1}}
		if losses == 0 { // the lineage is in the first record of a session
			for _, handover := range h.lineage {
				foreign = append(foreign, journal.Mark{Session: handover.From.Session, Index: handover.From.Index + 1})
			}
		}
		for _, mark := range foreign {
			if set.After(h.Context(), modelShard, h.replica(mark.Session, mark.Index, nil)) != nil {
				h.Fatalf("the replica at %+v is of another history", mark)
			}
		}
	})
}

func TestRemainsAreTheReadableChangesOfTheNewestHistory(t *testing.T) {
	forEachJournal(t, func(h *history, set *Set, _ int) {
		var want rows
		for _, r := range h.records {
			if !r.isLost() {
				want = want.with(r.rows)
			}
		}
		h.expectRows(set.Remains(h.Context(), modelShard), true, want)
	})
}

// A release that skipped such a stripe as damaged would recover an older state.
func TestANewerFormatIsNoDamage(t *testing.T) {
	for seed := range uint64(30) {
		h, set := newHistory(t, rand.New(rand.NewPCG(seed, 0)), firstSession), &Set{}
		newest := [][]*written{h.checkpoints, h.records}[seed%2]
		newest[len(newest)-1].stripes[0].bytes[0] = newerVersion
		h.addTo(set)
		if _, err := set.Shard(t.Context(), modelShard); !ashlar.Is(err, ashlar.Invalid) {
			t.Errorf("seed %d: %v", seed, err)
		}
	}
}

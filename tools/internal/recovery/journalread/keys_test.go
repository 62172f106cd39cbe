package journalread

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"ashlar"
	"ashlar/daemon/meta/journal"
	"ashlar/internal/namekey"
)

func TestAMissingKeyIsNoGap(t *testing.T) {
	rejected := 0
	for seed := range uint64(30) {
		h := newHistory(t, rand.New(rand.NewPCG(seed, 0)), firstSession)
		with, without := &Set{}, &Set{}
		pieces := func(set *Set) {
			for _, w := range slices.Concat(h.checkpoints, h.records) {
				for _, s := range w.stripes {
					set.Add(s.piece(ashlar.Code{K: 1}, 0, s.bytes, nil))
				}
			}
		}
		pieces(with)
		pieces(without)
		with.keys.all, without.keys.all = []*namekey.Key{modelKey}, []*namekey.Key{nil, namekey.New(make([]byte, 32))}
		newest := h.sessions[h.end()]
		if got := without.Reach(t.Context(), modelShard, newest); got != h.end() || without.MissingKey() != nil {
			t.Errorf("seed %d: the headers reach %d, not %d: %v", seed, got, h.end(), without.MissingKey())
		}
		want, err := with.Shard(t.Context(), modelShard)
		if err != nil {
			t.Fatal(err)
		}
		switch got, err := without.Shard(t.Context(), modelShard); {
		case errors.Is(err, journal.ErrNoKey):
			rejected++
		case err != nil || len(got.Gaps) > 0 || !slices.Equal(got.Digest(), want.Digest()): // it may have needed no such stripe
			t.Errorf("seed %d: %+v, %v", seed, got, err)
		}
	}
	if rejected < 20 {
		t.Errorf("only %d histories have needed the key", rejected)
	}
}

func TestAReadThatReturnsNoErrorStillReportsTheMissingKey(t *testing.T) {
	set := seededHistory(t, 1).set()
	set.keys.all = nil
	set.Select(modelShard, func(uint64) bool { return true }).Changes(t.Context(), modelShard, 0)
	if err := set.MissingKey(); !errors.Is(err, journal.ErrNoKey) {
		t.Error(err)
	}
}

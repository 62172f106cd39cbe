package journal

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// diverged is two histories of a shard with a common beginning. Clocks can go back with the rows, so
// either may have the higher session numbers.
type diverged struct {
	ours, theirs Lineage
	// at is the position of the first handover that differs.
	at int
}

func newDiverged(rnd *rand.Rand) diverged {
	// Sessions of the two histories differ in their hundreds.
	extend := func(l Lineage, handovers int, hundreds uint64) Lineage {
		l = slices.Clone(l)
		for range handovers {
			last := Handover{To: 1000}
			if len(l) > 0 {
				last = l[len(l)-1]
			}
			l = append(l, Handover{
				From: Mark{Session: last.To, Index: last.From.Index + 1 + rnd.Uint64N(3)},
				To:   (last.To/1000+1+rnd.Uint64N(3))*1000 + hundreds,
			})
		}
		return l
	}
	common := extend(nil, rnd.IntN(3), 0)
	return diverged{extend(common, 1+rnd.IntN(3), 100), extend(common, 1+rnd.IntN(3), 200), len(common)}
}

// marks returns where each session of a lineage begins and ends.
func marks(l Lineage) (all []Mark) {
	for _, h := range l {
		all = append(all, h.From, Mark{Session: h.To, Index: h.From.Index + 1})
	}
	return all
}

func recognizes(l, other Lineage) bool {
	at, _ := l.Outnumbered(other)
	return at >= 0 || slices.ContainsFunc(marks(other), func(m Mark) bool { _, forked := l.Fork(m); return forked })
}

func TestEveryOtherHistoryIsRecognized(t *testing.T) {
	for seed := range uint64(500) {
		d := newDiverged(rand.New(rand.NewPCG(seed, 0)))
		for n := range len(d.ours) + 1 {
			if recognizes(d.ours, d.ours[:n]) || recognizes(d.ours[:n], d.ours) {
				t.Fatalf("seed %d: %v is taken for another history after %d handovers", seed, d.ours, n)
			}
		}
		ours, theirs := d.ours[d.at], d.theirs[d.at]
		at, from := d.ours.Outnumbered(d.theirs)
		if theirs.To < ours.To {
			if fork, _ := d.ours.Fork(Mark{Session: theirs.To}); at >= 0 || fork != ours {
				t.Fatalf("seed %d: %+v: outnumbered at %d, and forked at %v", seed, d, at, fork)
			}
		} else if want := (Mark{Session: ours.From.Session, Index: min(ours.From.Index, theirs.From.Index)}); at != d.at || from != want {
			t.Fatalf("seed %d: %+v: outnumbered at %d from %v, want from %v", seed, d, at, from, want)
		}
	}
}

// After a recovery, nothing that it has seen stops the shard again, and anything further does.
func TestARecoveryAbandonsOnlyWhatItHasSeen(t *testing.T) {
	const first = 1 << 20
	for seed := range uint64(500) {
		d := newDiverged(rand.New(rand.NewPCG(seed, 0)))
		z := Horizon{Marks: slices.Concat(marks(d.ours), marks(d.theirs)), Lineages: []Lineage{d.ours, d.theirs}}
		l := DecodeLineage(z.Continue(slices.Clone(d.ours), first).Row().Value)
		if last := l[len(l)-1]; !last.Imported || last.To != first {
			t.Fatalf("seed %d: the lineage ends with %+v", seed, last)
		}
		open := l.Open()
		if slices.ContainsFunc(l[:d.at], func(h Handover) bool { return h.Accepted }) || recognizes(open, d.theirs) {
			t.Fatalf("seed %d: %+v continues as %+v", seed, d, l)
		}
		far := slices.MaxFunc(z.Marks, func(a, b Mark) int { return int(a.Session) - int(b.Session) })
		for _, beyond := range []Mark{{Session: far.Session, Term: 9, Index: far.Index + 1}, {Session: far.Session + 1}} {
			if _, forked := open.Fork(beyond); !forked {
				t.Fatalf("seed %d: %+v was not seen, and %+v accepts it", seed, beyond, l)
			}
		}
	}
}

package census

import (
	"cmp"
	"fmt"
	"math/bits"
	"slices"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
)

// objectsMax bounds the objects that are named.
const objectsMax = 100

// tally is a count in progress. It is safe for concurrent use.
//
// Invariants of a check that has ended without an error, and so confirms positions and clears warnings:
//   - Every range of stripe ids was compared: their number is a power of two, and all are done.
//   - The stripes that are at risk, lost or unknown are among those that lack pieces, and those among all.
type tally struct {
	began time.Time
	done  chan struct{} // closed when the count has ended
	// kept is the time spent on ranges that the next check need not repeat, and sorting that of the
	// slowest list of rows. Read them after done.
	kept, sorting time.Duration

	mu    sync.Mutex
	found findings
	own   wire.Count
	parts []wire.Count // the latest counts of the shares
}

func newTally(id ashlar.ID) *tally {
	return &tally{began: time.Now(), done: make(chan struct{}), own: wire.Count{ID: id, Began: time.Now().UTC()}}
}

// add changes what was counted here.
func (t *tally) add(f func(*wire.Count)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	f(&t.own)
}

// find changes what was found beyond the count.
func (t *tally) find(f func(*findings)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	f(&t.found)
}

// fail notes that not all rows are compared.
func (t *tally) fail(why string) {
	t.find(func(f *findings) { f.add(findings{Error: why}) })
}

// findings returns what was found. Call it only after the last find: the result shares its maps and slices.
func (t *tally) findings() findings {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.found
}

// check names the invariant that a check violates at its end.
func (t *tally) check() error {
	switch c := t.count(); {
	case t.findings().Error != "":
	case c.Done != c.Ranges || bits.OnesCount(uint(c.Ranges)) != 1:
		return fmt.Errorf("invariant violated: the data check has ended after %d of %d ranges", c.Done, c.Ranges)
	case c.AtRisk+c.Lost+c.Unknown > c.Lacking || c.Lacking > c.Stripes:
		return fmt.Errorf("invariant violated: the data check has %d stripes: %d lack pieces, %d at risk, %d lost, %d unknown",
			c.Stripes, c.Lacking, c.AtRisk, c.Lost, c.Unknown)
	}
	return nil
}

// violated reports whether a check of invariants has failed. The count is then incomplete.
func (c *Census) violated(t *tally, err error) bool {
	if err != nil {
		c.cfg.Log.Error("census: the data check is incomplete", "error", err)
		t.fail(err.Error())
	}
	return err != nil
}

// share prepares for the parts of n hosts.
func (t *tally) share(n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.parts = make([]wire.Count, n)
}

// tell records the latest count of a part.
func (t *tally) tell(part int, p wire.Count) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.parts[part] = p
}

// count returns everything that was counted.
func (t *tally) count() wire.Count {
	t.mu.Lock()
	defer t.mu.Unlock()
	sum := t.own
	sum.Codes, sum.Objects = []wire.CodeCount{}, []wire.CountObject{}
	sum.Silent = append([]string{}, t.own.Silent...)
	sum.UnnamedStripes = nil
	addLists(&sum, t.own)
	for _, p := range t.parts {
		sum.Done += p.Done
		sum.Ranges += p.Ranges
		sum.Stripes += p.Stripes
		sum.Lacking += p.Lacking
		sum.AtRisk += p.AtRisk
		sum.Lost += p.Lost
		sum.Unknown += p.Unknown
		sum.Leftover += p.Leftover
		sum.Young += p.Young
		sum.Unnamed += p.Unnamed
		sum.UnnamedBytes += p.UnnamedBytes
		sum.Pieces += p.Pieces
		sum.Displaced += p.Displaced
		sum.Silent = append(sum.Silent, p.Silent...)
		addLists(&sum, p)
	}
	slices.Sort(sum.Silent)
	sum.Silent = slices.Compact(sum.Silent)
	slices.SortFunc(sum.Codes, func(a, b wire.CodeCount) int { return cmp.Compare(a.Code, b.Code) })
	return sum
}

// addLists adds the lists of one count to another.
func addLists(sum *wire.Count, p wire.Count) {
	for _, c := range p.Codes {
		have := codeOf(sum, c.Code, len(c.Have))
		for n, stripes := range c.Have {
			have[n] += stripes
		}
	}
	for _, o := range p.Objects {
		sum.Objects = nameIfWorse(sum.Objects, o)
	}
	sum.UnnamedStripes = append(sum.UnnamedStripes, p.UnnamedStripes[:min(len(p.UnnamedStripes), objectsMax-len(sum.UnnamedStripes))]...)
}

// nameIfWorse keeps the objectsMax worst stripes in their order. Those that can still be read come last,
// so that they never displace an unreadable one, whatever its code.
func nameIfWorse(named []wire.CountObject, o wire.CountObject) []wire.CountObject {
	readable := func(o wire.CountObject) int {
		if code, err := ashlar.ParseCode(o.Code); err == nil && o.Pieces >= int(code.K) {
			return 1
		}
		return 0
	}
	at, _ := slices.BinarySearchFunc(named, o, func(a, b wire.CountObject) int {
		return cmp.Or(readable(a)-readable(b), a.Pieces-b.Pieces, cmp.Compare(a.Object, b.Object), cmp.Compare(a.Stripe, b.Stripe))
	})
	named = slices.Insert(named, at, o)
	return named[:min(len(named), objectsMax)]
}

// codeOf returns the counters of an erasure code, by the number of pieces found. It adds n if the code is new.
func codeOf(c *wire.Count, code string, n int) []uint64 {
	i := slices.IndexFunc(c.Codes, func(c wire.CodeCount) bool { return c.Code == code })
	if i < 0 {
		i = len(c.Codes)
		c.Codes = append(c.Codes, wire.CodeCount{Code: code, Have: make([]uint64, n)})
	}
	return c.Codes[i].Have
}

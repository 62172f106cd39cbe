package storetest

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/race/racetest"
)

// Rivalry lets each rival run on another gateway before each call of each operation in turn. The two
// results and the rows must be those of one of the two orders in which they run alone.
type Rivalry struct {
	Partitions         int
	Given              Step
	Operations, Rivals map[string]Step
	// MayYield lets an operation also end as Busy, without any effect.
	MayYield bool
	// Afterwards, if set, brings out differences that the description of the rows would not show.
	Afterwards Step
}

func resultOf(err error) string {
	if err == nil {
		return "success"
	}
	return ashlar.KindOf(err).String()
}

func (c Rivalry) Sweep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, max(c.Partitions, 1), c.Given)
		for name, operation := range c.Operations {
			for rivalName, rival := range c.Rivals {
				if failure := c.meet(s, operation, rival); failure != "" {
					t.Errorf("%q with the rival %q %s", name, rivalName, failure)
				}
			}
		}
	})
}

func (c Rivalry) meet(s *Scene, operation, rival Step) (failure string) {
	outcome := func(f *Scene, own, rivals error) string {
		if own != nil {
			f.Response = ""
		}
		if c.Afterwards != nil {
			f.Do(c.Afterwards)
		}
		return fmt.Sprintf("%s %s; the rival: %s\n%s", resultOf(own), f.Response, resultOf(rivals), f.Settled())
	}
	f := s.Fork()
	other := f.Other()
	serial := []string{outcome(f, operation(f), rival(other))}
	f = s.Fork()
	rivals := rival(f.Other())
	serial = append(serial, outcome(f, operation(f), rivals))
	if c.MayYield {
		f = s.Fork()
		serial = append(serial, outcome(f, ashlar.E("test", "", ashlar.Busy, nil), rival(f.Other())))
	}
	for n := int64(2); ; n += racetest.Scaled[int64](1, 5) {
		var count atomic.Int64
		var hit Call
		f = s.Fork()
		other = f.Other()
		f.Calls.Before = func(at Call) error {
			if count.Add(1) == n {
				hit, rivals = at, rival(other)
			}
			return nil
		}
		own := operation(f)
		f.Internals().Background.Wait()
		other.Internals().Background.Wait()
		f.Calls.Before = nil
		if count.Load() < n {
			return ""
		}
		if got := outcome(f, own, rivals); !slices.Contains(serial, got) {
			return fmt.Sprintf("before call %d, %v: %v\n%s\nwant:\n%s\nor:\n%s", n, hit, own, got, serial[0], serial[1])
		}
	}
}

// Contend writes each row again on whose version a commit depends, and counts the commits.
func (s *Scene) Contend() (commits *int) {
	commits = new(int)
	s.Calls.Before = func(c Call) error {
		if c.Txn == nil {
			return nil
		}
		*commits++
		again := &meta.Txn{ID: ashlar.RequestID(ashlar.NewID())}
		for _, cond := range c.Txn.Conds {
			if r, err := s.Meta.Get(s.T.Context(), c.On, cond.Key); err == nil && cond.Kind == meta.CondVersion {
				again.Puts = append(again.Puts, meta.Put{Key: r.Key, Value: r.Value})
			}
		}
		return s.Meta.Commit(s.T.Context(), c.On, again)
	}
	return commits
}

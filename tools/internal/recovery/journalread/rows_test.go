package journalread

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar/daemon/meta"
)

// twoGaps has the changes k1, k3, k4 and k6 after a checkpoint with the row k.
func twoGaps(t *testing.T) *script {
	s := newScript(t)
	s.checkpoint()
	for _, lost := range []bool{false, true, false, false, true, false} {
		r := s.record()
		if lost {
			r.remove()
		}
	}
	return s
}

func TestEachChangeCountsTheGapsBeforeIt(t *testing.T) {
	s := twoGaps(t)
	var got []string
	err := s.read(s.set()).EachChange(t.Context(), func(gaps int, key, _ []byte) error {
		got = append(got, fmt.Sprint(string(key), " after ", gaps))
		return nil
	})
	if want := []string{"k1 after 0", "k3 after 1", "k4 after 1", "k6 after 2"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("the changes are %q, want %q: %v", got, want, err)
	}
}

// Each gap writes all rows, so only the changes that follow the last one are left.
func TestRowsOfAGapReplaceOnlyTheChangesBeforeIt(t *testing.T) {
	s := twoGaps(t)
	sh, got := s.read(s.set()), rows{}
	var asked []int
	opt := Options{SkipGaps: true, InGaps: func(gap int, add func(key, value []byte) error) error {
		asked = append(asked, gap)
		return errors.Join(add([]byte("k"), nil), add([]byte("k4"), []byte{byte(gap)}), add([]byte("k6"), []byte{byte(gap)}))
	}}
	err := sh.Rows(t.Context(), opt, func(r meta.Row) error {
		if r.Key[0] == 'k' {
			got[string(r.Key)] = r.Value
		}
		return nil
	})
	recorded := make([]byte, 50)
	want := rows{"k1": recorded, "k3": recorded, "k4": {1}, "k6": recorded}
	if err != nil || !slices.Equal(asked, []int{0, 1}) || !maps.EqualFunc(got, want, bytes.Equal) {
		t.Errorf("it asks for the gaps %v, and has the rows %q: %v", asked, got, err)
	}
	opt.InGaps = func(int, func(key, value []byte) error) error { return errInjected }
	if err := sh.Rows(t.Context(), opt, func(meta.Row) error { return nil }); !errors.Is(err, errInjected) {
		t.Errorf("with a gap that fails: %v", err)
	}
}

func TestTheBaseRowsAreThoseOfTheCheckpointOrTheReplica(t *testing.T) {
	s := twoGaps(t)
	set := s.set()
	for want, sh := range map[string]*Shard{
		"[k]": s.read(set),
		"[e a lease, which the journal leaves out r]": set.After(t.Context(), modelShard, s.replica(s.session, 1, rows{"r": {}})),
		"[]": set.Remains(t.Context(), modelShard),
	} {
		var keys []string
		err := sh.EachBaseRow(t.Context(), func(r meta.Row) error {
			keys = append(keys, string(r.Key))
			return nil
		})
		if got := fmt.Sprint(keys); err != nil || got != want {
			t.Errorf("the rows are %s, want %s: %v", got, want, err)
		}
	}
}

// The caller may close the disks as soon as a read has failed.
func TestNoReadOutlastsAFailedPassOverTheCheckpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := twoGaps(t)
		set := s.intactSet()
		sh := s.read(set)
		var ended atomic.Bool
		for at, st := range set.streams[sh.base] {
			st.pieces[0].read = func(context.Context) ([]byte, error) {
				if at > 0 {
					time.Sleep(time.Second)
					ended.Store(true)
				}
				return nil, errInjected
			}
		}
		if err := sh.EachBaseRow(t.Context(), func(meta.Row) error { return nil }); !errors.Is(err, errInjected) || !ended.Load() {
			t.Errorf("%v; the second read has ended: %t", err, ended.Load())
		}
	})
}

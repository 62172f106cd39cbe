//go:build integration

package simulation

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/trash"
	"ashlar/placement/health"
	"ashlar/placement/state"
	"ashlar/placement/topology"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
	"ashlar/segment"
	"ashlar/tools/operate"
)

// A gap in the journal that has the replacement of an object's extents.

// gapScripts has what happens to each key before the gap, in it, and after it.
var gapScripts = map[string][3]string{
	"rewritten-before":   {"rewrite", "", ""},
	"rewritten-within":   {"", "rewrite", ""},
	"rewritten-after":    {"", "", "rewrite"},
	"rewritten-tagged":   {"", "rewrite", "tag"},
	"rewritten-retried":  {"", "rewrite", "retry"},
	"overwritten-within": {"", "put", ""},
	"deleted-within":     {"", "delete", ""},
}

// playGapStep does one step of a script. First is the object as it was before all steps.
func (h *histories) playGapStep(step string, first store.Object) (err error) {
	switch key := first.Key; step {
	case "put":
		_, err = h.s3.PutObject(h.ctx, &store.PutRequest{Bucket: bucket, Key: key, Owner: account}, newBody(randomContent(h.fork(), 100)))
	case "delete":
		_, err = h.s3.DeleteObject(h.ctx, bucket, key, "", account, store.Conditions{})
	case "tag":
		_, err = h.s3.SetTags(h.ctx, bucket, key, "", map[string]string{"a": "b"})
	case "rewrite":
		err = h.rewriteKey(key)
	case "retry": // the trash worker writes an entry again if it has freed only a part of it
		put, err := trash.Row(trash.Entry{Bucket: first.Bucket, Key: key, Extents: first.Extents, Dropped: time.Now()})
		if err != nil {
			return err
		}
		return h.rows.Commit(h.ctx, 0, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: []meta.Put{put}})
	}
	return err
}

func (h *histories) rewriteKey(key string) error {
	tasks, err := h.s3.Rewriter().Outdated(h.ctx, 0, nil, meta.ScanRowsMax)
	for _, task := range tasks.List {
		if name, _, _ := row.UserKey(task.At); name == key {
			_, err = task.Run(h.ctx, func(context.Context, topology.Class, []ashlar.Extent) (func(), error) { return func() {}, nil })
			return err
		}
	}
	return fmt.Errorf("%s is not outdated: %v", key, err)
}

// headGapKeys returns the objects of gapScripts that exist.
func (h *histories) headGapKeys() map[string]store.Object {
	objects := map[string]store.Object{}
	for _, key := range slices.Sorted(maps.Keys(gapScripts)) {
		if o, err := h.s3.HeadObject(h.ctx, bucket, key, ""); err == nil {
			objects[key] = o
		} else if !notFound(err) {
			h.t.Errorf("HEAD %s: %v", key, err)
		}
	}
	return objects
}

func (h *histories) piecesOfObject(o store.Object) (n int) {
	h.change(func() {
		for _, x := range o.Extents {
			for s := range x.Stripes(o.Bucket, o.Key, 0, x.Bytes) {
				n += h.countPieces(s, func(d *disk, key segment.Key) bool { return d.pieces[key] != nil })
			}
		}
	})
	return n
}

func (h *histories) requireUnreadableGapKeys(when string, want []string) {
	var got []string
	for _, key := range slices.Sorted(maps.Keys(gapScripts)) {
		if _, content, err := h.fetch(h.gateways[0], &object{key: key}); err != nil || content == nil {
			got = append(got, key)
		}
	}
	if !slices.Equal(got, want) {
		h.t.Errorf("%s, %q cannot be read, want %q", when, got, want)
	}
}

// playAroundGap plays gapScripts, and empties the trash at the end of one of the three periods. It returns the
// objects as they were at first, and the pieces of the journal that have the second period.
func (h *histories) playAroundGap(emptiedIn int) (first map[string]store.Object, gap []*segment.Record) {
	keys := slices.Sorted(maps.Keys(gapScripts))
	for _, key := range keys {
		if err := h.playGapStep("put", store.Object{Key: key}); err != nil {
			h.t.Errorf("PUT %s: %v", key, err)
		}
	}
	first = h.headGapKeys()
	wider := ashlar.Code{K: 1, M: 2}
	if _, err := h.operator.SetClass(h.ctx, state.ClassChange{Name: topology.Standard, Large: wider, Small: wider, AcceptLess: true}); err != nil {
		h.t.Error(err)
	}
	h.wait(reportLag)
	for period := range 3 {
		known := h.pieces("changes")
		for _, key := range keys {
			if err := h.playGapStep(gapScripts[key][period], first[key]); err != nil {
				h.t.Errorf("%s of %s: %v", gapScripts[key][period], key, err)
			}
		}
		if period == emptiedIn {
			h.wait(time.Second) // only earlier entries become due
			if err := trash.EndGrace(h.ctx, h.rows, 0, time.Now()); err != nil {
				h.t.Error(err)
			}
			h.wait(30 * time.Second)
		}
		h.wait(2 * health.JournalLagMax)
		if period == 1 {
			gap = slices.DeleteFunc(h.pieces("changes"), func(r *segment.Record) bool {
				return slices.ContainsFunc(known, func(k *segment.Record) bool { return k.Stripe == r.Stripe })
			})
		}
	}
	return first, gap
}

// The row comes back with its former extents. While those have their pieces, it stays readable. Otherwise the report
// names it, and the pieces that replaced them are kept.
func TestAGapInARewriteLosesNothingSilently(t *testing.T) {
	undone := []string{"deleted-within", "overwritten-within", "rewritten-retried", "rewritten-within"}
	for name, test := range map[string]struct {
		emptiedIn int
		lost      []string
	}{
		"freed before the gap": {0, nil},
		"freed in the gap":     {1, undone},
		"freed after the gap":  {2, undone},
	} {
		t.Run(name, func(t *testing.T) {
			runHistories(t, Shape{Hosts: 3, Zones: 3, Disks: 1, Large: ashlar.Code{K: 1, M: 1}, Small: ashlar.Code{K: 1, M: 1}}, func(h *histories) {
				first, gap := h.playAroundGap(test.emptiedIn)
				last := h.headGapKeys()
				for _, one := range h.hosts {
					h.power(one, 1)
					h.change(one.eraseState)
				}
				h.erase(gap...)
				for _, one := range h.hosts {
					h.power(one, -1)
				}
				h.wait(8 * health.JournalLagMax)
				report, err := h.recoverWith(true)
				if err != nil {
					t.Error(err)
					return
				}
				restored := h.headGapKeys()
				for key := range gapScripts {
					want := last[key]
					if slices.Contains(undone, key) {
						want = first[key]
					}
					if len(want.Extents) == 0 || !slices.Equal(restored[key].Extents, want.Extents) {
						t.Errorf("%s has the extents %v, want %v", key, restored[key].Extents, want.Extents)
					}
				}
				var text strings.Builder
				if err := report.Render(&text); err != nil {
					t.Error(err)
				}
				for key := range gapScripts {
					if named := strings.Contains(text.String(), bucket+"/"+key+": 0 pieces"); named != slices.Contains(test.lost, key) {
						t.Errorf("the report names %s as unreadable: %t\n%s", key, named, &text)
					}
				}
				h.requireUnreadableGapKeys("after the recovery", test.lost)

				h.wait(searchLag)
				cluster := &operate.Cluster{Maps: h.operator.Map, Meta: h.rows, Status: h.operator.Status, Release: h.operator.Release}
				_, err = operate.Do(h.ctx, cluster, operate.GarbageRelease, nil)
				if test.lost == nil && err != nil || test.lost != nil && !ashlar.Is(err, ashlar.Denied) {
					t.Errorf("gc release: %v", err)
				}
				for range garbageNaps {
					h.nap(napMax)
					h.wait(afterNap)
				}
				h.requireUnreadableGapKeys("days later", test.lost)
				for _, key := range undone[1:] { // the first has no later pieces
					if left := h.piecesOfObject(last[key]); (left > 0) != (test.lost != nil) {
						t.Errorf("%d of the later pieces of %s are left", left, key)
					}
				}
			})
		})
	}
}

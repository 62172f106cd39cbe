package store

import (
	"math/rand/v2"
	"strings"
	"testing"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/s3gw/store/row"
)

// The record has a format that version 4 rejects from the first time that compression is on.
func TestCompressionSetting(t *testing.T) {
	r := newRig(t)
	upgrading := New(r.meta, r.stripes, func() *topology.Map {
		m := testMap()
		m.Level = topology.Level4
		return m
	}, Options{CompressNewBuckets: true})
	defer upgrading.Close()
	expect := func(bucket string, on bool, format uint32) {
		t.Helper()
		b, err := r.catalog.LookupFresh(r.ctx, bucket)
		want(t, err, nil)
		if a := accessOf(b); a.Compresses() != on || b.Row.Format != format {
			t.Fatalf("%s: compression is %v in a record of format %d, want %v and %d", bucket, a.Compresses(), b.Row.Format, on, format)
		}
	}
	if err := upgrading.SetCompression(r.ctx, "b", true); !ashlar.Is(err, ashlar.Unavailable) || !strings.Contains(err.Error(), "complete the upgrade") {
		t.Errorf("during an upgrade: %v", err)
	}
	want(t, upgrading.SetCompression(r.ctx, "b", false), nil)
	expect("b", false, row.Format)
	want(t, r.SetCompression(r.ctx, "b", true), nil)
	expect("b", true, row.FormatWithCompression)
	want(t, upgrading.SetCompression(r.ctx, "b", false), nil)
	expect("b", false, row.FormatWithCompression)
	want(t, r.SetCompression(r.ctx, "other", true), ErrNoSuchBucket)

	want(t, upgrading.CreateBucket(r.ctx, "me", "early", ""), nil)
	expect("early", false, row.Format)
	upgraded := New(r.meta, r.stripes, testMap, Options{CompressNewBuckets: true})
	defer upgraded.Close()
	want(t, upgraded.CreateBucket(r.ctx, "me", "late", ""), nil)
	expect("late", true, row.FormatWithCompression)
}

func TestARecordFromBeforeCompressionIsRepaired(t *testing.T) {
	r := newRig(t)
	want(t, r.CreateBucket(r.ctx, "me", "plain", ""), nil)
	text := strings.Repeat("a line of a log\n", 9999)
	r.put(t, "plain", "k", text)
	other := r.branch(t)
	want(t, other.SetCompression(r.ctx, "b", true), nil)
	other.put(t, "b", "k", text)
	r.adopt(t, other, rand.New(rand.NewPCG(1, 0)))
	for _, wanted := range []string{"b", ""} {
		if names, err := MendCompression(r.ctx, r.meta); err != nil || strings.Join(names, " ") != wanted {
			t.Errorf("%v are repaired, want %q: %v", names, wanted, err)
		}
	}
	b, err := r.catalog.Read(r.ctx, "b")
	if want(t, err, nil); b.Compresses() || !b.MayHoldCompressed() || b.Row.Format != row.FormatWithCompression {
		t.Errorf("the record is %v, want compression switched off", b.Row)
	}
}

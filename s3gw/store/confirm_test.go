package store

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/objectdata/rewrites"
	"ashlar/s3gw/internal/objectdata/stripeio"
)

// eventfulStripes calls stored after each write.
type eventfulStripes struct {
	wire.Stripes
	stored func()
}

func (s eventfulStripes) WriteStripes(ctx context.Context, req wire.WriteRequest, body io.Reader) (ashlar.Extent, error) {
	defer s.stored()
	return s.Stripes.WriteStripes(ctx, req, body)
}

func TestWriteAcrossRestoreOfDevices(t *testing.T) {
	content := []byte(strings.Repeat("x", ashlar.MiB+ashlar.MiB/2))
	for _, kind := range []string{"put", "shared put", "part"} {
		for _, when := range []string{"never", "slow body", "new epoch", "repeated commit", "slow commit"} {
			for _, lost := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s, %s, lost %t", kind, when, lost), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) { writeAcrossRestore(t, kind, when, lost, content) })
				})
			}
		}
	}
}

func writeAcrossRestore(t *testing.T, kind, when string, lost bool, content []byte) {
	r, m := newRig(t), testMap()
	r.db.Maps = func() *topology.Map { return m }
	r.put(t, "b", "k", "old")
	id, err := r.CreateUpload(r.ctx, &Upload{Bucket: "b", Key: "k", Owner: "me"})
	want(t, err, nil)

	reads := 0
	r.stripes.beforeRead = func(req wire.ReadRequest) error {
		reads++
		// Only the last data piece of the last stripe shows the loss.
		const cell = 64 * ashlar.KiB
		if lost && req.Off >= ashlar.MiB && req.Off/cell%4 == 3 {
			return ashlar.E("test: read", req.Key, ashlar.NotFound, nil)
		}
		return nil
	}
	r.Store.data.Stripes = eventfulStripes{r.stripes, func() {
		switch when {
		case "slow body":
			time.Sleep(stripeio.ConfirmAfter + time.Second)
		case "new epoch":
			m = testMap()
			m.Epoch++
		}
	}}
	back := time.Now().Add(stripeio.ConfirmAfter + time.Second)
	r.meta.onCommit(func(_ context.Context, _ ashlar.ShardID, _ *meta.Txn, next func() error) error {
		if when == "repeated commit" && time.Now().Before(back) {
			return errLost
		}
		err := next()
		if when == "slow commit" && err == nil {
			time.Sleep(time.Until(back))
		}
		return err
	})

	req := &PutRequest{Bucket: "b", Key: "k", Owner: "me"}
	if kind == "shared put" {
		req.Shared = NewSharedCommits()
	}
	if kind == "part" {
		_, err = r.PutPart(r.ctx, "b", "k", id, 1, body(content))
	} else {
		_, err = r.PutObject(r.ctx, req, body(content))
	}
	switch {
	case when == "never":
		if err != nil || reads > 0 {
			t.Fatalf("a quick write made %d reads, and returned %v", reads, err)
		}
	case !lost:
		if err != nil || reads != 8 {
			t.Fatalf("want one read of each of 8 data pieces, got %d and %v", reads, err)
		}
	case !ashlar.Is(err, ashlar.Unavailable):
		t.Fatalf("want Unavailable, got %v", err)
	case when != "slow commit":
		_, parts, _, err := r.ListParts(r.ctx, "b", "k", id, 0, 1)
		if got := r.read(t, "b", "k"); got != "old" || len(parts) > 0 || err != nil {
			t.Fatalf("the write was committed: %d bytes, %d parts, %v", len(got), len(parts), err)
		}
	}
}

func TestOnlyDisturbancesMakeWritesRead(t *testing.T) {
	const slow = 2 * stripeio.ConfirmAfter
	for name, tt := range map[string]struct {
		lasts                  time.Duration
		epochs                 ashlar.Epoch
		disturbances           uint64
		blindBefore, blindThen bool
		reads                  bool
	}{
		"slow":                          {lasts: slow},
		"groups move":                   {epochs: 1},
		"slow while groups move":        {lasts: slow, epochs: 3},
		"quick restore":                 {disturbances: 1, reads: true},
		"quick without a quorum":        {blindBefore: true, blindThen: true},
		"slow without a quorum":         {lasts: slow, blindBefore: true, blindThen: true, reads: true},
		"slow until the quorum returns": {lasts: slow, blindBefore: true, reads: true},
		"slow until the quorum is lost": {lasts: slow, blindThen: true, reads: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r, m := newRig(t), testMap()
				count, blind, reads := uint64(4), tt.blindBefore, false
				r.db.Maps = func() *topology.Map { return m }
				r.data.Disturbances = func() (uint64, bool) { return count, !blind }
				r.stripes.beforeRead = func(wire.ReadRequest) error {
					reads = true
					return nil
				}
				r.Store.data.Stripes = eventfulStripes{r.stripes, func() {
					time.Sleep(tt.lasts)
					m = testMap()
					m.Epoch += tt.epochs
					count, blind = count+tt.disturbances, tt.blindThen
				}}
				if r.put(t, "b", "k", "content"); reads != tt.reads {
					t.Fatalf("the write read its stripes: %t, want %t", reads, tt.reads)
				}
			})
		})
	}
}

func TestRewriteAcrossRestoreOfDevices(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newClassRig(t)
		o := r.put(t, "b", "k", "content")
		b, err := r.catalog.Lookup(r.ctx, "b")
		want(t, err, nil)
		found, err := r.txns.ReadCurrent(r.ctx, b.PartitionOf("k"), "k")
		want(t, err, nil)
		r.written = func(*memExtent) { time.Sleep(stripeio.ConfirmAfter + time.Second) }
		readBack := false
		r.stripes.beforeRead = func(req wire.ReadRequest) error {
			if req.Extents[0] == o.Extents[0] {
				return nil
			}
			if readBack {
				return errLost
			}
			readBack = true
			return nil
		}
		class, _ := r.m.Class("WARM")
		_, err = r.rewrites.RewriteBatch(r.ctx, b, "k", &rewrites.Swap{Found: found, Label: "WARM", Positions: []int{0}}, class, admitAll)
		if !readBack || !ashlar.Is(err, ashlar.Unavailable) {
			t.Fatalf("want Unavailable after the copy was read back, got %v", err)
		}
		if got := r.read(t, "b", "k"); got != "content" {
			t.Fatalf("got %q", got)
		}
	})
}

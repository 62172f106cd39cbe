package stripeio_test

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
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/internal/storetest/faketest"
	"ashlar/s3gw/store"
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
	r, m := NewRig(t), ClusterMap()
	r.Internals().DB.Maps = func() *topology.Map { return m }
	r.Put(t, "b", "k", "old")
	id, err := r.CreateUpload(r.Ctx, &store.Upload{Bucket: "b", Key: "k", Owner: "me"})
	Want(t, err, nil)

	reads := 0
	r.Stripes.BeforeRead = func(req wire.ReadRequest) error {
		reads++
		// Only the last data piece of the last stripe shows the loss.
		const cell = 64 * ashlar.KiB
		if lost && req.Off >= ashlar.MiB && req.Off/cell%4 == 3 {
			return ashlar.E("test: read", req.Key, ashlar.NotFound, nil)
		}
		return nil
	}
	r.Store.Internals().Data.Stripes = eventfulStripes{r.Stripes, func() {
		switch when {
		case "slow body":
			time.Sleep(stripeio.ConfirmAfter + time.Second)
		case "new epoch":
			m = ClusterMap()
			m.Epoch++
		}
	}}
	back := time.Now().Add(stripeio.ConfirmAfter + time.Second)
	r.Meta.OnCommit(func(_ context.Context, _ ashlar.ShardID, _ *meta.Txn, next func() error) error {
		if when == "repeated commit" && time.Now().Before(back) {
			return ErrLost
		}
		err := next()
		if when == "slow commit" && err == nil {
			time.Sleep(time.Until(back))
		}
		return err
	})

	req := &store.PutRequest{Bucket: "b", Key: "k", Owner: "me"}
	if kind == "shared put" {
		req.Shared = store.NewSharedCommits()
	}
	if kind == "part" {
		_, err = r.PutPart(r.Ctx, "b", "k", id, 1, Body(content))
	} else {
		_, err = r.PutObject(r.Ctx, req, Body(content))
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
		_, parts, _, err := r.ListParts(r.Ctx, "b", "k", id, 0, 1)
		if got := r.Read(t, "b", "k"); got != "old" || len(parts) > 0 || err != nil {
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
				r, m := NewRig(t), ClusterMap()
				count, blind, reads := uint64(4), tt.blindBefore, false
				r.Internals().DB.Maps = func() *topology.Map { return m }
				r.Internals().Data.Disturbances = func() (uint64, bool) { return count, !blind }
				r.Stripes.BeforeRead = func(wire.ReadRequest) error {
					reads = true
					return nil
				}
				r.Store.Internals().Data.Stripes = eventfulStripes{r.Stripes, func() {
					time.Sleep(tt.lasts)
					m = ClusterMap()
					m.Epoch += tt.epochs
					count, blind = count+tt.disturbances, tt.blindThen
				}}
				r.Put(t, "b", "k", "content")
				if reads != tt.reads {
					t.Fatalf("the write read its stripes: %t, want %t", reads, tt.reads)
				}
			})
		})
	}
}

func TestRewriteAcrossRestoreOfDevices(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := NewClassRig(t)
		o := r.Put(t, "b", "k", "content")
		b, err := r.Internals().Catalog.Lookup(r.Ctx, "b")
		Want(t, err, nil)
		found, err := r.Internals().Txns.ReadCurrent(r.Ctx, b.PartitionOf("k"), "k")
		Want(t, err, nil)
		r.Written = func(*faketest.Extent) { time.Sleep(stripeio.ConfirmAfter + time.Second) }
		readBack := false
		r.Stripes.BeforeRead = func(req wire.ReadRequest) error {
			if req.Extents[0] == o.Extents[0] {
				return nil
			}
			if readBack {
				return ErrLost
			}
			readBack = true
			return nil
		}
		class, _ := r.Map.Class("WARM")
		_, err = r.Internals().Rewrites.RewriteBatch(r.Ctx, b, "k", &rewrites.Swap{Found: found, Label: "WARM", Positions: []int{0}}, class, AdmitAll)
		if !readBack || !ashlar.Is(err, ashlar.Unavailable) {
			t.Fatalf("want Unavailable after the copy was read back, got %v", err)
		}
		if got := r.Read(t, "b", "k"); got != "content" {
			t.Fatalf("got %q", got)
		}
	})
}

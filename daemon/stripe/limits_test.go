package stripe

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/internal/memdisks"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

func TestStripesAreAsLongAsMemoryAndDisksAllow(t *testing.T) {
	const size, small = ashlar.MiB, 128 * ashlar.KiB
	large, copies := ashlar.Code{K: 2, M: 2}, ashlar.Code{K: 1, M: 2}
	tagged := wire.WriteRequest{Bytes: 1 << 30, TagBytes: 16}
	withTags := func(n uint32) uint32 { return uint32(tagged.WithTags(uint64(n))) }
	needWithTags, gathered := weight(large, int(withTags(size))), buffer.Size(int(withTags(size)))
	type limits struct{ stripe, small uint32 }
	for name, c := range map[string]struct {
		req       wire.WriteRequest
		memory    int64
		set, want limits
	}{
		"just enough":               {wire.WriteRequest{Bytes: size}, 2 * size, limits{size, small}, limits{size, small}},
		"a byte less":               {wire.WriteRequest{Bytes: size}, 2*size - 1, limits{size, small}, limits{size / 2, small}},
		"a short body":              {wire.WriteRequest{Bytes: size / 2}, size, limits{size, small}, limits{size, small}},
		"a small body":              {wire.WriteRequest{Bytes: small}, small, limits{size, small}, limits{size, small}},
		"an unknown length":         {wire.WriteRequest{Bytes: -1}, 3*size - 1, limits{size, small}, limits{size / 2, small}},
		"an empty body":             {wire.WriteRequest{}, 4096, limits{size, small}, limits{size, small}},
		"never below brief bodies":  {wire.WriteRequest{Bytes: size}, 1, limits{size, 0}, limits{wire.BriefBytesMax, 0}},
		"full stripes stay large":   {wire.WriteRequest{Bytes: size}, size, limits{size, size / 2}, limits{size / 2, size / 4}},
		"small stripes stay small":  {wire.WriteRequest{Bytes: size}, size / 2, limits{size, size}, limits{size / 2, size}},
		"tags":                      {tagged, needWithTags, limits{size, small}, limits{withTags(size), withTags(small)}},
		"no memory for tags":        {tagged, needWithTags - 1, limits{size, small}, limits{size, withTags(small)}},
		"tags of an unknown length": {wire.WriteRequest{Bytes: -1, TagBytes: 16}, needWithTags + gathered - 1, limits{size, small}, limits{size, withTags(small)}},
		"tags of small stripes":     {tagged, 1 << 30, limits{size, size}, limits{size, size}},
		"no disk takes the tags":    {tagged, 1 << 30, limits{2 * pieceBytesMax, 0}, limits{2 * pieceBytesMax, 0}},
	} {
		share := buffer.NewPool().Share(c.memory)
		coordinator := &Coordinator{cfg: Config{Memory: &Memory{Write: share, BriefWrite: share}}}
		class := topology.Class{Large: large, Small: copies, StripeBytes: c.set.stripe, SmallMax: c.set.small}
		if e := coordinator.newUpload(t.Context(), &topology.Map{}, class, c.req, nil).ext; (limits{e.StripeBytes, e.SmallMax}) != c.want {
			t.Errorf("%s: stripes of %d bytes, small up to %d; want %v", name, e.StripeBytes, e.SmallMax, c.want)
		}
	}
}

// Each change happens when the body is read for the second stripe, or for the end.
func TestAnUploadThatCannotEndProperlyFails(t *testing.T) {
	for _, announced := range []int64{2 * grantedStripe, -1} {
		for name, c := range map[string]struct {
			change func(*receiver)
			is     error
		}{
			"the map is gone":   {func(r *receiver) { r.unformed.Store(true) }, errNotFormed},
			"the host stops":    {func(r *receiver) { r.c.Close(context.Background()) }, errClosing},
			"it takes too long": {func(*receiver) { time.Sleep(UploadMax + 1) }, errTooLong},
		} {
			for stripes := range 3 { // before the change
				withUploads(t, name, grantedStripe, func(t *testing.T, r *receiver) {
					data := make([]byte, 2*grantedStripe)
					change := onRead(func() { synctest.Wait(); c.change(r) })
					body := io.MultiReader(bytes.NewReader(data[:stripes*grantedStripe]), change, bytes.NewReader(data[stripes*grantedStripe:]))
					_, err := r.c.WriteStripes(t.Context(), wire.WriteRequest{Key: "k", Bytes: announced}, body)
					if c.is == errClosing && stripes == 2 { // its pieces are durable
						wantKind(t, "after the last stripe", err, noError)
					} else if !ashlar.Is(err, ashlar.Unavailable) && !ashlar.Is(err, ashlar.Busy) || stripes == 0 && !errors.Is(err, c.is) {
						t.Errorf("announced as %d, after %d stripes: %v", announced, stripes, err)
					}
					synctest.Wait()
					if uploads, _ := r.c.UnderWay(); uploads != 0 || r.c.cfg.Memory.Write.Used()+r.c.cfg.Memory.BriefWrite.Used() != 0 {
						t.Errorf("%d uploads are under way, or buffers have leaked", uploads)
					}
				})
			}
		}
	}
	withReceiver(t, "without a map", func(t *testing.T, r *receiver) {
		r.unformed.Store(true)
		_, err := r.c.WriteStripes(t.Context(), wire.WriteRequest{Bytes: 1}, &countingReader{})
		wantKind(t, "a write", err, ashlar.Unavailable)
	})
}

func TestAnUploadThatGetsNoMemoryReadsNothing(t *testing.T) {
	for _, announced := range []int64{ashlar.MiB, -1} {
		withUploads(t, "", ashlar.MiB, func(t *testing.T, r *receiver) {
			share := r.c.cfg.Memory.Write
			defer share.TryLease(share.Budget()).Close()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			body := &countingReader{}
			if _, err := r.c.WriteStripes(ctx, wire.WriteRequest{Bytes: announced}, body); !ashlar.Is(err, ashlar.Busy) || body.n > 0 {
				t.Errorf("announced as %d: %v after %d reads", announced, err, body.n)
			}
		})
	}
}

func TestAStripeNeedsAsManyLiveDisksAsPieces(t *testing.T) {
	c := memdisks.New(4, []topology.DiskNum{0, 1, 2})
	s := ashlar.Stripe{Code: grantedExtent.Large}
	c.SetState(topology.DiskFailed, 0)
	if canReach(c.Map(), s, 3) != nil || canReach(c.Map(), s, 4) == nil {
		t.Error("three of four disks are up")
	}
	c.SetState(topology.DiskFailed, 1, 2)
	if canReach(c.Map(), s, 2) == nil {
		t.Error("one disk is up")
	}
}

func TestHandoffDisksOfTheSameMediumComeFirst(t *testing.T) {
	c := memdisks.New(9, []topology.DiskNum{0, 1, 2})
	c.Edit(func(m *topology.Map) {
		m.Tables, m.Disks[5].Medium = []topology.Table{{Medium: topology.MediumSSD}}, topology.MediumSSD
	})
	for n := range byte(20) {
		f := &flight{m: c.Map(), stripe: ashlar.Stripe{ID: ashlar.StripeID{n}}, states: make([]pieceState, 3)}
		if got, _ := f.nextHandoffDisk(0); got != 5 {
			t.Errorf("stripe %d is handed off to disk %d", n, got)
		}
	}
}

// troubled is the hosts of a gateway, of which one lags and one cannot be dialled.
type troubled struct {
	*writingGateway
	lags, unknown atomic.Uint32
}

func (h *troubled) Lags(id ashlar.HostID) bool { return uint32(id) == h.lags.Load() }

func (h *troubled) Creator(id ashlar.HostID) (wire.PieceCreator, error) {
	if uint32(id) == h.unknown.Load() {
		return nil, errCut
	}
	return h.writingGateway.Creator(id)
}

func TestWhichUploadsAGatewayWritesItself(t *testing.T) {
	withWriter(t, 12, 8*ashlar.MiB, func(t *testing.T, k *cluster, g *writingGateway) {
		hosts := &troubled{writingGateway: g}
		g.Writer.hosts = hosts
		want := func(when string, req wire.WriteRequest, direct bool) {
			t.Helper()
			if _, accepted, _ := g.TryWrite(t.Context(), req, failing{errCut}); accepted != direct {
				t.Errorf("%s: direct is %t", when, accepted)
			}
		}
		k.edit(func(m *topology.Map) { m.Settings.SmallMax = 0 })
		usual, epoch := wire.WriteRequest{Bytes: testStripe}, k.m.Load().Epoch
		for bytes, direct := range map[int64]bool{
			-1: false, 0: false, testStripe / directFraction: false, testStripe/directFraction + 1: true,
			directStripesMax * testStripe: true, directStripesMax*testStripe + 1: false,
		} {
			want("by its length", wire.WriteRequest{Bytes: bytes}, direct)
		}
		want("with the gateway's map", wire.WriteRequest{Bytes: testStripe, Epoch: epoch}, true)
		want("with a newer map", wire.WriteRequest{Bytes: testStripe, Epoch: epoch + 1}, false)
		hosts.lags.Store(3)
		want("while a host lags", usual, false)
		hosts.lags.Store(0)
		g.paused.Store(new(time.Now()))
		time.Sleep(directPause - 1)
		want("during a pause", usual, false)
		time.Sleep(time.Nanosecond)
		want("after it", usual, true)
		k.edit(func(m *topology.Map) { m.Settings.Large = ashlar.Code{K: 1, M: 2} })
		want("copies", usual, false)
	})
}

func TestAGatewayAsksLaggingHostsLastAndOfflineOnesNever(t *testing.T) {
	withWriter(t, 12, 8*ashlar.MiB, func(t *testing.T, k *cluster, g *writingGateway) {
		hosts := &troubled{writingGateway: g}
		g.Writer.hosts = hosts
		hosts.lags.Store(2)
		hosts.unknown.Store(3)
		k.edit(func(m *topology.Map) { m.Hosts[0].State = topology.HostDown })
		d := &directUpload{w: g.Writer, grant: wire.NewGrant(ashlar.BucketID{}, "k", grantedExtent)}
		d.grant.Extent.Write = 0 // it begins at the first host
		if got := d.helpers(); !slices.Equal(got, []ashlar.HostID{3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 2}) {
			t.Errorf("in the order %v", got)
		}
		if err := d.send(t.Context(), 3, &wire.NewPiece{}); err != errCut {
			t.Errorf("a piece for a host that cannot be dialled: %v", err)
		}
		var asked []ashlar.HostID
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		g.link = func(_ context.Context, to ashlar.HostID, _ *wire.NewPiece) error {
			asked = append(asked, to)
			return errCut
		}
		if err := d.report(ctx, wire.UploadReport{}, reportHostsMax, reportTimeout); err == nil || !slices.Equal(asked, []ashlar.HostID{4, 5, 6}) {
			t.Errorf("a report went to %v: %v", asked, err)
		}
		stop()
		asked = nil
		if d.report(ctx, wire.UploadReport{}, reportHostsMax, reportTimeout) == nil || asked != nil {
			t.Errorf("the report of a caller that is gone went to %v", asked)
		}
	})
}

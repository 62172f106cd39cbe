package stripe

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
)

func expecting(n int) wire.WriteRequest {
	return wire.WriteRequest{Key: "k", Bytes: -1, Expected: int64(n), Ack: wire.AckAll}
}

// eachWriter runs a test with a gateway's and a coordinator's way to write.
func eachWriter(t *testing.T, test func(*testing.T, *cluster, func(wire.WriteRequest, io.Reader) (ashlar.Extent, error))) {
	withWriter(t, 12, 8*ashlar.MiB, func(t *testing.T, k *cluster, g *writingGateway) {
		test(t, k, func(req wire.WriteRequest, body io.Reader) (ashlar.Extent, error) {
			ext, accepted, err := g.TryWrite(t.Context(), req, body)
			if !accepted {
				t.Fatalf("%+v is not written directly", req)
			}
			return ext, err
		})
	})
	withWriter(t, 12, 8*ashlar.MiB, func(t *testing.T, k *cluster, _ *writingGateway) {
		test(t, k, func(req wire.WriteRequest, body io.Reader) (ashlar.Extent, error) {
			return k.c.WriteStripes(t.Context(), req, body)
		})
	})
}

func TestAnExpectedLengthGivesTheExtentOfTheRealOne(t *testing.T) {
	const small = ashlar.KiB // a quarter of the cluster's limit
	all := randomBytes(3*testStripe, 1)
	eachWriter(t, func(t *testing.T, k *cluster, write func(wire.WriteRequest, io.Reader) (ashlar.Extent, error)) {
		for _, expected := range []int{testStripe / 2, testStripe - 1, testStripe, testStripe + small, 2*testStripe + 9} {
			req := expecting(expected)
			limit := int(req.BytesMax())
			for i, size := range []int{0, 1, small, small + 1, testStripe, testStripe + 1, expected - 1, expected, expected + 1, limit} {
				if size > limit {
					continue
				}
				data, before := all[:size], k.stored()
				ext, err := write(req, []func(io.Reader) io.Reader{iotest.HalfReader, iotest.DataErrReader}[i%2](bytes.NewReader(data)))
				if err != nil {
					t.Fatalf("%d bytes, %d expected: %v", size, expected, err)
				}
				pieces := k.stored() - before
				want, err := write(wire.WriteRequest{Key: "k", Bytes: testStripe, Ack: wire.AckAll}, bytes.NewReader(all[:testStripe]))
				want.Write, want.Bytes, want.SmallMax = ext.Write, uint64(size), small
				if size <= small {
					want.Small = want.SmallCode()
				}
				for s := range want.Stripes(ashlar.BucketID{}, "k", 0, want.Bytes) {
					pieces -= s.Code.Pieces()
				}
				if err != nil || ext != want || pieces != 0 {
					t.Fatalf("%d expected: %+v with %d pieces too many, want %+v: %v", expected, ext, pieces, want, err)
				}
				if size > 0 {
					k.mustRead(t, "k", data, 0, size, ext)
				}
			}
		}
		if missed := k.reported(); len(missed) > 0 {
			t.Errorf("%v queued for repair", missed)
		}
	})
}

func TestShrinkingNeverCostsSpace(t *testing.T) {
	withWriter(t, 12, 8*ashlar.MiB, func(t *testing.T, k *cluster, _ *writingGateway) {
		raw := func(size, expected int) int {
			req := wire.WriteRequest{Key: "k", Bytes: int64(size), Expected: int64(expected)}
			ext, err := k.c.WriteStripes(t.Context(), req, bytes.NewReader(make([]byte, size)))
			if err != nil {
				t.Fatal(err)
			}
			code := ext.Stripe(ashlar.BucketID{}, "k", 0).Code
			return size * code.Pieces() / int(code.K)
		}
		for _, content := range []int{4096, 4097, 8000} {
			for _, size := range []int{1, 1024, 1025, 4095} {
				if shrunk, whole := raw(size, content), raw(content, 0); shrunk > whole {
					t.Errorf("%d bytes take %d, and shrunk to %d they take %d", content, whole, size, shrunk)
				}
			}
		}
		if got := raw(1024, 8000); got != 3*1024 {
			t.Errorf("a tiny body takes %d bytes, want three copies", got)
		}
	})
}

func TestAFailedBodyOfExpectedLengthLeavesNothing(t *testing.T) {
	all, broken := randomBytes(4*testStripe, 2), errors.New("wrong digest")
	eachWriter(t, func(t *testing.T, k *cluster, write func(wire.WriteRequest, io.Reader) (ashlar.Extent, error)) {
		for _, expected := range []int{testStripe / 2, 2 * testStripe, 2*testStripe + 100} {
			req := expecting(expected)
			limit := int(req.BytesMax())
			for _, size := range []int{0, expected / 2, expected - 1, expected, expected + 1, limit} {
				if _, err := write(req, iotest.DataErrReader(io.MultiReader(bytes.NewReader(all[:size]), failing{broken}))); err != broken {
					t.Errorf("a body that fails after %d of %d bytes: %v", size, expected, err)
				}
			}
			for _, size := range []int{limit + 1, len(all)} {
				if _, err := write(req, bytes.NewReader(all[:size])); !ashlar.Is(err, ashlar.Invalid) {
					t.Errorf("%d bytes with a limit of %d: %v", size, limit, err)
				}
			}
		}
		if missed := k.reported(); k.stored() > 0 || len(missed) > 0 {
			t.Errorf("%d pieces are left, %v queued", k.stored(), missed)
		}
	})
}

func TestHostsLearnTheRealLengthOfMissedPieces(t *testing.T) {
	withWriter(t, 12, 8*ashlar.MiB, func(t *testing.T, k *cluster, g *writingGateway) {
		k.disks[1].set(fault{dead: true})
		req := expecting(5 * testStripe)
		req.Ack = wire.AckQuorum
		if _, _, err := g.TryWrite(t.Context(), req, bytes.NewReader(make([]byte, testStripe+100))); err != nil {
			t.Fatal(err)
		}
		k.reported()
		var got [][2]int
		for _, m := range k.missed {
			got = append(got, [2]int{int(m.StripeBytes), int(m.Code.K)})
		}
		slices.SortFunc(got, func(a, b [2]int) int { return b[0] - a[0] }) // the stripes are written in parallel
		if want := [][2]int{{testStripe, 8}, {100, 1}}; !slices.Equal(got, want) {
			t.Errorf("lengths and data pieces of the stripes to repair: %v, want %v", got, want)
		}
	})
}

func TestACompressedBodyMayArriveMoreSlowly(t *testing.T) {
	withWriter(t, 12, 8*ashlar.MiB, func(t *testing.T, k *cluster, _ *writingGateway) {
		for _, c := range []struct {
			req    wire.WriteRequest
			rate   int64 // bytes a second
			crawls bool
		}{
			{expecting(ashlar.GiB), crawlBytesPerSecond / 10, false},
			{expecting(ashlar.GiB), 0, true},
			{wire.WriteRequest{Bytes: -1}, crawlBytesPerSecond / 10, true},
			{wire.WriteRequest{Bytes: ashlar.MiB, Expected: ashlar.GiB}, crawlBytesPerSecond / 10, true},
		} {
			m, class := k.c.class(t.Context(), k.m.Load(), c.req)
			r, began := &k.c.newUpload(t.Context(), m, class, c.req, nil).receiving, time.Now()
			r.begin(began)
			r.bytes.Store(100 * c.rate)
			if got := r.crawls(began.Add(100 * time.Second)); got != c.crawls {
				t.Errorf("%+v: crawls is %t", c, got)
			}
		}
	})
}

func TestAnOpenGrantLeavesOnlyTheLengthOpen(t *testing.T) {
	withWriter(t, 12, 8*ashlar.MiB, func(t *testing.T, k *cluster, g *writingGateway) {
		var own atomic.Pointer[wire.Grant]
		g.link = func(_ context.Context, _ ashlar.HostID, p *wire.NewPiece) error {
			if p != nil {
				own.Store(new(p.Grant))
			}
			return nil
		}
		other := k.write(t, "k", make([]byte, 100))
		if _, _, err := g.TryWrite(t.Context(), expecting(testStripe), bytes.NewReader(make([]byte, 100))); err != nil || !own.Load().Valid() {
			t.Fatal(err)
		}
		for name, change := range map[string]func(*wire.Grant){
			"upload":      func(g *wire.Grant) { g.Extent.Write = other.Write },
			"key":         func(g *wire.Grant) { g.Key += "x" },
			"part":        func(g *wire.Grant) { g.Extent.Part++ },
			"code":        func(g *wire.Grant) { g.Extent.Large.M++ },
			"stripe size": func(g *wire.Grant) { g.Extent.StripeBytes *= 2 },
		} {
			grant := *own.Load()
			change(&grant)
			if grant.Valid() {
				t.Errorf("valid for another %s", name)
			}
		}
	})
}

package stripe

import (
	"bytes"
	"testing"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// An older release cannot read an extent with wide cells.
func TestOnlyExtentsWithCellsHaveWideOnes(t *testing.T) {
	const smallMax = 1000
	for name, c := range map[string]struct {
		large ashlar.Code
		bytes int
		wide  bool
	}{
		"coded":         {grantedExtent.Large, smallMax + 1, true},
		"just small":    {grantedExtent.Large, smallMax, false},
		"always copied": {grantedExtent.Small, smallMax + 1, false},
	} {
		withUploads(t, name, grantedStripe, func(t *testing.T, r *receiver) {
			r.Edit(func(m *topology.Map) {
				m.Settings.Large, m.Settings.SmallMax, m.Settings.WideCells = c.large, smallMax, true
			})
			if e, err := r.write(int64(c.bytes), wire.AckAll, bytes.NewReader(make([]byte, c.bytes))); err != nil || e.WideCells() != c.wide {
				t.Errorf("%+v, %v", e, err)
			}
		})
	}
}

func TestTheLayoutOfBodiesAtTheLimits(t *testing.T) {
	layout := func(memory int64, stripeBytes uint32, req wire.WriteRequest) ashlar.Extent {
		share := buffer.NewPool().Share(memory)
		c := &Coordinator{cfg: Config{Memory: &Memory{Write: share, BriefWrite: share}}}
		class := topology.Class{Large: grantedExtent.Large, Small: grantedExtent.Small, StripeBytes: stripeBytes, Table: 1, SmallTable: 2}
		return c.newUpload(t.Context(), &topology.Map{}, class, req, nil).ext
	}
	// An empty body has a known length: it needs no memory to gather a stripe.
	empty := wire.WriteRequest{TagBytes: 16}
	wide := uint32(empty.WithTags(ashlar.MiB))
	if e := layout(weight(grantedExtent.Large, int(wide)), ashlar.MiB, empty); e.StripeBytes != wide || e.Table != 2 {
		t.Errorf("an empty body: %+v", e)
	}
	const longest = 2 * pieceBytesMax // of a 2+1 stripe
	tagged := wire.WriteRequest{Bytes: 1 << 30, TagBytes: 16}
	content := uint64(longest)
	for tagged.WithTags(content) > longest {
		content -= 16
	}
	if e := layout(1<<30, uint32(content), tagged); e.StripeBytes != longest {
		t.Errorf("pieces that just fit a disk with their tags: %+v", e)
	}
}

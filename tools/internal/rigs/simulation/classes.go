package simulation

import (
	"context"
	"fmt"
	"io"
	"slices"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/state"
	"ashlar/placement/topology"
	"ashlar/s3gw/store"
)

// otherClass gets every second object once it is defined.
const otherClass = "OTHER"

// classed sends half of the writes to otherClass.
type classed struct{ wire.Stripes }

func (s classed) WriteStripes(ctx context.Context, req wire.WriteRequest, body io.Reader) (ashlar.Extent, error) {
	if req.Class == "" && req.Bytes%2 == 1 {
		req.Class = otherClass
	}
	return s.Stripes.WriteStripes(ctx, req, body)
}

// storedAs reports whether an object has the erasure codes and the table of a class. The rewrite
// job decides that with Class.Holds, so the checker must not.
func storedAs(class topology.Class, o store.Object) bool {
	for _, x := range o.Extents {
		for s := range x.Stripes(o.Bucket, o.Key, 0, x.Bytes) {
			code, table := class.Large, class.Table
			if s.Bytes <= x.SmallMax {
				code = class.Small
				if x.Bytes < uint64(x.StripeBytes) {
					table = class.SmallTable
				}
			}
			if s.Code != code || x.Table != table {
				return false
			}
		}
	}
	return true
}

// someCode returns a code for which the disks that the cluster began with suffice. After the
// faults it has at least so many again.
func (w *world) someCode(c choice, codes ...ashlar.Code) ashlar.Code {
	disks := w.shape.Hosts * w.shape.Disks
	return oneOf(c.Rand, slices.DeleteFunc(codes, func(code ashlar.Code) bool { return code.Pieces() > disks })...)
}

func (w *world) someCodes(c choice, name string) state.ClassChange {
	change := state.ClassChange{Name: name, AcceptLess: true}
	change.Large = w.someCode(c, ashlar.Code{K: 2, M: 1}, ashlar.Code{K: 2, M: 2}, ashlar.Code{K: 3, M: 2}, ashlar.Code{K: 4, M: 2},
		ashlar.Code{K: 3, M: 3}, ashlar.Code{K: 6, M: 3}, ashlar.Code{K: 8, M: 4})
	if c.IntN(3) == 0 {
		change.Small = w.someCode(c, ashlar.Code{K: 1, M: 1}, ashlar.Code{K: 1, M: 2}, ashlar.Code{K: 1, M: 3})
	}
	return change
}

// changeCode gives a class wider or narrower erasure codes. Stored objects keep theirs.
func (w *world) changeCode(c choice) string {
	return w.setClass(c, w.someCodes(c, oneOf(c.Rand, w.operator.Map().Classes()...).Name))
}

// addClass defines otherClass. Every disk is an SSD, so that medium only gives its small objects
// a table of their own.
func (w *world) addClass(c choice) string {
	change := w.someCodes(c, otherClass)
	change.Create = true
	if c.IntN(2) == 0 {
		change.SmallMedium = new(topology.MediumSSD)
	}
	return w.setClass(c, change)
}

func (w *world) setClass(c choice, change state.ClassChange) string {
	if _, err := w.operator.SetClass(w.ctx, change); err != nil {
		return ""
	}
	w.requests(w.fork(), 6, eventPace)
	w.spreadSoon(c)
	return fmt.Sprintf("%s gets %v", change.Name, change)
}

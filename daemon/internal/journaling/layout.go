package journaling

import (
	"ashlar"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/meta/replica"
	"ashlar/placement/topology"
)

const (
	// stripeMin is a length that fits the smallest segment as a copy. Stripes up to it are always stored as copies.
	stripeMin = 16 * ashlar.KiB
	// The longest stripes of changes and of checkpoints.
	changeMax = 256 * ashlar.KiB
	extentMax = 4 * ashlar.MiB
)

// layout is how a session cuts and encodes. Every stripe survives as many lost disks as the better
// of the cluster's two codes, and no piece is longer than one of an object.
type layout struct {
	copies      ashlar.Code
	changeBytes int
	extent      ashlar.Extent // the template of checkpoints and maps, without a length
}

func layoutOf(set topology.Settings) layout {
	l := layout{copies: set.JournalCopies()}
	piece := max(set.StripeBytes/uint32(set.Large.K), min(set.SmallMax, set.StripeBytes)/uint32(set.Small.K))
	l.changeBytes = int(min(max(piece, stripeMin), changeMax))
	l.extent = ashlar.Extent{
		Write: ashlar.JournalWrite, StripeBytes: min(max(set.StripeBytes, stripeMin), extentMax), SmallMax: stripeMin, Large: set.Large, Small: l.copies,
	}
	if set.Large.M < l.copies.M || set.Large.M > 4*set.Large.K {
		l.extent.StripeBytes, l.extent.Large = uint32(l.changeBytes), l.copies
	}
	return l
}

// cut divides a record into stripes. Each has space for a header of headerBytes, and only the last is shorter than size.
func cut(rows replica.Rows, size, headerBytes int, h journal.Header, store func(journal.Header, []byte) error) error {
	b := make([]byte, headerBytes, ashlar.KiB)
	for h.First = true; !h.Last; h.First = false {
		var err error
		if b, err = rows(b, size); err != nil {
			return err
		}
		n := min(len(b), size)
		h.Last = n == len(b)
		if err := store(h, b[:n]); err != nil {
			return err
		}
		b = append(b[:headerBytes], b[n:]...)
	}
	return nil
}

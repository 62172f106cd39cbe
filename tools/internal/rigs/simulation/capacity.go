package simulation

import (
	"cmp"
	"slices"

	"ashlar/placement/health"
	"ashlar/segment/format"
)

// contentAt is the content of a disk in one of its states.
type contentAt struct {
	sequence uint64
	used     int64
	held     []health.Held
}

// content is what the heartbeat says of the disk's pieces.
func (d *disk) content() []health.Held {
	if d.counted.sequence == d.sequence && d.counted.used == d.used {
		return d.counted.held
	}
	var all []health.Held
	for _, r := range d.pieces {
		kind := health.Held{Table: r.Stripe.Table(), Code: r.Code, Journal: r.Stripe.IsJournal()}
		at := slices.IndexFunc(all, func(h health.Held) bool { return compareKinds(h, kind) == 0 })
		if at < 0 {
			at, all = len(all), append(all, kind)
		}
		all[at].Pieces++
		all[at].RecordBytes += uint64(space(r))
		if !kind.Journal { // recordOverhead includes the footer entry, which the status adds to the report
			all[at].RecordBytes -= format.EntryBytes
		}
		all[at].StripeBytes += uint64(r.StripeBytes)
	}
	slices.SortFunc(all, compareKinds)
	d.counted = contentAt{d.sequence, d.used, all}
	return all
}

func compareKinds(a, b health.Held) int {
	if a.Journal != b.Journal {
		return map[bool]int{true: 1, false: -1}[a.Journal]
	}
	return cmp.Or(cmp.Compare(a.Table, b.Table), cmp.Compare(a.Code.K, b.Code.K), cmp.Compare(a.Code.M, b.Code.M))
}

package segment

import (
	"slices"
	"sync"

	"ashlar"
	"ashlar/segment/format"
)

// Held sums the live pieces of one erasure code in one table of placement groups.
type Held struct {
	Table uint8
	Code  ashlar.Code
	// Journal: they are the metadata journal's.
	Journal bool
	Pieces  int64
	// RecordBytes is their part of Usage.Used. StripeBytes has the length of the stripe for each piece.
	RecordBytes, StripeBytes int64
}

// content is what the live pieces are. It has a few kinds, so a search is quicker than a map.
type content struct {
	sync.Mutex
	kinds []Held
}

func (c *content) reset() {
	c.Lock()
	defer c.Unlock()
	c.kinds = nil
}

func (c *content) account(changes []change) {
	c.Lock()
	defer c.Unlock()
	for i := range changes {
		r, sign := &changes[i].row, changes[i].sign
		if r.Type != format.Piece {
			continue
		}
		table, journal := r.Stripe.Table(), r.Stripe.IsJournal()
		at := slices.IndexFunc(c.kinds, func(h Held) bool { return h.Table == table && h.Code == r.Code && h.Journal == journal })
		if at < 0 {
			at, c.kinds = len(c.kinds), append(c.kinds, Held{Table: table, Code: r.Code, Journal: journal})
		}
		h := &c.kinds[at]
		h.Pieces += sign
		h.RecordBytes += sign * r.TotalBytes()
		h.StripeBytes += sign * int64(r.StripeBytes)
	}
}

// Content returns the kinds of pieces that the log has. It reads counters only. The caller may keep the result.
func (l *Log) Content() []Held {
	l.content.Lock()
	defer l.content.Unlock()
	return slices.DeleteFunc(slices.Clone(l.content.kinds), func(h Held) bool { return h.Pieces <= 0 || h.RecordBytes <= 0 || h.StripeBytes < 0 })
}

package census

// A source has only a few stripes of each page of the disks, so it is asked for many pages at once.

import (
	"context"
	"fmt"
	"slices"

	"ashlar"
	"ashlar/daemon/internal/expected"
	"ashlar/internal/parallel"
)

const (
	// aheadMax is how many stripes of a range all sources together list at once.
	aheadMax = 1 << 17
	// pageRowsMax bounds those of one page, and so the pieces that the disks list for it.
	pageRowsMax = 2 * holderListMax
)

// readAhead has what each source has listed of a range, from the current page on.
type readAhead []listed

type listed struct {
	stripes []expected.Stripe
	ended   bool
}

// rows returns the next stripes that rows refer to, starting at from. The result has all that are before
// end. End equals to once the range is exhausted. From must not decrease between calls with one readAhead.
func (s *share) rows(ctx context.Context, ahead *readAhead, from, to ashlar.StripeID) (all []row, end ashlar.StripeID) {
	end = to
	if s.merge == nil || len(s.merge.Sources) == 0 {
		return nil, end
	}
	sources := s.merge.Sources
	if *ahead == nil {
		*ahead = make(readAhead, len(sources))
	}
	each := min(max(pageRowsMax/len(sources), pageMin), pageMax)
	var low []int // the sources that have less than a page left
	for i := range *ahead {
		l := &(*ahead)[i]
		for len(l.stripes) > 0 && from != (ashlar.StripeID{}) && before(l.stripes[0].ID, from) {
			l.stripes = l.stripes[1:]
		}
		if !l.ended && len(l.stripes) < each {
			low = append(low, i)
		}
	}
	parallel.Each(hostsAtOnce, slices.All(low), func(_, i int) { s.refill(ctx, sources[i], &(*ahead)[i], from, to) })
	for i, l := range *ahead {
		page := l.stripes[:min(len(l.stripes), each)]
		for _, st := range page {
			all = append(all, row{st, sources[i]})
		}
		// If a source has more, the page ends at its last stripe: a later one would seem to have no row.
		if (!l.ended || len(page) < len(l.stripes)) && before(page[len(page)-1].ID, end) {
			end = page[len(page)-1].ID
		}
	}
	return all, end
}

// refill appends a source's next stripes, which begin with the last one that it has listed.
func (s *share) refill(ctx context.Context, src source, l *listed, from, to ashlar.StripeID) {
	if last := len(l.stripes) - 1; last >= 0 {
		from, l.stripes = l.stripes[last].ID, l.stripes[:last]
	}
	r, _ := s.fetch(ctx, src, request{Page: &pageRequest{From: from, To: to, Max: aheadMax / len(s.merge.Sources)}})
	page, err := expected.Decode(r.Page)
	if err == nil && r.More && len(page) < 2 {
		err = fmt.Errorf("the list of host %v does not advance", src.Host)
	}
	if err != nil {
		s.drop(src, err)
	}
	l.stripes = append(l.stripes, page...)
	l.ended = !r.More || err != nil
}

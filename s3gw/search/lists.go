package search

import (
	"context"
	"math"
	"slices"
	"strings"

	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// list is the objects that meet one condition, by key.
type list struct {
	head []byte // of its rows; nil once all are read
	read []Match
}

// span is rows of the index that are not in the order of their objects' keys.
type span struct{ start, end []byte }

// plan returns lists of objects. The matches are the objects that are in all of them and that the request
// admits. It returns none if the index does not help.
func (s *slot) plan(ctx context.Context) (lists []*list, err error) {
	for _, t := range s.req.terms {
		l := &list{head: termHead(t.kind, t.name, t.value)}
		if t.anyValue {
			name := termHead(t.kind, t.name)
			if l, err = s.sorted(ctx, s.share.heldBytes/len(s.req.terms), span{name, row.Successor(name)}); l == nil {
				return nil, err
			}
		}
		lists = append(lists, l)
	}
	if class := s.req.class; class != "" && class != standard {
		lists = append(lists, &list{head: termHead(kindClass, "", class)})
	}
	if len(lists) > 0 {
		return lists, nil
	}
	l, err := s.sorted(ctx, s.share.heldBytes, s.req.spans()...)
	if l == nil {
		return nil, err
	}
	return []*list{l}, nil
}

// spans are those of the conditions on size and time.
func (r *Request) spans() (spans []span) {
	if r.sizeMin > 0 || r.sizeMax < math.MaxUint64 {
		spans = append(spans, span{sizeHead(r.sizeMin), row.Successor(sizeHead(r.sizeMax))})
	}
	if !r.until.IsZero() {
		spans = append(spans, span{timeHead(r.since), row.Successor(timeHead(r.until))})
	} else if !r.since.IsZero() {
		spans = append(spans, span{timeHead(r.since), []byte{kindTime + 1}})
	}
	return spans
}

// sorted reads spans in turns and returns the first that ends; nil if none does within the bytes.
func (s *slot) sorted(ctx context.Context, leftBytes int, spans ...span) (*list, error) {
	found := make([][]Match, len(spans))
	for i := 0; len(spans) > 0 && leftBytes > 0; i = (i + 1) % len(spans) {
		page, next, err := scan(ctx, s.sub, spans[i].start, spans[i].end, s.share.pageRows)
		if err != nil {
			return nil, err
		}
		for _, m := range page {
			leftBytes -= matchBytes + len(m.Key)
			if s.req.admits(m) {
				found[i] = append(found[i], m)
			}
		}
		spans[i].start = next
		if next == nil {
			slices.SortFunc(found[i], byKey)
			return &list{read: found[i]}, nil
		}
	}
	return nil, nil
}

func byKey(a, b Match) int { return strings.Compare(a.Key, b.Key) }

func scan(ctx context.Context, sub *store.Subscription, start, end []byte, limit int) (found []Match, next []byte, err error) {
	page, err := sub.Scan(ctx, start, end, limit)
	found = make([]Match, len(page.Rows))
	for i := 0; i < len(found) && err == nil; i++ {
		found[i], err = decodeRow(page.Rows[i].Key, page.Rows[i].Value)
	}
	return found, page.Next, err
}

// seek returns the first object of a list from s.from on, nil if there is none.
func (s *slot) seek(ctx context.Context, l *list) (*Match, error) {
	for len(l.read) > 0 && l.read[0].Key < s.from {
		l.read = l.read[1:]
	}
	if len(l.read) == 0 && l.head != nil {
		end := row.Successor(slices.Concat(l.head, []byte(s.req.prefix)))
		page, next, err := scan(ctx, s.sub, slices.Concat(l.head, []byte(s.from)), end, s.share.pageRows)
		if err != nil {
			return nil, err
		}
		l.read = page
		if next == nil {
			l.head = nil
		}
	}
	if len(l.read) == 0 {
		return nil, nil
	}
	return &l.read[0], nil
}

// intersect moves s.from on by about a page, and returns what all lists have in that range. Each list
// skips to where another one stands, so the shortest decides the cost.
func (s *slot) intersect(ctx context.Context) (found []Match, err error) {
	for range s.share.pageRows {
		var m *Match
		agreed := true
		for i, l := range s.lists {
			if m, err = s.seek(ctx, l); m == nil {
				s.ended = true
				return found, err
			}
			agreed = agreed && (i == 0 || m.Key == s.from)
			s.from = m.Key
		}
		if agreed {
			s.from += "\x00"
			if s.req.admits(*m) {
				found = append(found, *m)
			}
		}
	}
	return found, nil
}

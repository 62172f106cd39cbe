package segment

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"ashlar"
	"ashlar/segment/format"
)

// sampleChoice is the number of pieces from which each one of a sample is chosen.
const sampleChoice = 64

// sampler makes each sample differ from the last.
type sampler struct {
	mu    sync.Mutex
	next  ashlar.StripeID // where the walk over the index continues
	calls int
}

// Sample reads the headers of up to n distinct stored pieces that are spread over the device, others
// at each call. It counts those that are intact, and those whose place holds other bytes. A header on a
// bad block is neither. Kinds: Unavailable, Internal (the index).
func (l *Log) Sample(ctx context.Context, n int) (intact, lost int, err error) {
	keys, err := l.chooseSample(n)
	if err != nil {
		return 0, 0, err
	}
	for _, key := range keys {
		err := l.located("sample", key, func(x *row) error {
			_, err := l.readHeader(ctx, x)
			return err
		})
		switch {
		case err == nil:
			intact++
		case isBadBlock(err) || ashlar.Is(err, ashlar.NotFound):
		case ashlar.Is(err, ashlar.Corrupt):
			lost++
		default:
			return intact, lost, err
		}
	}
	return intact, lost, nil
}

// chooseSample sorts the next pieces of the index by their place, and takes one of each nth of them.
func (l *Log) chooseSample(n int) ([]Key, error) {
	s := &l.sampler
	s.mu.Lock()
	defer s.mu.Unlock()
	rows, err := l.piecesFrom(s.next, n*sampleChoice)
	if err != nil || len(rows) == 0 {
		return nil, err
	}
	s.next = rows[len(rows)-1].Stripe
	s.calls++
	slices.SortFunc(rows, func(a, b row) int {
		return cmp.Or(cmp.Compare(a.segment, b.segment), cmp.Compare(a.Offset, b.Offset))
	})
	keys := make([]Key, min(n, len(rows)))
	for i := range keys {
		part := rows[i*len(rows)/len(keys) : (i+1)*len(rows)/len(keys)]
		keys[i] = part[s.calls%len(part)].key()
	}
	return keys, nil
}

// piecesFrom returns up to n stored pieces from a stripe on. After the last stripe it continues with the first.
func (l *Log) piecesFrom(from ashlar.StripeID, n int) ([]row, error) {
	l.use.RLock()
	defer l.use.RUnlock()
	if l.closed {
		return nil, l.fail("sample", "", ashlar.Unavailable, errClosed)
	}
	var rows []row
	add := func(x *row, old bool) (bool, error) {
		if len(rows) < n && !old && x.Type == format.Piece {
			rows = append(rows, *x)
		}
		return len(rows) < n, nil
	}
	err := l.index.rowsFrom(from, add)
	if err == nil {
		err = l.index.rows(func(x *row, old bool) (bool, error) {
			if slices.Compare(x.Stripe[:], from[:]) >= 0 {
				return false, nil
			}
			return add(x, old)
		})
	}
	return rows, l.wrapIndex("sample", "", err)
}

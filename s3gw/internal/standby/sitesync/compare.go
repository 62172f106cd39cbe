package sitesync

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/parallel"
	"ashlar/s3gw/internal/replication/transfer"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/store/row"
)

// All subjects of a site are in one order. The first byte of a position names its section: the
// records of deleted access keys, buckets, identities, and versions.
var (
	sections      = []byte{row.KindAudit, row.KindBucket, row.KindIdentity, row.KindObject}
	firstPosition = sections[:1]
	sectionsOf    = map[writegate.Lane][]byte{writegate.Identities: {row.KindAudit, row.KindIdentity}, writegate.Buckets: {row.KindBucket}, writegate.Objects: {row.KindObject}}
)

const (
	listRows = 1000
	// scanAhead is how many entries a scan logs before it waits for the lanes.
	scanAhead = 4096
)

// list returns a page of the items after a position, within that position's section. last is the position where it
// stopped, or nil at the end of the section.
func (s *Service) list(ctx context.Context, after, until []byte) (items []writegate.Item, last []byte, err error) {
	switch {
	case len(after) == 0:
		return nil, nil, errors.New("a listing has no position")
	case after[0] == row.KindBucket:
		return s.objects.ListBuckets(ctx, after, listRows)
	case after[0] == row.KindObject:
		return s.objects.ListVersions(ctx, after, until, listRows)
	}
	return s.identities.List(ctx, after, listRows)
}

// pairing has the items of both sites at one position. One of them may be nil.
type pairing struct {
	here, there *writegate.Item
	result      transfer.Result
}

func (p pairing) item() *writegate.Item {
	if p.here != nil {
		return p.here
	}
	return p.there
}

func (p pairing) differs() bool { return p.result != transfer.Equal }

// onlyNotesDiffer reports whether the sites agree on a version, except for the notes of bucket replication.
func (p pairing) onlyNotesDiffer() bool {
	return !p.differs() && p.here != nil && p.there != nil && !bytes.Equal(p.here.Notes, p.there.Notes)
}

var byDigest = transfer.Comparison[writegate.Item]{
	Position: func(item *writegate.Item) string { return string(item.Position) },
	Agree:    func(here, there *writegate.Item) bool { return bytes.Equal(here.Digest, there.Digest) },
}

// compare lists a page at both sites. next is the position for the next page, or nil at the end.
func (s *Service) compare(ctx context.Context, st *state, after []byte) (page []pairing, next []byte, err error) {
	here, next, err := s.list(ctx, after, nil)
	if err != nil {
		return nil, nil, err
	}
	rep, err := s.call(ctx, st, opList, request{After: after, Until: next, Mark: st.Scan != nil})
	if err != nil {
		return nil, nil, err
	}
	if rep.Last != nil && (next == nil || bytes.Compare(rep.Last, next) < 0) {
		next = rep.Last
	}
	for found, err := range byDigest.Pairs(transfer.ListingOf(here), transfer.ListingOf(rep.Items)) {
		if err != nil {
			return nil, nil, err
		}
		p := pairing{found.Here, found.There, found.Result}
		if next != nil && bytes.Compare(p.item().Position, next) > 0 {
			break
		}
		page = append(page, p)
	}
	if i := bytes.IndexByte(sections, after[0]) + 1; next == nil && i < len(sections) {
		next = sections[i : i+1]
	}
	return page, next, nil
}

// scan logs every subject on which the sites differ, from where the last one has stopped.
func (s *sender) scan(ctx context.Context) error {
	st, err := s.own(ctx, nil)
	if err != nil || st.Scan == nil {
		return err
	}
	// A change to a subject that the scan has already passed must reach the log.
	if err := s.setGates(ctx, st); err != nil {
		return err
	}
	for logged := 0; st.Scan != nil; {
		page, next, err := s.compare(ctx, st, st.Scan)
		if err != nil {
			return err
		}
		var own []writegate.Item
		for _, p := range page {
			if p.here != nil {
				own = append(own, *p.here)
			}
		}
		if err := s.markBuckets(ctx, own); err != nil {
			return err
		}
		page = slices.DeleteFunc(page, func(p pairing) bool { return !p.differs() && !p.onlyNotesDiffer() })
		if err := s.logAll(ctx, page); err != nil {
			return err
		}
		from := st.Scan
		st, err = s.own(ctx, func(st *state) error {
			if bytes.Equal(st.Scan, from) {
				st.Scan = next
			}
			return nil
		})
		if err != nil {
			return err
		}
		logged += len(page)
		// Objects need their buckets.
		if logged >= scanAhead || logged > 0 && bytes.Equal(next, []byte{row.KindObject}) {
			if err := s.awaitLanes(ctx); err != nil {
				return err
			}
			logged = 0
		}
	}
	return nil
}

// markBuckets makes the writes to the buckets among the items pass the gates. A scan does that at
// both sites: a standby lacks marks if it was recovered, or was a primary whose scan did not end.
func (s *Service) markBuckets(ctx context.Context, items []writegate.Item) error {
	return parallel.Try(atOnce, len(items), func(i int) error {
		if items[i].Lane() != writegate.Buckets {
			return nil
		}
		return s.objects.Pair(ctx, string(items[i].Row[1:]))
	})
}

func (s *Service) logAll(ctx context.Context, page []pairing) error {
	txn, now := &meta.Txn{}, s.now()
	for _, p := range page {
		if p.onlyNotesDiffer() {
			txn.Puts = append(txn.Puts, p.here.Object.Noted(now))
			continue
		}
		txn.Puts = append(txn.Puts, p.item().Changed(now))
		if p.here != nil && p.there != nil && !bytes.Equal(p.here.LogKey(), p.there.LogKey()) {
			txn.Puts = append(txn.Puts, p.there.Changed(now))
		}
	}
	if len(txn.Puts) == 0 {
		return nil
	}
	return s.rows.Commit(ctx, 0, txn)
}

// awaitLanes returns when each lane has made a pass.
func (s *sender) awaitLanes(ctx context.Context) error {
	now := s.now()
	behind := func(l *lane) bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.passed.Before(now)
	}
	for slices.ContainsFunc(s.lanes, behind) {
		if err := ashlar.Sleep(ctx, pollEvery/4); err != nil {
			return err
		}
	}
	return nil
}

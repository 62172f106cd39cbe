package split

import (
	"context"
	"errors"
	"unicode/utf8"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/store/row"
)

// Where the range of a partition's keys is divided.

var ErrOneKey = ashlar.E("store: partition", "", ashlar.Invalid, errors.New("it has fewer than two keys, so its range cannot be divided: split it by hash"))

// middle returns a short key that has about half of a partition's versions before it.
// Errors: ErrOneKey.
func (s *Splitter) middle(ctx context.Context, pt metadb.Partition) ([]byte, error) {
	// One key can have millions of versions, and BeginDue asks again and again.
	keys := metadb.Under(pt.Header(row.KindObject), 2)
	keys.KeysOnly, keys.Collapse = true, []meta.Collapse{{Delim: []byte{0}, From: row.HeaderBytes}}
	if page, err := s.DB.ScanIn(ctx, pt, keys); err != nil {
		return nil, err
	} else if len(page.Rows) < 2 && page.Next == nil {
		return nil, ErrOneKey
	}
	h, _, _, err := s.Quotas.ReadHolding(ctx, pt)
	if err != nil {
		return nil, err
	}
	keys.Limit, keys.Collapse = int(min(h.Held.Objects/2+2, meta.ScanRowsMax)), nil
	var below, above string
	var passed int64
	for r, err := range s.DB.In(pt).Rows(ctx, keys) {
		if err != nil {
			return nil, err
		}
		if key, _, _ := row.UserKey(r.Key); key != above {
			below, above = above, key
			if below != "" && passed >= h.Held.Objects/2 {
				break
			}
		}
		passed++
	}
	if below == "" {
		return nil, ErrOneKey
	}
	return separator(below, above), nil
}

// separator returns the shortest prefix of above, in whole characters, that is greater than below.
func separator(below, above string) []byte {
	n := 1
	for above[:n] <= below || n < len(above) && !utf8.RuneStart(above[n]) {
		n++
	}
	return []byte(above[:n])
}

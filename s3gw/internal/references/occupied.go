package references

import (
	"context"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/metadb"
	"ashlar/s3gw/store/row"
)

// OccupiedRows is the length of a page in the search for slots with rows.
const OccupiedRows = 64

// occupied returns the slots of a shard that have parts, versions or guards. It reads them in that
// order, as a guarded walk does. So a walk of another slot under guard 0 would have found nothing.
func (r *Finder) occupied(ctx context.Context, shard ashlar.ShardID) (map[row.Slot]bool, error) {
	found := map[row.Slot]bool{}
	for _, kind := range []byte{row.KindPart, row.KindObject, row.KindGuard} {
		scan := meta.Scanner(func(ctx context.Context, req meta.ScanRequest) (meta.ScanPage, error) {
			page, err := r.scanner(shard)(ctx, req)
			if pt, _, ok := row.CutHeader(page.Next); ok { // its other rows tell nothing new
				found[pt] = true
				if page.Next = row.Successor(pt.Header(kind)); page.Next[0] != kind {
					page.Next = nil
				}
			}
			return page, err
		})
		req := metadb.Under([]byte{kind}, OccupiedRows)
		req.KeysOnly = true
		for rw, err := range scan.Rows(ctx, req) {
			if err != nil {
				return nil, err
			}
			if pt, _, ok := row.CutHeader(rw.Key); ok {
				found[pt] = true
			}
		}
	}
	return found, nil
}

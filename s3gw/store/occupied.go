package store

import (
	"context"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

// occupiedRows is the length of a page in the search for slots with rows.
const occupiedRows = 64

// occupied returns the slots of a shard that have parts, versions or guards. It reads them in that
// order, as a guarded walk does. So a walk of another slot under guard 0 would have found nothing.
func (r *References) occupied(ctx context.Context, shard ashlar.ShardID) (map[row.Slot]bool, error) {
	found := map[row.Slot]bool{}
	for _, kind := range []byte{row.KindPart, row.KindObject, row.KindGuard} {
		scan := meta.Scanner(func(ctx context.Context, req meta.ScanRequest) (meta.ScanPage, error) {
			page, err := r.scanner(shard)(ctx, req)
			if sl, _, ok := row.CutHeader(page.Next); ok { // its other rows tell nothing new
				found[sl] = true
				if page.Next = row.Successor(sl.Header(kind)); page.Next[0] != kind {
					page.Next = nil
				}
			}
			return page, err
		})
		req := under([]byte{kind}, occupiedRows)
		req.KeysOnly = true
		for rw, err := range scan.Rows(ctx, req) {
			if err != nil {
				return nil, err
			}
			if sl, _, ok := row.CutHeader(rw.Key); ok {
				found[sl] = true
			}
		}
	}
	return found, nil
}

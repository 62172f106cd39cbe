package striperefs

import (
	"context"

	"github.com/zeebo/xxh3"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/store/row"
)

// OccupiedRows is the length of a page in the search for slots with rows.
const OccupiedRows = 64

// filterWordsMax gives a slotFilter 1 MiB.
const filterWordsMax = 1 << 17

// slotFilter is a set of slots with a memory limit: one bit for each hash. It has every slot that was added. It
// has others too, the more the fuller it is.
type slotFilter [filterWordsMax]uint64

func slotHash(shard ashlar.ShardID, slot row.Slot) uint64 {
	return xxh3.HashSeed(slot.Bucket[:], uint64(shard)<<8|uint64(slot.Slot))
}

func filterBit(shard ashlar.ShardID, slot row.Slot) (word, bit uint64) {
	hash := slotHash(shard, slot)
	return hash / 64 % filterWordsMax, 1 << (hash % 64)
}

func (f *slotFilter) add(shard ashlar.ShardID, slot row.Slot) {
	word, bit := filterBit(shard, slot)
	f[word] |= bit
}

func (f *slotFilter) mayHave(shard ashlar.ShardID, slot row.Slot) bool {
	word, bit := filterBit(shard, slot)
	return f[word]&bit != 0
}

// addOccupied adds the slots of a shard that have parts, versions or guards. It reads them in that
// order, as a guarded walk does. So a walk of another slot under guard 0 would have found nothing.
func (r *Finder) addOccupied(ctx context.Context, shard ashlar.ShardID, found *slotFilter) error {
	for _, kind := range []byte{row.KindPart, row.KindObject, row.KindGuard} {
		scan := meta.Scanner(func(ctx context.Context, req meta.ScanRequest) (meta.ScanPage, error) {
			page, err := r.scanner(shard)(ctx, req)
			if pt, _, ok := row.CutHeader(page.Next); ok { // its other rows tell nothing new
				found.add(shard, pt)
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
				return err
			}
			if pt, _, ok := row.CutHeader(rw.Key); ok {
				found.add(shard, pt)
			}
		}
	}
	return nil
}

package quotas

import (
	"context"
	"encoding/binary"
	"math"
	"slices"
	"sync"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/store/row"
)

// Quota bounds the bytes and the versions of a bucket; 0 is no bound.
type Quota struct {
	// Bytes of all versions and of the parts of uploads.
	Bytes uint64
	// Objects counts all versions, delete markers included. A delete is never
	// rejected, so markers may pass the bound.
	Objects uint64
}

// Of reads the quota in a bucket's record.
func Of(m *row.Quota) Quota { return Quota{Bytes: m.GetBytes(), Objects: m.GetObjects()} }

// Amount is what a transaction adds to a partition, or what a partition holds.
type Amount struct{ Bytes, Objects int64 }

func (g Amount) Plus(o Amount) Amount { return Amount{g.Bytes + o.Bytes, g.Objects + o.Objects} }

var (
	byteCounters   = []byte{row.CountBytes, row.CountOtherBytes, row.CountPartBytes}
	ObjectCounters = []byte{row.CountObjects, row.CountOthers}
)

// Note adds the value n of one of a partition's counters to the bytes or the objects, whichever it counts.
func (g *Amount) Note(counter byte, n int64) {
	if slices.Contains(byteCounters, counter) {
		g.Bytes += n
	}
	if slices.Contains(ObjectCounters, counter) {
		g.Objects += n
	}
}

// growthOf is what a transaction adds.
func growthOf(txn *meta.Txn) (g Amount) {
	for _, a := range txn.Adds {
		if len(a.Key) == row.HeaderBytes+1 {
			g.Note(a.Key[row.HeaderBytes], a.Delta)
		}
	}
	return g
}

// Limits is the limit row of a partition: the most bytes and objects that it may hold, and the id of the call of
// Distribute that wrote the row. The stored order, bytes first, is that of the sums in Guard's condition.
type Limits struct {
	Amount
	By ashlar.ID
}

// Pinned is the limit that rejects every transaction that adds to a partition.
var Pinned = Amount{math.MinInt64, math.MinInt64}

func (l *Limits) Encode() []byte {
	b := binary.LittleEndian.AppendUint64(nil, uint64(l.Bytes))
	return append(binary.LittleEndian.AppendUint64(b, uint64(l.Objects)), l.By[:]...)
}

func DecodeLimits(r *meta.Row) (l Limits, err error) {
	if len(r.Value) != 16+len(l.By) {
		return l, ashlar.E("store: limit", "", ashlar.Corrupt, nil)
	}
	l.Bytes, l.Objects = int64(binary.LittleEndian.Uint64(r.Value)), int64(binary.LittleEndian.Uint64(r.Value[8:]))
	copy(l.By[:], r.Value[16:])
	return l, nil
}

// limited remembers which partitions have a limit row. It is only a hint. If it misses a partition, Guard's
// condition fails and the write is repeated. If it has one too many, the condition finds no limit to exceed.
type limited struct {
	mu    sync.Mutex
	slots map[row.Slot]bool // guarded by mu
}

func (c *limited) has(pt metadb.Partition) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.slots[pt.Slot]
}

func (c *limited) saw(pt metadb.Partition) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.slots == nil || len(c.slots) >= catalog.CacheMax {
		c.slots = map[row.Slot]bool{}
	}
	c.slots[pt.Slot] = true
}

// Guard appends to a transaction the condition that the partition stays within its limits, and returns the position
// of that condition. If the transaction adds neither bytes nor objects, it appends nothing and returns -1.
func (s *Service) Guard(txn *meta.Txn, pt metadb.Partition) int {
	g := growthOf(txn)
	if g.Bytes <= 0 && g.Objects <= 0 {
		return -1
	}
	cond := meta.Cond{Key: pt.Counter(row.CountLimit), Kind: meta.CondAbsent}
	if s.limited.has(pt) {
		cond.Kind = meta.CondWithin
		for _, counters := range [][]byte{byteCounters, ObjectCounters} {
			var keys [][]byte
			for _, counter := range counters {
				keys = append(keys, pt.Counter(counter))
			}
			cond.Sums = append(cond.Sums, keys)
		}
	}
	txn.Conds = append(txn.Conds, cond)
	return len(txn.Conds) - 1
}

// MakeSpace tries to raise the limit of a partition for a transaction that Guard's condition rejected.
// nil says that it is worth another try, ErrQuota that the bucket is full.
func (s *Service) MakeSpace(ctx context.Context, b *catalog.Bucket, pt metadb.Partition, txn *meta.Txn) error {
	if !s.limited.has(pt) {
		s.limited.saw(pt)
		return nil
	}
	need := growthOf(txn)
	b, err := s.Catalog.LookupFresh(ctx, b.Name)
	if err != nil {
		return err
	}
	// Unlike Distribute, reading the counters blocks no other write. So the writes to a full bucket end here.
	held, err := s.Catalog.Usage(ctx, b)
	if err != nil {
		return err
	}
	if q := Of(b.Row.Quota); q != (Quota{}) && q.free(Amount{held.Bytes + held.OtherBytes + held.PartBytes, held.Objects + held.Others}).Lacks(need) {
		return storeerr.ErrQuota
	}
	select { // a write that waited here usually finds that its limit was raised
	case s.distributing <- struct{}{}:
		defer func() { <-s.distributing }()
	case <-ctx.Done():
		return ashlar.E("store: quota", b.Name, ashlar.Unavailable, ctx.Err())
	}
	if h, _, ok, err := s.ReadHolding(ctx, pt); err != nil || !ok || !h.Amount.Lacks(h.Held.Plus(need)) {
		return err
	}
	enough, err := s.Distribute(ctx, b, pt, need)
	if err == nil && !enough {
		err = storeerr.ErrQuota
	}
	return err
}

// free is what may be added to a bucket that holds that much.
func (q Quota) free(held Amount) Amount {
	free := Amount{math.MaxInt64, math.MaxInt64}
	if q.Bytes != 0 {
		free.Bytes = int64(q.Bytes) - held.Bytes
	}
	if q.Objects != 0 {
		free.Objects = int64(q.Objects) - held.Objects
	}
	return free
}

// Lacks reports whether need does not fit.
func (g Amount) Lacks(need Amount) bool { return need.Bytes > g.Bytes || need.Objects > g.Objects }

// Redistribute gives the partitions of a bucket new limits, from its quota and what they hold now.
// Without a quota it removes the limits.
func (s *Service) Redistribute(ctx context.Context, b *catalog.Bucket) error {
	return s.Catalog.Located(ctx, b, func(b *catalog.Bucket) error {
		_, err := s.Distribute(ctx, b, b.Partition(0), Amount{})
		return err
	})
}

// Distribute divides the free space of a bucket among its partitions, so that needy can grow by need, and
// reports whether there was enough for that. Without a quota it removes the limits.
func (s *Service) Distribute(ctx context.Context, b *catalog.Bucket, needy metadb.Partition, need Amount) (enough bool, err error) {
	s = s.With(s.DB.Fence())
	for n := range metadb.AttemptsMax {
		me := Limits{Amount: Pinned, By: ashlar.NewID()}
		err := b.EachPartition(func(pt metadb.Partition) error {
			err := s.DB.CommitIn(ctx, pt, &meta.Txn{
				Conds: []meta.Cond{{Key: pt.Header(row.KindOpen), Kind: meta.CondExists}},
				Puts:  []meta.Put{{Key: pt.Counter(row.CountLimit), Value: me.Encode()}},
			})
			if _, _, closed := metadb.ConditionAt(err); closed {
				return s.Catalog.Revive(ctx, b)
			}
			return err
		})
		if err != nil {
			return false, err
		}
		// The quota is read after the limits are pinned. Whoever changes it later also distributes later.
		fresh, err := s.Catalog.Read(ctx, b.Name)
		if err == nil && (!fresh.Exists() || fresh.ID != b.ID) {
			err = storeerr.ErrNoSuchBucket
		}
		if err != nil {
			return false, err
		}
		enough, done, err := s.distributePinned(ctx, b, Of(fresh.Row.Quota), me.By, needy, need)
		if err != nil || done {
			return enough, err
		}
		if metadb.Backoff.Sleep(ctx, n) != nil {
			break
		}
	}
	return false, ashlar.E("store: quota", b.Name, ashlar.Busy, storeerr.ErrContended)
}

// distributePinned replaces the pins that were written under the id by with new limits. done is false if another
// call of Distribute has replaced one of those pins.
func (s *Service) distributePinned(ctx context.Context, b *catalog.Bucket, q Quota, by ashlar.ID, needy metadb.Partition, need Amount) (enough, done bool, err error) {
	slots := b.Partitions()
	held, versions := make([]Amount, len(slots)), make([]uint64, len(slots))
	var sum Amount
	for i, pt := range slots {
		l, version, ok, err := s.ReadHolding(ctx, pt)
		if err != nil || !ok || l.By != by {
			return false, false, err
		}
		held[i], versions[i] = l.Held, version
		sum = sum.Plus(l.Held)
	}
	free := q.free(sum)
	enough = !free.Lacks(need)
	err = b.EachPartition(func(pt metadb.Partition) error {
		i := pt.Number
		txn := &meta.Txn{Conds: []meta.Cond{{Key: pt.Counter(row.CountLimit), Kind: meta.CondVersion, Version: versions[i]}}}
		switch {
		case q == (Quota{}):
			txn.Deletes = [][]byte{pt.Counter(row.CountLimit)}
		case free.Lacks(Amount{}):
			return nil // the bucket exceeds its quota, so the limit stays pinned until something is deleted
		default:
			isNeedy := pt.Slot == needy.Slot && pt.Shard == needy.Shard // needy may come from a layout that numbers the partitions differently
			l := Limits{By: by, Amount: Amount{
				limit(q.Bytes, held[i].Bytes, free.Bytes, need.Bytes, isNeedy, len(slots)),
				limit(q.Objects, held[i].Objects, free.Objects, need.Objects, isNeedy, len(slots)),
			}}
			txn.Puts = []meta.Put{{Key: pt.Counter(row.CountLimit), Value: l.Encode()}}
		}
		return s.DB.CommitIn(ctx, pt, txn)
	})
	if _, _, taken := metadb.ConditionAt(err); taken {
		return false, false, nil
	}
	if err != nil {
		return false, false, err
	}
	return enough, true, nil
}

// limit returns how much a partition may hold: what it holds now, and an equal share of the free space. The
// partition of the rejected write (needy) gets what that write needs before the rest is shared.
func limit(quota uint64, held, free, need int64, needy bool, slots int) int64 {
	if quota == 0 {
		return math.MaxInt64
	}
	need = max(0, min(need, free))
	n := held + (free-need)/int64(slots)
	if needy {
		n += need + (free-need)%int64(slots)
	}
	return n
}

// Holding is the limit row of a partition with what the partition holds, as of one moment.
type Holding struct {
	Limits
	Held Amount
}

// ReadHolding reads a partition's Holding, and the version of its limit row. ok is false if it has no such row.
func (s *Service) ReadHolding(ctx context.Context, pt metadb.Partition) (h Holding, version uint64, ok bool, err error) {
	header := pt.Header(row.KindCounter)
	page, err := s.DB.ScanIn(ctx, pt, meta.ScanRequest{Start: header, End: row.Successor(header)})
	if err != nil {
		return h, 0, false, err
	}
	return HoldingOf(page.Rows)
}

func HoldingOf(rows []meta.Row) (h Holding, version uint64, ok bool, err error) {
	for i := range rows {
		r := &rows[i]
		if r.Key[row.HeaderBytes] == row.CountLimit {
			if h.Limits, err = DecodeLimits(r); err != nil {
				return h, 0, false, err
			}
			version, ok = r.Version, true
			continue
		}
		n, err := metadb.CounterOf(r)
		if err != nil {
			return h, 0, false, err
		}
		h.Held.Note(r.Key[row.HeaderBytes], n)
	}
	return h, version, ok, nil
}

package auditlog

// A query for one account or bucket skips the records of others by three indexes of terms:
//
//   - A batch of object requests has one in its chained record.
//   - A block of blockRecords chained rows gets one in the transaction that completes it.
//   - An object with chained records gets one before its row is written. These last as long as
//     the log, so they are spread over all shards.
//
// An index only ever says what its own records lack. Records without one are read, whether an older
// release wrote them, or the index was lost, is damaged or cannot be reached. So no index has to be
// complete, and older releases can ignore them all. Verification compares each with its records.

import (
	"bytes"
	"context"
	"encoding/binary"
	"slices"

	"github.com/zeebo/xxh3"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

const (
	blockRecords = 256
	// scatteredMax records of a block are read one by one. For more, one scan is cheaper.
	scatteredMax = 16
	// The indexes of shardRecords consecutive records share a shard, so that one scan reads many.
	shardRecords = 1 << 16
)

// indexRow locates the index of an object. Its checksum is part of the key, so the index of other
// records with the same numbers, from before a recovery, is another row.
type indexRow struct {
	Shard ashlar.ShardID `json:"shard"`
	Sum   []byte         `json:"sum"`
}

func sumOf(last uint64, index []byte) []byte {
	return binary.BigEndian.AppendUint64(nil, xxh3.HashSeed(index, last))
}

func indexKey(sort byte, last uint64, sum []byte) []byte { return append(seqKey(sort, last), sum...) }

func isIntact(r *meta.Row) bool {
	return bytes.Equal(r.Key, indexKey(r.Key[1], seqOf(r), sumOf(seqOf(r), r.Value)))
}

// indexBlocks makes txn index the blocks that the newest lines, which it chains, complete.
func (l *Log) indexBlocks(ctx context.Context, st *state, txn *meta.Txn, newest [][]byte) error {
	before := st.head.Value.Last.Seq - uint64(len(newest))
	last := before - before%blockRecords // of the block before
	lines := make([][]byte, before-last)
	if len(lines)+len(newest) < blockRecords {
		return nil
	}
	if len(lines) > 0 && st.tail.Value.Moved <= last {
		rows, err := l.after(ctx, sortRecord, last, len(lines))
		if err != nil {
			return err
		}
		for i := range rows {
			if seq := seqOf(&rows[i]); seq <= before {
				lines[seq-last-1] = rows[i].Value
			}
		}
	}
	for lines = append(lines, newest...); len(lines) >= blockRecords; lines = lines[blockRecords:] {
		last += blockRecords
		if index := indexOfBlock(lines[:blockRecords]); index != nil {
			txn.Puts = append(txn.Puts, meta.Put{Key: indexKey(sortBlockIndex, last, sumOf(last, index)), Value: index})
		}
	}
	return nil
}

// indexObject stores the index of an object. It returns nil if it cannot: the log must not wait for another shard.
func (l *Log) indexObject(ctx context.Context, last uint64, lines []byte) *indexRow {
	index := indexOfObject(lines)
	if index == nil {
		return nil
	}
	at := &indexRow{ashlar.ShardID(last / shardRecords % uint64(max(l.Shards(), 1))), sumOf(last, index)}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if err := l.Commit(ctx, at.Shard, &meta.Txn{Puts: []meta.Put{{Key: indexKey(sortObjectIndex, last, at.Sum), Value: index}}}); err != nil {
		l.Log.Debug("an object of the audit log gets no index", "error", err)
		return nil
	}
	return at
}

// indexesUpTo returns a page of the keys of indexes that end with a record or before it. So those
// that an older release or a failure has left are deleted later.
func (l *Log) indexesUpTo(ctx context.Context, shard ashlar.ShardID, sort byte, seq uint64) (keys [][]byte, err error) {
	page, err := l.Scan(ctx, shard, meta.ScanRequest{Start: row.AuditKey(sort, nil), End: seqKey(sort, seq+1), Limit: pageRows, KeysOnly: true})
	for _, r := range page.Rows {
		keys = append(keys, r.Key)
	}
	return keys, err
}

// dropIndex deletes the index of an object that expires, if its shard responds.
func (l *Log) dropIndex(ctx context.Context, o *object) {
	if !l.hasIndex(o) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if keys, _ := l.indexesUpTo(ctx, o.IndexRow.Shard, sortObjectIndex, o.Last.Seq); keys != nil {
		_ = l.Commit(ctx, o.IndexRow.Shard, &meta.Txn{Deletes: keys})
	}
}

func (l *Log) hasIndex(o *object) bool {
	return o.IndexRow != nil && int(o.IndexRow.Shard) < l.Shards()
}

// indexPages has the last page of object indexes that a reader has scanned.
type indexPages struct {
	shard ashlar.ShardID
	start []byte
	page  meta.ScanPage
	// failed are the shards that a query does not wait for again.
	failed []ashlar.ShardID
}

// indexOf returns nil if an object has no index that can be read. Only a verification fails for that.
func (r *reader) indexOf(ctx context.Context, o *object) (*meta.Row, error) {
	p := &r.indexes
	if !r.hasIndex(o) || slices.Contains(p.failed, o.IndexRow.Shard) {
		return nil, nil
	}
	shard, key := o.IndexRow.Shard, indexKey(sortObjectIndex, o.Last.Seq, o.IndexRow.Sum)
	if p.start == nil || p.shard != shard || p.page.Next != nil && bytes.Compare(key, p.page.Next) >= 0 {
		page, err := r.Scan(ctx, shard, meta.ScanRequest{Start: key, End: row.AuditKey(sortObjectIndex+1, nil), Limit: pageRows})
		if err != nil && !r.Verify {
			p.failed = append(p.failed, shard)
			return nil, nil
		} else if err != nil {
			return nil, err
		}
		p.shard, p.start, p.page = shard, key, page
	}
	if i, found := slices.BinarySearchFunc(p.page.Rows, key, func(r meta.Row, key []byte) int { return bytes.Compare(r.Key, key) }); found {
		return &p.page.Rows[i], nil
	}
	return nil, nil
}

// skipsObject reports whether the index of an object shows that the query selects nothing in it.
func (r *reader) skipsObject(ctx context.Context, o *object) bool {
	if r.wanted == nil || !r.Overlaps(o.From, o.To) {
		return false
	}
	index, _ := r.indexOf(ctx, o) // it is no verification
	if index == nil || !isIntact(index) {
		return false
	}
	terms, known := decodeTerms(index.Value)
	return known && !hasAny(terms, r.wanted)
}

func (r *reader) verifyObjectIndex(ctx context.Context, o *object, lines []byte) error {
	index, err := r.indexOf(ctx, o)
	if index == nil {
		return err
	}
	if _, known := decodeTerms(index.Value); !isIntact(index) || known && !bytes.Equal(index.Value, indexOfObject(lines)) {
		return r.problem("the index of the object %s disagrees with its records", o.Key)
	}
	return nil
}

// blocks reads on to the end of the last indexed block. It ignores the indexes of records that had left
// the metadata when the reader began: a verification would not compare them.
func (r *reader) blocks(ctx context.Context) error {
	first := max(r.at, r.moved) + 1
	if r.wanted == nil && !r.Verify || first > r.end {
		return nil
	}
	for index, err := range r.Shard(0).Rows(ctx, meta.ScanRequest{Start: seqKey(sortBlockIndex, first), End: seqKey(sortBlockIndex, r.end+1), Limit: pageRows}) {
		if err != nil {
			return err
		}
		last := seqOf(&index)
		before := last - min(last, blockRecords)
		if err = r.readTo(ctx, max(before, r.moved)); err != nil {
			return err
		}
		switch b, known := decodeBlock(index.Value); {
		case r.Verify && (!isIntact(&index) || last%blockRecords != 0):
			err = r.problem("the index of records %d to %d is damaged", before+1, last)
		case !known || !isIntact(&index) || last%blockRecords != 0:
		case r.Verify:
			r.verifying, r.verifyingTo = b, last
			err = r.readTo(ctx, last)
		default:
			err = r.readWanted(ctx, b, before)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// readWanted reads those records of a block that the query may select.
func (r *reader) readWanted(ctx context.Context, b *block, before uint64) error {
	var hits []uint64
	for i := range b {
		if hasAny(b[i], r.wanted) {
			hits = append(hits, before+uint64(i)+1)
		}
	}
	for _, seq := range hits {
		r.at = max(r.at, seq-1)
		if len(hits) > scatteredMax {
			seq = hits[len(hits)-1]
		}
		if err := r.readTo(ctx, seq); err != nil {
			return err
		}
	}
	r.at = max(r.at, before+blockRecords)
	return r.keepAlive()
}

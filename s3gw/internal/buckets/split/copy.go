package split

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/store/row"
)

// Filling one target of a split or move. Each step reads the target's Copy row, then the source,
// and commits if that row is unchanged. So any number of gateways may take steps, and stop anywhere.

const (
	// A step ends at batchRows or BatchBytes: the writes of clients wait behind its transaction.
	// The first one reads copyRows rows, later ones as many as fill a batch.
	copyRows   = 1000
	batchRows  = 8000
	BatchBytes = 512 * ashlar.KiB
	// CountPages of CountRows are counted in one step.
	CountPages, CountRows = 4, 5000
)

// copier fills one target.
//
// Invariants, which check verifies before each commit:
//   - A step writes only rows of the target, also where the source is on the same shard.
//   - The stage and the position in the redo log never go back.
//   - The counters change only after the rows were copied and the redo log has caught up.
//   - The target gets its guard, and so begins to serve, in the step that closes it and in no other.
//     The source is fenced by then.
type copier struct {
	s        *Splitter
	from, to metadb.Partition
	layout   *row.Partitioning
	share    *row.Partition // nil: the target gets every key
	halves   int64          // into how many targets the source is divided

	reads    *metadb.DB // how the present step reads the source
	pageRows int        // to read for the next batch; see page
	feedRows int        // the changes that the last step took, if it left some
	progress *row.Copy  // after the last step
	feedEnd  uint64     // the number of the feed's last change, when it was last read
}

// check is given the progress before the step.
func (c *copier) check(b *batch, stage row.Copy_Stage, replayed uint64, fenced bool) error {
	p := c.progress
	_, serves := b.rows[string(c.to.Guard(c.to.GuardID))]
	switch {
	case p.Stage < stage || p.Replayed < replayed:
		return fmt.Errorf("the copy goes back from %v at entry %d to %v at entry %d", stage, replayed, p.Stage, p.Replayed)
	case len(b.adds) > 0 && stage < row.Copy_COUNTING:
		return fmt.Errorf("counters change in stage %v", stage)
	case serves != (p.Stage == row.Copy_CLOSED) || serves && (!fenced || stage != row.Copy_FOLLOWING):
		return fmt.Errorf("the target would serve, or be closed, after stage %v; the source is fenced: %v", stage, fenced)
	}
	for key := range b.rows {
		at, _, _ := row.CutHeader([]byte(key))
		if e, ok := row.ParseAgenda([]byte(key)); ok {
			at = e.Slot
		}
		if at != c.to.Slot && key[0] != row.KindTombstone {
			return fmt.Errorf("row %x is not the target's", key)
		}
	}
	return nil
}

// batch is the next transaction of a target.
type batch struct {
	rows      map[string][]byte // nil deletes
	adds      map[byte]int64
	sizeBytes int
}

func (b *batch) put(key, value []byte) {
	b.rows[string(key)] = append([]byte{}, value...)
	b.sizeBytes += len(key) + len(value)
}

func (b *batch) delete(key []byte) {
	b.rows[string(key)] = nil
	b.sizeBytes += len(key)
}

func (b *batch) full() bool { return len(b.rows) >= batchRows || b.sizeBytes >= BatchBytes }

func (c *copier) wants(key string) bool { return c.share == nil || c.layout.Has(c.share, key) }

// rekey returns the key that a row of the source has in the target.
func (c *copier) rekey(key []byte) []byte { return rekey(key, c.to.Slot) }

func rekey(key []byte, to row.Slot) []byte {
	key = bytes.Clone(key)
	switch key[0] {
	case row.KindTombstone:
	case row.KindAgenda:
		key[row.AgendaBytes-1] = to.Slot
	default:
		key[row.HeaderBytes-1] = to.Slot
	}
	return key
}

// source is how the source is read: it stays readable while it is fenced.
func (c *copier) source(ctx context.Context, start, end []byte, limit int) (meta.ScanPage, error) {
	return c.reads.Scan(ctx, c.from.Shard, meta.ScanRequest{Start: start, End: end, Limit: limit})
}

func (c *copier) page() int {
	return min(cmp.Or(c.pageRows, copyRows), cmp.Or(c.s.CopyRowsMax, batchRows))
}

// capacity is how many writes one step can follow.
func (c *copier) capacity() int { return min(c.page(), cmp.Or(c.feedRows, batchRows)) }

// fit sizes the next page by a batch that has taken so many rows of the source, with more to come.
// A busy shard responds slowly to every call, so only full batches let the copy outpace the clients.
func (c *copier) fit(b *batch, rows int) {
	c.pageRows = min(max(rows*BatchBytes/max(b.sizeBytes, 1), 16), batchRows)
}

// step takes one step, and reports whether the target has all that the source had when it began.
// Once the source is fenced, the last step makes the target serve.
func (c *copier) step(ctx context.Context, fenced bool) (done bool, err error) {
	key := c.to.Copy(c.to.GuardID)
	r, err := c.s.DB.Get(ctx, c.to.Shard, key)
	if err != nil {
		return false, err
	}
	p, cond := &row.Copy{Format: row.Format}, meta.Cond{Key: key, Kind: meta.CondAbsent}
	c.progress, c.feedRows, c.reads = p, 0, c.s.DB
	if r != nil {
		if err := row.Decode(r.Key, r.Value, p); err != nil || p.Stage == row.Copy_CLOSED {
			return true, err
		}
		cond.Kind, cond.Version = meta.CondVersion, r.Version
	}
	b := &batch{rows: map[string][]byte{}, adds: map[byte]int64{}}
	stage, replayed := p.Stage, p.Replayed
	switch {
	case r == nil:
		err = c.begin(ctx, b, p)
	case p.Stage == row.Copy_ROWS:
		err = c.copyRows(ctx, b, p)
	case p.Stage == row.Copy_COUNTING:
		err = c.count(ctx, b, p)
	default:
		if fenced { // the journal has the fence, and all before it
			c.reads = c.reads.Unjournaled()
		}
		done, err = c.follow(ctx, b, p, fenced)
	}
	if err != nil {
		return false, err
	}
	if broken := c.check(b, stage, replayed, fenced); broken != nil {
		return false, c.s.DB.Violated(c.to.Bucket.String(), broken)
	}
	value, err := row.Encode(p)
	if err != nil {
		return false, err
	}
	txn := &meta.Txn{Conds: []meta.Cond{cond}, Puts: []meta.Put{{Key: key, Value: value}}}
	for _, key := range slices.Sorted(maps.Keys(b.rows)) {
		if value := b.rows[key]; value != nil {
			txn.Puts = append(txn.Puts, meta.Put{Key: []byte(key), Value: value})
		} else {
			txn.Deletes = append(txn.Deletes, []byte(key))
		}
	}
	for counter, n := range b.adds {
		txn.Adds = append(txn.Adds, meta.Add{Key: c.to.Counter(counter), Delta: n})
	}
	if fenced {
		useReserve(txn, c.from)
	}
	err = c.s.DB.Commit(ctx, c.to.Shard, txn)
	if _, _, overtaken := metadb.ConditionAt(err); overtaken {
		return false, nil
	}
	return done, err
}

// begin claims the slot. The redo log counts from here: earlier entries lie between writes that
// were not logged. The marks keep older gateways from taking the rows for garbage.
func (c *copier) begin(ctx context.Context, b *batch, p *row.Copy) (err error) {
	if p.Replayed, err = c.logLength(ctx, c.reads); err != nil {
		return err
	}
	b.put(c.to.Guard(0), guardValue(false))
	return c.copyKinds(ctx, b, row.KindMark)
}

// logLength returns the number of the last entry of the redo log.
func (c *copier) logLength(ctx context.Context, db *metadb.DB) (uint64, error) {
	head, err := db.Get(ctx, c.from.Shard, c.from.Series(row.KindRedo, c.from.GuardID))
	if head == nil {
		return 0, err
	}
	n, err := metadb.Counter(head)
	return uint64(n), err
}

// copyKinds makes the target's few rows of some kinds, among them the marks, equal to the source's.
// It reads them all at once, because requests may be waiting.
func (c *copier) copyKinds(ctx context.Context, b *batch, kinds ...byte) error {
	rows := make([][]meta.Row, len(kinds))
	var reads errgroup.Group
	for i, kind := range kinds {
		reads.Go(func() error {
			return c.reads.EachRow(ctx, c.from.Shard, c.from.Header(kind), func(r *meta.Row) error {
				rows[i] = append(rows[i], *r)
				return nil
			})
		})
	}
	err := reads.Wait()
	for mark := range byte(row.MarkTrimmed + 1) {
		b.delete(c.to.Mark(mark))
	}
	for _, r := range slices.Concat(rows...) {
		b.put(c.rekey(r.Key), r.Value)
	}
	return err
}

// prefixes returns, in order, where the rows are that are copied one by one.
func (c *copier) prefixes() [][]byte {
	all := [][]byte{{row.KindAgenda}}
	for _, kind := range []byte{row.KindDone, row.KindObject, row.KindPart, row.KindUpload, row.KindDerived} {
		all = append(all, c.from.Header(kind))
	}
	return append(all, c.s.tombstones(c.from.Bucket)...)
}

// tombstones returns, in order, where those of a bucket are that may still be needed.
func (s *Splitter) tombstones(id ashlar.BucketID) (all [][]byte) {
	for hours := -1; hours <= 2; hours++ {
		all = append(all, append(row.Tombstones(s.DB.Now().Add(time.Duration(hours)*row.TombstonePeriod)), id[:]...))
	}
	return all
}

// copyRows copies the next rows. They may be changing: the redo log, replayed afterwards, has the
// last word on each row that was written since begin.
func (c *copier) copyRows(ctx context.Context, b *batch, p *row.Copy) error {
	for _, prefix := range c.prefixes() {
		start, end := prefix, row.Successor(prefix)
		if prefix[0] == row.KindAgenda { // for builds, which are due; other entries follow from their rows
			end = row.AgendaEnd(c.s.DB.Now().Add(time.Hour).UnixNano())
		}
		if bytes.Compare(p.Cursor, start) > 0 {
			start = p.Cursor
		}
		if bytes.Compare(start, end) >= 0 {
			continue
		}
		page, err := c.source(ctx, start, end, c.page())
		if err != nil {
			return err
		}
		readers := c.readers(ctx)
		for i := range page.Rows {
			if b.full() {
				p.Cursor = page.Rows[i].Key
				c.fit(b, i)
				return nil
			}
			if err := c.copyRow(ctx, b, &page.Rows[i], readers); err != nil {
				return err
			}
		}
		if page.Next != nil {
			p.Cursor = page.Next
			c.fit(b, len(page.Rows))
			return nil
		}
	}
	p.Stage, p.Cursor = row.Copy_REPLAYING, nil
	return nil
}

func (c *copier) copyRow(ctx context.Context, b *batch, r *meta.Row, readers func() (*row.Feed, error)) error {
	if e, ok := row.ParseAgenda(r.Key); ok && (e.What != row.AgendaBuild || e.Slot != c.from.Slot) {
		return nil
	}
	if taken, err := c.take(b, r.Key, r.Value, readers); !taken {
		return err
	}
	agenda, manifest, err := companions(c.from, r)
	if agenda != nil {
		value, _ := row.Encode(&row.Agenda{Format: row.Format}) // it has the right format
		b.put(c.rekey(agenda), value)
	}
	if err != nil {
		return err
	}
	return c.copyManifest(ctx, b, manifest)
}

// copyManifest does nothing for a nil key. If the row is gone, the redo log says so of its version too.
func (c *copier) copyManifest(ctx context.Context, b *batch, key []byte) error {
	if key == nil {
		return nil
	}
	r, err := c.reads.Get(ctx, c.from.Shard, key)
	if r != nil {
		b.put(c.rekey(r.Key), r.Value)
	}
	return err
}

// companions returns the keys of the agenda row and the manifest that a row names.
func companions(pt metadb.Partition, r *meta.Row) (agenda, manifest []byte, err error) {
	key, suffix, _ := row.UserKey(r.Key)
	switch r.Key[0] {
	case row.KindObject:
		m, err := rowconv.DecodeObject(r)
		if m.GetDueNs() != 0 {
			agenda = pt.Agenda(m.DueNs, row.AgendaKey, key)
		}
		if len(m.GetManifest()) > 0 {
			manifest = pt.Manifest(m.Manifest)
		}
		return agenda, manifest, err
	case row.KindUpload:
		var m row.Upload
		err = row.Decode(r.Key, r.Value, &m)
		if m.DueNs != 0 {
			agenda = pt.Agenda(m.DueNs, row.AgendaUpload, key+"\x00"+string(suffix))
		}
	}
	return agenda, nil, err
}

// readers returns what reads the source's feed once. Call that after reading the rows it is for.
func (c *copier) readers(ctx context.Context) func() (*row.Feed, error) {
	return sync.OnceValues(func() (*row.Feed, error) { return readFeed(ctx, c.reads, c.from) })
}

// readFeed reads the feed of a source, which may be fenced. It is nil if there is none.
func readFeed(ctx context.Context, db *metadb.DB, pt metadb.Partition) (*row.Feed, error) {
	var mark row.LifecycleMark
	r, err := db.Get(ctx, pt.Shard, pt.Mark(row.MarkRules))
	if r != nil {
		err = row.Decode(r.Key, r.Value, &mark)
	}
	return mark.Feed, err
}

// take puts a row into the batch if it belongs to the target.
func (c *copier) take(b *batch, key, value []byte, readers func() (*row.Feed, error)) (taken bool, err error) {
	var subject string // empty: of no single object
	switch key[0] {
	case row.KindObject, row.KindUpload:
		subject, _, _ = row.UserKey(key)
	case row.KindPart:
		var m row.Part
		err = row.Decode(key, value, &m)
		subject = string(m.Key)
	case row.KindDone:
		var m row.Done
		err = row.Decode(key, value, &m)
		subject = string(m.Key)
	case row.KindAgenda:
		e, _ := row.ParseAgenda(key)
		subject, _, _ = strings.Cut(e.Subject, "\x00")
		var m row.Agenda
		if err = row.Decode(key, value, &m); err == nil && len(m.After) >= row.HeaderBytes {
			m.After = c.rekey(m.After)
			value, err = row.Encode(&m)
		}
	case row.KindDerived:
		feed, err := readers()
		at := slices.IndexFunc(feed.GetReaders(), func(r *row.Reader) bool {
			return bytes.HasPrefix(key, c.from.Series(row.KindDerived, r.Id))
		})
		if at < 0 {
			return false, err // its reader has gone
		}
		if c.share != nil {
			subjectOf := c.s.subjects[feed.Readers[at].Name]
			if subjectOf == nil {
				return false, storeerr.Invalid("this program cannot divide the rows of the feed reader %q", feed.Readers[at].Name)
			}
			subject = subjectOf(key[row.SeriesBytes:])
		}
	}
	if err != nil || subject != "" && !c.wants(subject) {
		return false, err
	}
	b.put(c.rekey(key), value)
	return true, nil
}

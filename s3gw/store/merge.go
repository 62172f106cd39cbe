package store

import (
	"bytes"
	"context"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/store/row"
)

// An ordered walk over all slots of a bucket: each slot is a stream of rows in
// order, the streams are merged, and keys that share a prefix up to the
// delimiter become one entry. It is what listings of objects and of uploads
// have in common.

// entry is one line of a listing: a row under key, or a common prefix.
type entry struct {
	name   string      // the key, or the common prefix with its delimiter
	prefix bool        // it is a common prefix
	suffix string      // what follows the key's terminator in the row key
	row    *meta.Row   // nil for a common prefix
	object *row.Object // without extents, if the walk is one of current objects; valid until the next entry
}

// less is the order of a listing: by name, then by the row's suffix.
func (e entry) less(f entry) bool {
	if e.name != f.name {
		return e.name < f.name
	}
	return e.suffix < f.suffix
}

// walk says what is listed.
type walk struct {
	kind              byte // of the rows
	prefix, delimiter string
	// from is the first name that is wanted, as bytes of a row key after the
	// header; see after and at.
	from []byte
	// current says that only the first row of a key is wanted, and only if it
	// is no delete marker; otherwise every row is.
	current bool
	// behind is where a walk over all versions begins, if that is inside a key.
	behind *versionPosition
	limit  int // of the listing
	listed int // entries so far
	// atHand is the number of rows that are read, up to the limit, when the first entry is listed.
	atHand int
}

// delimited returns the common prefix that key belongs to, if any.
func (w *walk) delimited(key string) (string, bool) {
	if w.delimiter == "" || !strings.HasPrefix(key, w.prefix) {
		return "", false
	}
	i := strings.Index(key[len(w.prefix):], w.delimiter)
	if i < 0 {
		return "", false
	}
	return key[:len(w.prefix)+i+len(w.delimiter)], true
}

// startAfter sets the walk to begin behind a key or a common prefix.
func (w *walk) startAfter(name string) {
	name = name[:min(len(name), row.KeyBytesMax)] // no key is longer, so nothing lies in between
	switch common, ok := w.delimited(name); {
	case name == "":
		w.from = nil
	case ok:
		w.from = row.Successor([]byte(common))
	default:
		// 0x01 is above the terminator and its suffixes, and not above any
		// longer key: keys hold no 0x00.
		w.from = append([]byte(name), 1)
	}
}

// prefixRowsMax bounds the rows that a listing of common prefixes holds at once.
const prefixRowsMax = 32_768

// stream is the part of a walk that lies in one slot.
type stream struct {
	w          *walk
	s          *Store
	sl         metadb.Partition
	start, end []byte // of the next page; start is nil at the end
	to         string // the end of the partition's range of keys, if it has one
	rows       []meta.Row
	decoder    rowconv.ListDecoder
	head       entry
	ready      bool // head has not been listed yet
	limit      int  // of the next page
	fullLimit  int  // of the first page of the longest listing
	// prefixLimit is the stream's share of prefixRowsMax.
	prefixLimit int
	// behind is set while the next page begins inside the versions of a key.
	behind *versionPosition
	// passed says that the page had delete markers that are not listed.
	passed bool
	// collapsed says that the page shows only the first key of each common
	// prefix.
	collapsed bool
	// singly says that the next page must show every key.
	singly bool
}

func newStream(s *Store, b *catalog.Bucket, sl metadb.Partition, w *walk) *stream {
	header := sl.Header(w.kind)
	st := &stream{w: w, s: s, sl: sl, limit: pageRows(b, sl, w.limit), fullLimit: pageRows(b, sl, ListMax)}
	st.prefixLimit = prefixRowsMax / b.OneIn(sl)
	st.start = append(sl.Header(w.kind), w.prefix...)
	st.end = row.Successor(st.start)
	from, to := b.KeyRange(sl)
	if from := append(header, max(string(w.from), from)...); bytes.Compare(from, st.start) > 0 {
		st.start = from
	}
	if end := append(sl.Header(w.kind), to...); to != "" && bytes.Compare(end, st.end) < 0 {
		st.end, st.to = end, to
	}
	if bytes.Compare(st.start, st.end) >= 0 {
		st.start = nil
	}
	if w.behind != nil && w.behind.slot == sl.Number {
		st.behind = w.behind
	}
	return st
}

// next moves to the next entry of the page. The stream is not ready if there is none.
func (st *stream) next() error {
	for st.ready = false; len(st.rows) > 0 && !st.ready; {
		r := &st.rows[0]
		st.rows = st.rows[1:]
		e, err := st.entry(r)
		switch {
		case err != nil:
			return err
		case e.prefix && st.head.prefix && e.name == st.head.name:
		case e.object != nil && e.object.DeleteMarker:
			st.passMarker(r, e.prefix)
		default:
			st.head, st.ready = e, true
		}
	}
	return nil
}

// mayPrecede reports whether rows that the stream has yet to read may be listed before the
// head of least, which is nil if no stream is ready.
func (st *stream) mayPrecede(least *stream) bool {
	return !st.ready && st.start != nil && (least == nil || string(st.start[row.HeaderBytes:]) < least.head.name)
}

func (st *stream) entry(r *meta.Row) (entry, error) {
	key, suffix, ok := row.UserKey(r.Key)
	if !ok {
		return entry{}, invalid("row key %x has no terminator", r.Key)
	}
	e := entry{name: key, suffix: string(suffix), row: r}
	if common, ok := st.w.delimited(key); ok {
		e = entry{name: common, prefix: true}
	}
	if st.w.current {
		var err error
		e.object, err = st.decoder.Decode(r)
		return e, err
	}
	return e, nil
}

// passMarker goes on behind a key whose current version is a delete marker. A
// common prefix is not empty for that: where the page shows only the first key
// of it, the rest is read once more, key by key.
func (st *stream) passMarker(r *meta.Row, inPrefix bool) {
	st.passed = true
	if !inPrefix || !st.collapsed {
		return
	}
	end := row.HeaderBytes + bytes.IndexByte(r.Key[row.HeaderBytes:], 0)
	st.start, st.rows = append(bytes.Clone(r.Key[:end]), 1), nil
	st.singly = true
}

// skipPrefix moves the next page behind the common prefix that the stream stands in, if any.
func (st *stream) skipPrefix() {
	if st.head.prefix {
		skip := row.Successor(append(st.sl.Header(st.w.kind), st.head.name...))
		if bytes.Compare(skip, st.start) > 0 {
			st.start, st.singly, st.behind = skip, false, nil
		}
		if bytes.Compare(st.start, st.end) >= 0 {
			st.start = nil
		}
	}
}

// fetch reads the next page. If the stream stands in a common prefix, it skips
// the rest of it with one seek.
func (st *stream) fetch(ctx context.Context) error {
	if st.skipPrefix(); st.start == nil {
		return nil
	}
	if st.collapsed && st.head.prefix && !st.singly { // unlike keys, common prefixes are in every slot
		st.limit = max(st.limit, min(4*st.limit, st.w.limit+1-st.w.listed, st.prefixLimit))
	}
	if st.passed { // a small page would cost a call for every few markers
		st.limit, st.passed = min(max(2*st.limit, st.fullLimit), ListMax+1), false
	}
	if st.w.kind == row.KindObject && !st.w.current {
		return st.fetchVersions(ctx)
	}
	req := meta.ScanRequest{Start: st.start, End: st.end, Limit: st.limit}
	if st.w.current {
		req.Collapse = append(req.Collapse, meta.Collapse{Delim: []byte{0}, From: row.HeaderBytes})
		if st.collapsed = st.w.delimiter != "" && !st.singly; st.collapsed {
			from := row.HeaderBytes + len(st.w.prefix)
			req.Collapse = append(req.Collapse, meta.Collapse{Delim: []byte(st.w.delimiter), From: from})
		}
	}
	st.s.stats.listScans.Add(1)
	page, err := st.s.db.ScanIn(ctx, st.sl, req)
	if err != nil {
		return err
	}
	st.rows, st.start = page.Rows, page.Next
	return nil
}

// list merges the slots of a bucket. It calls emit for every entry in order
// until emit returns false or there are no more. A slot is read only as far as
// the listing has come, so delete markers beyond its end cost nothing.
func (s *Store) list(ctx context.Context, b *catalog.Bucket, w *walk, emit func(entry) bool) error {
	var m merge
	for _, sl := range b.Partitions() {
		if st := newStream(s, b, sl, w); st.start != nil {
			m.waiting = append(m.waiting, st)
		}
	}
	slices.SortStableFunc(m.waiting, func(a, b *stream) int {
		return bytes.Compare(a.start[row.HeaderBytes:], b.start[row.HeaderBytes:])
	})
	last := entry{}
	for {
		least, err := m.least(ctx, last)
		if least == nil {
			return err
		}
		if w.listed == 0 {
			w.atHand = min(m.rowsAtHand(), w.limit)
		}
		// A common prefix usually turns up in every slot.
		if e := least.head; !e.prefix || !last.prefix || e.name != last.name {
			if !emit(e) {
				return nil
			}
			last, w.listed = e, w.listed+1
			for _, st := range m.open {
				if e.prefix && !st.ready {
					st.head = e // it need not look for the prefix any more
				}
			}
		}
		if err := least.next(); err != nil {
			return err
		}
	}
}

// merge is the streams of a listing. One waits, in the order of the ranges, until the listing
// reaches its keys: a page neither reads the others nor fails for them.
type merge struct{ open, waiting []*stream }

// rowsAtHand counts the rows that are read and not listed.
func (m *merge) rowsAtHand() (n int) {
	for _, st := range m.open {
		if st.ready {
			n += 1 + len(st.rows)
		}
	}
	return n
}

// admit opens the streams that may precede least, but none behind the range of an open one: that
// has to be read first.
func (m *merge) admit(least *stream, last entry) {
	for ; len(m.waiting) > 0; m.waiting = m.waiting[1:] {
		st := m.waiting[0]
		if !st.mayPrecede(least) || slices.ContainsFunc(m.open, func(open *stream) bool {
			return open.to != "" && open.to <= string(st.start[row.HeaderBytes:])
		}) {
			return
		}
		st.head = entry{name: last.name, prefix: last.prefix}
		if st.skipPrefix(); st.start != nil {
			m.open = append(m.open, st)
		}
	}
}

// least returns the stream whose head is listed after last, nil at the end. It reads pages,
// concurrently, until that is certain.
func (m *merge) least(ctx context.Context, last entry) (*stream, error) {
	for {
		m.open = slices.DeleteFunc(m.open, func(st *stream) bool { return !st.ready && st.start == nil })
		var least *stream
		for _, st := range m.open {
			if st.ready && (least == nil || st.head.less(least.head)) {
				least = st
			}
		}
		m.admit(least, last)
		var due []*stream
		for _, st := range m.open {
			if st.mayPrecede(least) {
				due = append(due, st)
			}
		}
		if len(due) == 0 {
			return least, nil
		}
		group, ctx := errgroup.WithContext(ctx)
		for _, st := range due {
			group.Go(func() error {
				if err := st.fetch(ctx); err != nil {
					return err
				}
				return st.next()
			})
		}
		if err := group.Wait(); err != nil {
			return nil, err
		}
	}
}

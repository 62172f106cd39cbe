package journalread

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/meta/journal"
	"ashlar/ec"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

// Piece is a piece on a disk.
type Piece struct {
	Stripe      ashlar.StripeID
	Index       uint8
	Code        ashlar.Code
	StripeBytes uint32
	Owner       ashlar.Owner
	// Read returns all its bytes, verified. Many pieces are read at once.
	Read func(context.Context) ([]byte, error)
	// ReadPart, if set, is used when too few pieces of the stripe can be read completely.
	ReadPart ReadPart
}

// Set is the journal's pieces on the disks of one cluster. The zero value is empty, and has no
// names key. After the last Add it is safe for concurrent use.
type Set struct {
	// See, if set, gets the rows and changes that Shard verifies, also those that it then cannot use. That saves
	// reading them again. The value of a delete is nil. Concurrent calls of Shard call it concurrently.
	See func(key, value []byte)

	streams map[journal.Stream]stream
	// witnesses has the stripes that belong to no stream, by their owner's key.
	witnesses map[string]Witness
	// bypasses has the number of the last bypass marker of each stream of changes.
	bypasses map[journal.Stream]uint32
	// revocations are in the order of their writing.
	revocations []revocationRecord
	headless    map[ashlar.StripeID][]piece
	remnants    []Piece
	keys        *keys
}

func (s *Set) prepare() {
	if s.streams == nil {
		s.streams, s.witnesses = map[journal.Stream]stream{}, map[string]Witness{}
		s.bypasses = map[journal.Stream]uint32{}
		s.headless, s.keys = map[ashlar.StripeID][]piece{}, &keys{}
	}
}

// stream holds stripes by their number if they are changes, and otherwise by their offset.
type stream map[uint64]*stripe

type stripe struct {
	owner    ashlar.Owner
	code     ashlar.Code
	bytes    uint32
	pieces   []piece
	id       ashlar.StripeID
	headless map[ashlar.StripeID][]piece // of the Set
	keys     *keys
}

type piece struct {
	index    uint8
	read     func(context.Context) ([]byte, error)
	readPart ReadPart
}

// addBypass records a bypass marker, and reports whether the owner is that of one.
func (s *Set) addBypass(owner ashlar.Owner) bool {
	name, ok := journal.ParseBypassKey(owner.Key)
	if ok {
		s.bypasses[name] = max(s.bypasses[name], owner.Part)
	}
	return ok
}

// Add adds a piece, unless it does not belong to the journal. A piece may be on several disks.
func (s *Set) Add(p Piece) {
	if !p.inJournal() {
		return
	}
	s.prepare()
	if s.addBypass(p.Owner) {
		return
	}
	if st := s.revocationStripe(p); st != nil {
		st.pieces = append(st.pieces, piece{p.Index, p.Read, p.ReadPart})
		return
	}
	name, ok := journal.ParseKey(p.Owner.Key)
	if !ok {
		s.witnesses[p.Owner.Key] = Witness{p.Stripe, append(s.witnesses[p.Owner.Key].Copies, p.Index)}
		return
	}
	st := s.streams[name][position(name, p.Owner)]
	if st == nil {
		st = s.newStripe(p)
		s.insert(name, st)
	}
	// Data pieces come first: they need no decoding.
	i, _ := slices.BinarySearchFunc(st.pieces, p.Index, func(p piece, index uint8) int { return cmp.Compare(p.index, index) })
	st.pieces = slices.Insert(st.pieces, i, piece{p.Index, p.Read, p.ReadPart})
}

func (p *Piece) inJournal() bool {
	return p.Stripe.IsJournal() && p.Owner.Bucket == ashlar.JournalBucket() && int(p.Index) < p.Code.Pieces()
}

// position returns the key of a stripe in its stream.
func position(name journal.Stream, owner ashlar.Owner) uint64 {
	if name.Kind == journal.Changes {
		return uint64(owner.Part)
	}
	return owner.Offset
}

func (s *Set) newStripe(p Piece) *stripe {
	return &stripe{owner: p.Owner, code: p.Code, bytes: p.StripeBytes, id: p.Stripe, headless: s.headless, keys: s.keys}
}

func (s *Set) insert(name journal.Stream, st *stripe) {
	if s.streams[name] == nil {
		s.streams[name] = stream{}
	}
	s.streams[name][position(name, st.owner)] = st
}

// names returns the streams that keep selects, newest first.
func (s *Set) names(keep func(journal.Stream) bool) []journal.Stream {
	all := slices.DeleteFunc(slices.Collect(maps.Keys(s.streams)), func(n journal.Stream) bool { return !keep(n) })
	slices.SortFunc(all, func(a, b journal.Stream) int {
		return cmp.Or(cmp.Compare(b.Session, a.Session), cmp.Compare(b.Number, a.Number))
	})
	return all
}

// Shards returns the shards that have any piece, in order.
func (s *Set) Shards() []ashlar.ShardID {
	found := map[ashlar.ShardID]bool{}
	for name := range s.streams {
		if name.Kind != journal.Map {
			found[name.Shard] = true
		}
	}
	return slices.Sorted(maps.Keys(found))
}

// Map is a cluster map in the journal.
type Map struct {
	// Map is nil if Err says why it cannot be read.
	Map     *topology.Map
	Epoch   ashlar.Epoch
	Written time.Time
	Err     error
}

// Maps returns the cluster maps, newest first. It fails when ctx ends, or if one that cannot be decrypted is
// newer than all that are usable.
func (s *Set) Maps(ctx context.Context) ([]Map, error) {
	var all []Map
	for _, name := range s.names(func(n journal.Stream) bool { return n.Kind == journal.Map }) {
		r := s.extent(ctx, name)
		b, err := io.ReadAll(r)
		r.ahead.wait()
		m, encoded := Map{Epoch: ashlar.Epoch(name.Number), Written: r.header.Time}, &wire.Map{}
		if err == nil {
			err = proto.Unmarshal(b, encoded)
		}
		if err == nil {
			m.Map, err = wire.ToMap(encoded)
		}
		if !slices.ContainsFunc(all, func(newer Map) bool { return newer.Map.Formed() }) && s.noteMissingKey(err) {
			return nil, s.MissingKey()
		}
		m.Err = err
		if err != nil {
			m.Map = nil
		} else {
			s.addRevoked(ctx, m.Map)
		}
		all = append(all, m)
	}
	return all, context.Cause(ctx)
}

func damaged(key, format string, args ...any) error {
	return ashlar.E("journal: read", key, ashlar.Corrupt, fmt.Errorf(format, args...))
}

// read returns the header of the stripe, and the bytes of its record.
func (st *stripe) read(ctx context.Context) (journal.Header, []byte, error) {
	data, err := st.decode(ctx)
	if err != nil {
		return journal.Header{}, nil, err
	}
	return journal.Open(st.owner, data, st.keys.all...)
}

// readHeader needs no key.
func (st *stripe) readHeader(ctx context.Context) (journal.Header, error) {
	data, err := st.decode(ctx)
	if err != nil {
		return journal.Header{}, err
	}
	return journal.Verify(st.owner, data)
}

// decode assembles the stripe from the first pieces that can be read, or else from the good parts of all.
func (st *stripe) decode(ctx context.Context) ([]byte, error) {
	coder, err := ec.For(st.code)
	if err != nil {
		return nil, damaged(st.owner.Key, "%w", err)
	}
	layout, k := ec.NewLayout(st.code, int(st.bytes)), int(st.code.K)
	good, have := make([][]byte, st.code.Pieces()), 0
	var failure error
	// Read k pieces in parallel. Further ones are read one by one, and only in place of those that fail.
	first := make([]struct {
		data []byte
		err  error
	}, min(k, len(st.pieces)))
	var reading sync.WaitGroup
	for i := range first {
		read := func() { first[i].data, first[i].err = st.pieces[i].read(ctx) }
		if i+1 < len(first) {
			reading.Go(read)
		} else {
			read()
		}
	}
	reading.Wait()
	for i := 0; i < len(st.pieces) && have < k; i++ {
		if ctx.Err() != nil {
			return nil, ashlar.E("journal: read", st.owner.Key, ashlar.Unavailable, context.Cause(ctx))
		}
		p := st.pieces[i]
		if int(p.index) >= len(good) || good[p.index] != nil {
			continue
		}
		var b []byte
		if i < len(first) {
			b, err = first[i].data, first[i].err
		} else {
			b, err = p.read(ctx)
		}
		if err == nil && len(b) != layout.PieceBytes() {
			err = errors.New("a piece has the wrong length")
		}
		if err == nil && k == 1 { // verify each copy by itself, because another one may be intact
			_, err = journal.Verify(st.owner, b)
		}
		if ashlar.Is(err, ashlar.Invalid) && len(b) > 0 { // a newer format is no damage
			return nil, err
		}
		if err != nil {
			failure = err
			continue
		}
		good[p.index] = b
		have++
	}
	if have < k {
		good = st.salvage(ctx, coder, good)
	}
	if good == nil && ctx.Err() != nil {
		return nil, ashlar.E("journal: read", st.owner.Key, ashlar.Unavailable, context.Cause(ctx))
	}
	if good == nil {
		return nil, damaged(st.owner.Key, "stripe %d at offset %d has %d readable pieces and needs %d: %w",
			st.owner.Part, st.owner.Offset, have, k, cmp.Or(failure, errors.New("the others are on none of these disks")))
	}
	want := make([][]byte, len(good))
	for i := range k {
		if good[i] == nil {
			want[i] = make([]byte, layout.PieceBytes())
		}
	}
	if err := coder.Reconstruct(good, want); err != nil {
		return nil, damaged(st.owner.Key, "%w", err)
	}
	data := make([]byte, st.bytes)
	for span := range layout.Spans(0, len(data)) {
		from := good[span.Piece]
		if from == nil {
			from = want[span.Piece]
		}
		copy(data[span.At:], from[span.Off:span.Off+span.Bytes])
	}
	return data, nil
}

// recordReader reads the bytes of one record. Its user waits for ahead at the end.
type recordReader struct {
	name   journal.Stream
	ahead  *readAhead
	sum    []byte         // the hashes of the stripes that were read
	header journal.Header // of the last stripe that was read
	rest   []byte
	bytes  uint64 // of the stripes that were read
	err    error
}

// extent reads a checkpoint or a map.
func (s *Set) extent(ctx context.Context, name journal.Stream) *recordReader {
	var stripes []*stripe
	all := s.streams[name]
	for at := uint64(0); all[at] != nil && all[at].bytes > 0; at += uint64(all[at].bytes) {
		stripes = append(stripes, all[at])
	}
	return &recordReader{name: name, ahead: &readAhead{ctx: ctx, stripes: stripes}}
}

func (r *recordReader) Read(p []byte) (int, error) {
	for len(r.rest) == 0 {
		if r.err != nil {
			return 0, r.err
		}
		r.err = r.advance()
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

func (r *recordReader) advance() error {
	if r.header.Last {
		return io.EOF
	}
	st := r.ahead.next()
	if st == nil {
		return damaged(r.name.Key(), "it ends after %d bytes: the rest is on none of these disks, or was never written", r.bytes)
	}
	if st.err != nil {
		return st.err
	}
	r.header, r.rest = st.header, st.data
	r.bytes += uint64(st.bytes)
	r.sum = append(r.sum, st.sum[:]...)
	return nil
}

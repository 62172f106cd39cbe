package rewrites

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/zeebo/xxh3"
	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/internal/objectdata/content"
	"ashlar/s3gw/internal/objectdata/stripeio"
	"ashlar/s3gw/store/row"
)

// The rewrite of one version: copy extents as they are stored, read them back, switch the row.

const (
	// rewriteBatchBytes bounds what is copied for one switch, but for a single longer extent.
	rewriteBatchBytes = 256 * ashlar.MiB
	// Copying a batch may take rewriteTimeout, and a second more for each rewriteRateMin bytes.
	rewriteTimeout = 2 * time.Minute
	rewriteRateMin = ashlar.MiB
)

var (
	ErrChanged     = errors.New("a client changed the version during the copy")
	ErrDiskOffline = errors.New("a disk that would get a piece is offline")
	ErrOtherLayout = errors.New("a host has not yet learnt the class's erasure code")
	ErrReadBack    = errors.New("the copy differs from the original")
)

// Admit is asked before extents are copied into a class. It may wait, or stop the rewrite with
// an error. Done is called when the copy has ended.
type Admit func(ctx context.Context, to topology.Class, extents []ashlar.Extent) (done func(), err error)

// Rewritten counts the versions that were completed, and the bytes that were switched.
type Rewritten struct{ Versions, Bytes uint64 }

// Destination says where a version is to go.
type Destination struct {
	version string
	// A transition names the class, and the id that it evaluated: "null" may mean another by now.
	// Without them the version keeps its class.
	class string
	id    []byte
}

// RewriteVersion brings all extents of a version to the current layout of a class. A version
// that is gone is no error.
func (s *Service) RewriteVersion(ctx context.Context, b *catalog.Bucket, key string, to Destination, admit Admit) (done Rewritten, err error) {
	ctx = ashlar.WithIOClass(ctx, ashlar.IORepair)
	for switched := false; ; switched = true {
		m, err := s.DB.Formed()
		if err != nil {
			return done, err
		}
		var found keytxn.Version
		b, found, err = s.find(ctx, b, key, to.version)
		if err != nil || !found.Live() || to.id != nil && !bytes.Equal(to.id, found.Row.Version) {
			return done, err
		}
		label := rowconv.ClassOf(found.Row)
		class, defined := m.Class(cmp.Or(to.class, label))
		if to.class != "" && !defined {
			return done, nil
		}
		if to.class != "" && to.class != cmp.Or(label, topology.Standard) {
			label = rowconv.StoredClass(to.class)
		}
		batch := NextBatch(class, found.Extents)
		if len(batch) == 0 && label == rowconv.ClassOf(found.Row) {
			if switched {
				done.Versions++
			}
			return done, nil
		}
		n, err := s.RewriteBatch(ctx, b, key, &Swap{Found: found, Label: label, Positions: batch, byRule: to.class != ""}, class, admit)
		done.Bytes += n
		if err != nil {
			return done, err
		}
	}
}

// find reads a version, and returns the bucket's record that has located it.
func (s *Service) find(ctx context.Context, b *catalog.Bucket, key, version string) (_ *catalog.Bucket, found keytxn.Version, err error) {
	err = s.Catalog.Located(ctx, b, func(now *catalog.Bucket) (err error) {
		b = now
		found, err = s.Txns.Find(ctx, b.PartitionOf(key), key, version)
		return err
	})
	return b, found, err
}

// NextBatch returns the positions of the first extents that do not have the layout of the class.
func NextBatch(class topology.Class, extents []ashlar.Extent) (positions []int) {
	for i, x := range extents {
		if !class.Holds(x) {
			positions = append(positions, i)
		}
	}
	return firstBatch(positions, func(i int) uint64 { return extents[i].Bytes })
}

// firstBatch returns as many of the positions as are copied for one switch.
func firstBatch(positions []int, length func(int) uint64) []int {
	var size uint64
	for n, i := range positions {
		size += length(i)
		if size > rewriteBatchBytes && n > 0 {
			return positions[:n]
		}
	}
	return positions
}

// Swap is one switch of a row: copies replace the extents at some positions.
//
// Invariants, which check verifies before the switch:
//   - The positions ascend, and each has one copy, of the same part and length as its original. In a
//     conversion, that is the length of the content.
//   - Every copy is a new write, and no original is also at a position that stays. So the trash gets
//     no extent that the row still names.
//
// The switch is conditional on the row still having exactly the extents of found.
type Swap struct {
	Found      keytxn.Version // the version that was copied
	Label      string         // its storage class afterwards
	byRule     bool
	Positions  []int
	copies     []ashlar.Extent
	first      stripeio.Written // tells how old the copies are
	conversion *conversion      // nil if the stored bytes are copied
}

func (w *Swap) check() error {
	if len(w.copies) != len(w.Positions) {
		return fmt.Errorf("%d copies replace %d extents", len(w.copies), len(w.Positions))
	}
	type write struct {
		id   ashlar.WriteID
		part int
	}
	uses := map[write]int{}
	for _, x := range slices.Concat(w.Found.Extents, w.copies) {
		uses[write{x.Write, int(x.Part)}]++
	}
	for n, i := range w.Positions {
		switch old, made := w.Found.Extents[i], w.copies[n]; {
		case n > 0 && i <= w.Positions[n-1]:
			return fmt.Errorf("the positions %v do not ascend", w.Positions)
		case w.copyOf(n).Bytes() != w.Found.PartBytes(i) || w.conversion == nil && made.Bytes != old.Bytes || made.Part != old.Part:
			return fmt.Errorf("the copy of extent %d has another part or length", i)
		case old.Bytes > 0 && uses[write{old.Write, int(old.Part)}]+uses[write{made.Write, int(made.Part)}] > 2:
			return fmt.Errorf("extent %d or its copy is used twice", i)
		}
	}
	return nil
}

// copyOf returns what replaces the extent at the nth position.
func (w *Swap) copyOf(n int) content.Content {
	if w.conversion != nil {
		return w.conversion.parts[n]
	}
	part := w.Found.Part(w.Positions[n])
	part.Extents[0] = w.copies[n]
	return part
}

// planned returns the originals with the greatest lengths that their copies may get, and the sum of those.
func (w *Swap) planned() (extents []ashlar.Extent, size uint64) {
	for _, i := range w.Positions {
		x := w.Found.Extents[i]
		if w.conversion != nil {
			x.Bytes = max(x.Bytes, w.Found.PartBytes(i))
		}
		extents, size = append(extents, x), size+x.Bytes
	}
	return extents, size
}

func (w *Swap) originals() (extents []ashlar.Extent, size uint64) {
	for _, i := range w.Positions {
		extents, size = append(extents, w.Found.Extents[i]), size+w.Found.Extents[i].Bytes
	}
	return extents, size
}

func (s *Service) RewriteBatch(ctx context.Context, b *catalog.Bucket, key string, w *Swap, class topology.Class, admit Admit) (size uint64, err error) {
	_, size = w.originals()
	planned, most := w.planned()
	for _, x := range planned {
		probe := ashlar.Extent{Part: x.Part, Bytes: x.Bytes, StripeBytes: class.StripeBytes, SmallMax: class.SmallMax, Large: class.Large, Small: class.Small}
		probe.Table = class.TableFor(probe)
		if !s.online(b, key, probe) {
			return 0, ashlar.E("store: rewrite", "", ashlar.Unavailable, ErrDiskOffline)
		}
	}
	done, err := admit(ctx, class, planned)
	if err != nil {
		return 0, err
	}
	defer done()
	copying, cancel := context.WithTimeout(ctx, rewriteTimeout+time.Duration(most/rewriteRateMin)*time.Second)
	defer cancel()
	began := s.Data.Now()
	for _, i := range w.Positions {
		if err = s.copyExtent(copying, b, key, w, class, w.Found.Part(i)); err != nil {
			break
		}
	}
	if err == nil {
		if broken := w.check(); broken != nil { // nothing is released: a copy may be an original
			return 0, s.DB.Violated(storeerr.Subject(b.Name, key), broken)
		}
		err = s.Data.CommitConfirmed(ctx, b, key, w.copies, began, func(options metadb.Options) error {
			return s.Txns.With(options).Mutate(ctx, b, key, func(ch *keytxn.Change) error { return s.switchRow(ctx, ch, w) })
		})
	}
	if err != nil {
		s.Errors.Add(1)
		s.Data.Release(ctx, b, key, w.copies, err)
		return 0, err
	}
	s.RewrittenBytes.Add(int64(size))
	return size, nil
}

// online reports whether each piece of an extent has its own disk. On handoff disks a copy would
// survive less than the original.
func (s *Service) online(b *catalog.Bucket, key string, x ashlar.Extent) bool {
	m := s.DB.Maps()
	for stripe := range x.Stripes(b.ID, key, 0, x.Bytes) {
		for i := range stripe.Code.Pieces() {
			if !m.Seat(stripe.ID, i).Live {
				return false
			}
		}
	}
	return true
}

// copyExtent stores every piece of a copy, adds it to the swap, and reads it back.
func (s *Service) copyExtent(ctx context.Context, b *catalog.Bucket, key string, w *Swap, class topology.Class, original content.Content) error {
	const op = "store: rewrite"
	source, length, err := s.open(ctx, b, key, w, original)
	if err != nil {
		return err
	}
	x := original.Extents[0]
	req := wire.WriteRequest{Bucket: b.ID, Key: key, Part: x.Part, Bytes: int64(length), Epoch: s.DB.Maps().Epoch, Ack: wire.AckAll, NoHandoff: true, Class: class.Name}
	sent, stored := xxh3.New(), xxh3.New()
	copied, err := s.write(ctx, req, w, original, io.TeeReader(source, sent))
	source.Close()
	if err != nil {
		return err
	}
	if len(w.copies) == 1 {
		w.first.At = time.Now().Round(0)
	}
	switch {
	case len(copied.Extents) != 1 || copied.Bytes() != original.Bytes() || copied.Extents[0].Part != x.Part || w.conversion == nil && copied.Extents[0].Bytes != x.Bytes:
		return ashlar.E(op, "", ashlar.Internal, fmt.Errorf("want %d bytes of part %d, stored %+v", length, x.Part, copied.Extents))
	case !class.Holds(copied.Extents[0]):
		return ashlar.E(op, "", ashlar.Stale, ErrOtherLayout)
	}
	back, err := s.readBack(ctx, b, key, w, copied)
	if err != nil {
		return err
	}
	defer back.Close()
	if _, err := io.Copy(stored, back); err != nil {
		return err
	}
	if stored.Sum128() != sent.Sum128() {
		return ashlar.E(op, "", ashlar.Corrupt, ErrReadBack)
	}
	return nil
}

// switchRow switches the row, if it still has the extents that were copied. Tags, locks and whatever
// else a client has changed meanwhile stay.
func (s *Service) switchRow(ctx context.Context, ch *keytxn.Change, w *Swap) error {
	now, at, err := ch.VersionAt(ctx, row.VersionID(w.Found.Row.Version))
	if err == storeerr.ErrNothing || err == nil && (rowconv.ClassOf(now.Row) != rowconv.ClassOf(w.Found.Row) || !slices.Equal(now.Extents, w.Found.Extents)) {
		err = ashlar.E("store: rewrite", "", ashlar.Busy, ErrChanged)
	}
	if err != nil {
		return err
	}
	m := proto.CloneOf(now.Row)
	ch.ByRule, ch.Unrecorded = w.byRule, w.Label == rowconv.ClassOf(m)
	if !ch.Unrecorded { // search and inventory follow the feed
		m.Attributes = cmp.Or(m.Attributes, &row.Attributes{})
		m.Attributes.StorageClass = []byte(w.Label)
	}
	if len(w.copies) == 0 {
		return ch.Write(at, m)
	}
	if err := w.first.Fresh(); err != nil {
		return err
	}
	next := now.Clone()
	for n, i := range w.Positions {
		next.SetPart(i, w.copyOf(n))
		if !s.online(ch.Bucket, ch.Key, w.copies[n]) {
			return ashlar.E("store: rewrite", "", ashlar.Unavailable, ErrDiskOffline)
		}
	}
	originals, _ := w.originals()
	return errors.Join(metadb.TrashVersion(&ch.Txn, ch.Partition, ch.Key, m.Version, originals, ch.At, now.Describe()), ch.ReplaceContent(at, m, next))
}

package sitestore

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/zeebo/xxh3"
	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/internal/objectdata/content"
	"ashlar/s3gw/internal/objectdata/stripeio"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/store/row"
)

// How a site stores the versions of the other one. Small content comes with its version. Other
// content is staged first, as the parts of an upload: rows must refer to stripes within an hour,
// and an interrupted transfer continues with the next part or chunk (stage.go).

// errLacking says that a version cannot be stored without its content.
var errLacking = errors.New("the content is missing")

// arrival is a version that is being received.
type arrival struct {
	*VersionState
	row *row.Object
	// stored is the content, if it came with the version.
	stored *stripeio.Written
	// copied is the content, if it was found to equal that of the null version which it replaces.
	copied *content.Content
	// lacks is the result: the positions of the parts that must be sent.
	lacks []int
}

func newArrival(v *VersionState) (*arrival, error) {
	a := &arrival{VersionState: v, row: &row.Object{}}
	if err := row.Decode(nil, v.Row, a.row); err != nil {
		return nil, err
	}
	a.row = portable(a.row) // the other site must not name this one's extents
	numbers := map[uint32]bool{}
	for _, p := range v.Parts {
		if numbers[stagedNumber(p)] || p.Number > rowconv.PartsMax {
			return nil, storeerr.Invalid("the part number %d", p.Number)
		}
		numbers[stagedNumber(p)] = true
	}
	if len(a.row.Version) != len(row.VersionID{}) {
		return nil, storeerr.Invalid("a version id of %d bytes", len(a.row.Version))
	}
	if doomed(a.row) {
		return nil, storeerr.Invalid("a version that is marked as deleted")
	}
	return a, nil
}

func (a *arrival) id() row.VersionID { return row.VersionID(a.row.Version) }

// upload is the id of the upload that stages the content. Replicas of two keys can have one version id. A
// version that is converted during its transfer gets another upload: what was staged no longer fits its state.
func (a *arrival) upload() row.VersionID {
	if a.Upload != nil {
		return *a.Upload
	}
	text := slices.Concat([]byte(a.Key), a.row.Version, a.row.EtagMd5, a.Salts)
	for _, p := range a.Parts {
		for _, n := range []uint64{p.Bytes, p.Compression.Bytes, p.Compression.Plain} {
			text = binary.AppendUvarint(text, n)
		}
	}
	id := a.id()
	binary.BigEndian.PutUint64(id[8:], xxh3.Hash(text))
	return id
}

// contentIn returns the content with the extents, one for each part, that this site has stored it in.
func (a *arrival) contentIn(extents []ashlar.Extent) content.Content {
	c := content.Content{Extents: extents, Sums: a.Sums, Encrypted: a.row.Encryption != nil, Salts: a.Salts}
	for _, p := range a.Parts {
		c.Compression = append(c.Compression, p.Compression)
	}
	return c
}

// stagedNumber is a part's number in an upload, which has no part 0.
func stagedNumber(p StoredPart) uint32 { return max(p.Number, 1) }

// sameContent reports whether a row of the same id has the arrival's content.
func (a *arrival) sameContent(m *row.Object) bool {
	return m != nil && m.Bytes == a.row.Bytes && bytes.Equal(m.EtagMd5, a.row.EtagMd5) && m.EtagParts == a.row.EtagParts &&
		m.DeleteMarker == a.row.DeleteMarker && m.Encryption.GetMode() == a.row.Encryption.GetMode()
}

// sameImmutables is sameContent, and also compares what no client can change in a version. The content is useless
// without those fields: user metadata may have the key of a client's own encryption, and an SDK rejects a wrong
// checksum.
func (a *arrival) sameImmutables(m *row.Object) bool {
	return a.sameContent(m) && m.ModifiedNs == a.row.ModifiedNs && proto.Equal(m.Checksum, a.row.Checksum) &&
		proto.Equal(immutableAttributes(m), immutableAttributes(a.row))
}

func immutableAttributes(m *row.Object) *row.Attributes {
	out := &row.Attributes{}
	proto.Merge(out, m.Attributes)
	out.Tags, out.StorageClass = nil, nil
	return out
}

// Put makes a standby's version equal to the primary's, which exists. content is nil, or that of
// the only part. If the content is needed and was not staged, nothing changes, and the result has
// the positions of the missing parts. Errors: ErrNoSuchBucket.
func (m *Mirror) Put(ctx context.Context, session uint64, v *VersionState, content io.Reader) (lacks []int, err error) {
	return m.arrive(ctx, writegate.Pass{Writer: writegate.Primary, Session: session}, v, content, func(ch *keytxn.Change, a *arrival) error {
		overwrites := m.sparing && ch.Versioning == row.Bucket_NEVER && ch.Current.Row != nil
		err := m.put(ctx, ch, a)
		if err == nil && overwrites && (ch.Prepares || ch.Inserted) {
			err = m.announce(ctx)
		}
		return err
	})
}

func (m *Mirror) put(ctx context.Context, ch *keytxn.Change, a *arrival) error {
	found, err := versionOrNone(ctx, ch, a.id())
	if err != nil {
		return err
	}
	null, err := otherNull(ctx, ch, a, found)
	if err != nil {
		return err
	}
	if err := m.spareNull(ctx, ch, a, null, found); err != nil || ch.Prepares {
		return err
	}
	needsContent := !a.sameImmutables(found.Row)
	switch {
	case found.Row == nil:
		return m.s.insert(ctx, ch, a)
	case needsContent && (!m.sparing || found.Row.DeleteMarker):
		return evict(ctx, ch, found)
	case null.Row != nil:
		return evict(ctx, ch, null)
	case needsContent:
		return m.s.substitute(ctx, ch, a, found)
	case a.stored != nil && !doomed(found.Row) && a.row.NullVersion == found.Row.NullVersion:
		return storeerr.ErrIdle
	}
	return update(ch, found, a.row)
}

// ReplaceContent gives a version the content that was staged for it, in place of one that is
// damaged. Nothing else of it changes, so no lock forbids that. The content stays if this site can read it,
// whatever the other one says. The check begins with the part at the position suspect. The result is that of Put.
func (m *Mirror) ReplaceContent(ctx context.Context, pass writegate.Pass, v *VersionState, suspect int) (lacks []int, err error) {
	if damaged, err := m.damaged(ctx, v, suspect); !damaged {
		return nil, err
	}
	return m.arrive(ctx, pass, v, nil, func(ch *keytxn.Change, a *arrival) error {
		found, at, err := ch.VersionAt(ctx, a.id())
		if err == storeerr.ErrNothing || err == nil && !a.sameContent(found.Row) {
			return storeerr.ErrNoSuchVersion
		} else if err != nil {
			return err
		}
		c, err := m.s.content(ctx, ch, a)
		if err != nil {
			return err
		}
		ch.Unrecorded = true
		return errors.Join(metadb.Trash(&ch.Txn, ch.Partition, ch.Key, found.Extents, ch.At), ch.ReplaceContent(at, proto.CloneOf(found.Row), c))
	})
}

// damaged reports whether this site fails to read its copy of a version. Errors: ErrNoSuchVersion.
func (m *Mirror) damaged(ctx context.Context, v *VersionState, suspect int) (bool, error) {
	own, err := m.Export(ctx, v.Object)
	if err != nil {
		return false, err
	}
	if !own.SameVersion(v) {
		return false, storeerr.ErrNoSuchVersion
	}
	for n := range uint(len(own.Parts)) {
		i := int((uint(suspect) + n) % uint(len(own.Parts)))
		if _, err := m.SumPart(ctx, own, i); err != nil {
			if ctx.Err() != nil || ashlar.Is(err, ashlar.Busy) {
				return false, err
			}
			return true, nil
		}
	}
	return false, nil
}

// arrive receives the content, if any, and commits what fn decides.
func (m *Mirror) arrive(ctx context.Context, pass writegate.Pass, v *VersionState, content io.Reader, fn func(*keytxn.Change, *arrival) error) ([]int, error) {
	a, err := newArrival(v)
	if err != nil {
		return nil, err
	}
	b, err := m.bucket(ctx, v.Object)
	if err != nil {
		return nil, err
	}
	r := stripeio.Written{}
	if content != nil {
		if len(v.Parts) != 1 {
			return nil, storeerr.Invalid("content for %d parts", len(v.Parts))
		}
		if r, err = m.receive(ctx, b, a, v.Parts[0], content); err != nil {
			return nil, err
		}
		a.stored = &r
	}
	used := false
	err = m.s.Data.CommitConfirmed(ctx, b, v.Key, r.Extents, r.Began, func(options metadb.Options) error {
		m := m.with(options)
		for again := true; again; {
			err := m.change(ctx, pass, v.Object, func(ch *keytxn.Change) error {
				a.lacks, a.copied = nil, nil
				err := fn(ch, a)
				used, again = err == nil && ch.Inserted, err == nil && ch.Prepares
				return err
			})
			if err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil || !used {
		m.s.Data.Release(ctx, b, v.Key, r.Extents, err)
	}
	if err == errLacking {
		return a.lacks, nil
	}
	return nil, err
}

// receive stores a part as it comes. body fails instead of ending if it is not intact.
func (m *Mirror) receive(ctx context.Context, b *catalog.Bucket, a *arrival, p StoredPart, body io.Reader) (stripeio.Written, error) {
	formed, err := m.s.DB.Formed()
	if err == nil && p.Compression.Shrank() && !b.MayHoldCompressed() { // the bucket's setting may arrive later
		err = m.s.Catalog.RequireFormats(ctx, topology.StoresCompression)
	}
	if err != nil {
		return stripeio.Written{}, err
	}
	req := wire.WriteRequest{Bucket: b.ID, Key: a.Key, Part: p.Number, Bytes: int64(p.Bytes), Epoch: formed.Epoch, Ack: b.Ack(), Class: rowconv.WriteClass(formed, rowconv.ClassOf(a.row))}
	req = content.Request(req, a.row.Encryption != nil, p.Compression)
	r := stripeio.Written{Began: m.s.Data.Now()}
	x, err := m.s.Data.WriteStripes(ctx, req, body)
	if err != nil {
		return r, err
	}
	r.Extents, r.At = []ashlar.Extent{x}, time.Now().Round(0)
	rest, err := io.Copy(io.Discard, body)
	if err == nil && (rest != 0 || x.Bytes != p.Bytes) {
		err = storeerr.ErrBodyLength
	}
	if err != nil {
		m.s.Data.Discard(ctx, b, a.Key, r.Extents)
	}
	return r, err
}

// content returns the content of an arrival. If that was staged, it adds the removal of the staged parts to the
// transaction.
func (s *Site) content(ctx context.Context, ch *keytxn.Change, a *arrival) (content.Content, error) {
	if a.stored != nil {
		return a.contentIn(a.stored.Extents), a.stored.Fresh()
	}
	staged := map[uint32]rowconv.PartRow{}
	endUpload, err := s.ReadUpload(ctx, ch, a.upload(), func(p rowconv.PartRow) { staged[uint32(p.PartNumber)] = p })
	if err != nil && err != storeerr.ErrNoSuchUpload {
		return content.Content{}, err
	}
	var extents []ashlar.Extent
	for i, want := range a.Parts {
		switch p, ok := staged[stagedNumber(want)]; {
		case want.Bytes == 0:
			extents = append(extents, ashlar.Extent{Part: want.Number})
		case !ok:
			a.lacks = append(a.lacks, i)
		default:
			extents = append(extents, p.Content.Extents...)
			ch.Conds = append(ch.Conds, meta.Cond{Key: p.Key, Kind: meta.CondVersion, Version: p.Version})
			ch.Deletes = append(ch.Deletes, p.Key)
			ch.Count(row.CountPartBytes, -int64(p.Row.Bytes))
		}
	}
	if a.lacks != nil {
		return content.Content{}, errLacking
	}
	if endUpload != nil {
		return a.contentIn(extents), endUpload()
	}
	return a.contentIn(extents), nil
}

// insert puts a version where its id belongs. A null version replaces the key's other one.
func (s *Site) insert(ctx context.Context, ch *keytxn.Change, a *arrival) error {
	m, cur := proto.CloneOf(a.row), ch.Current.Row
	if err := s.SealDataKey(ctx, ch.Bucket, ch.Key, m.Encryption, a.DataKey); err != nil {
		return err
	}
	before := ch.Txn
	c, err := s.content(ctx, ch, a)
	if err != nil {
		return err
	}
	if a.copied != nil && !slices.Equal(c.Extents, a.copied.Extents) { // a part was staged again meanwhile
		return storeerr.ErrKeyChanged
	}
	onTop := bytes.Compare(m.Version, cur.GetVersion()) > 0
	if !onTop && a.copied != nil && cur.NullVersion { // canReplace has found no version between them
		onTop, ch.Evicts, ch.Bypass = true, true, true
	}
	if !onTop && m.NullVersion && (cur.NullVersion || len(cur.NullAt) > 0) {
		old, err := subject(ctx, ch, row.VersionID{})
		if err != nil {
			return err
		}
		if old.Row == cur || bytes.Compare(old.Row.GetVersion(), m.Version) > 0 { // a clock was set back, or a site has
			ch.Txn, ch.RowConds = before, nil
			return evict(ctx, ch, old)
		}
	}
	if onTop {
		err = ch.Displace(ctx, m)
	} else {
		err = ch.MakeSpaceBelow(ctx, m)
	}
	if err == nil {
		ch.ForeignID = true // the manifest gets an id of its own
		err = ch.SetContent(m, c)
	}
	if err == nil && !m.NullVersion {
		err = allowVersions(ch)
	}
	if err != nil {
		return err
	}
	ch.Bounded, ch.Inserted = false, true
	ch.Deletes = append(ch.Deletes, ch.Bucket.ObjectOf(ch.Key, m).TombstoneKey())
	ch.Tally(m, onTop, 1)
	if onTop {
		return ch.StoreCurrent(m)
	}
	return ch.Write(ch.Partition.OldObject(ch.Key, row.VersionID(m.Version)), m)
}

// allowVersions marks a partition that gets a version before its bucket's record says that it has any.
func allowVersions(ch *keytxn.Change) error {
	if ch.Versioning != row.Bucket_NEVER {
		return nil
	}
	return ch.Write(ch.Partition.Mark(row.MarkVersioned), &row.Mark{Format: row.Format})
}

// evict removes a version that is in the way of another. The caller then decides again.
func evict(ctx context.Context, ch *keytxn.Change, found keytxn.Version) error {
	ch.Bypass, ch.Prepares = true, true
	_, err := ch.DeleteVersion(ctx, rowconv.VersionOf(found.Row))
	return err
}

// update gives a version the attributes of want. It shortens no compliance retention.
func update(ch *keytxn.Change, found keytxn.Version, want *row.Object) error {
	m, old := proto.CloneOf(want), found.Row
	m.Format, m.Extents, m.Manifest, m.NullAt, m.DueNs, m.Encryption = old.Format, old.Extents, old.Manifest, old.NullAt, old.DueNs, old.Encryption
	m.SavedBytes = old.SavedBytes
	own, wanted := rowconv.LockOf(old.Lock, old.ModifiedNs), rowconv.LockOf(m.Lock, m.ModifiedNs)
	if own.Mode == rowconv.Compliance && own.Until.After(ch.At) && (wanted.Mode != rowconv.Compliance || wanted.Until.Before(own.Until)) {
		m.Lock = rowconv.RowLock(rowconv.JoinLocks(wanted, rowconv.Lock{Mode: own.Mode, Until: own.Until}, ch.At))
	}
	if proto.Equal(agreed(m), agreed(old)) {
		if bytes.Equal(notesDigest(m), notesDigest(old)) {
			return storeerr.ErrIdle
		}
		// Bucket replication may have passed the version here. Only the feed leads it back after a promotion.
		ch.Unrecorded = !losesDelivery(old, m)
	}
	return replace(ch, found, m)
}

// losesDelivery reports whether old has a delivered copy at a remote, and next has none there.
func losesDelivery(old, next *row.Object) bool {
	return slices.ContainsFunc(old.Replication.GetDeliveries(), func(was *row.Delivery) bool {
		stays := func(d *row.Delivery) bool { return d.Remote == was.Remote && d.Digest != 0 }
		return was.Digest != 0 && !slices.ContainsFunc(next.Replication.GetDeliveries(), stays)
	})
}

// replace writes the row of a version again. It keeps its id, but may become or cease to be the
// null version. The key must have no other one then.
func replace(ch *keytxn.Change, found keytxn.Version, m *row.Object) error {
	renamed, revived := found.Row.NullVersion != m.NullVersion, doomed(found.Row) && !doomed(m)
	if revived {
		ch.Deletes = append(ch.Deletes, ch.Bucket.ObjectOf(ch.Key, m).TombstoneKey())
	}
	if (renamed || revived) && !m.NullVersion && !doomed(m) {
		if err := allowVersions(ch); err != nil {
			return err
		}
	}
	at := ch.Partition.OldObject(ch.Key, row.VersionID(m.Version))
	switch {
	case found.Row == ch.Current.Row:
		return ch.StoreCurrent(m)
	case renamed:
		top := proto.CloneOf(ch.Current.Row)
		top.NullAt = nil
		if m.NullVersion {
			top.NullAt = m.Version
		}
		return errors.Join(ch.StoreCurrent(top), ch.Write(at, m))
	}
	return ch.ChangeOther(at, m)
}

package keytxn

import (
	"bytes"
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/internal/objectdata/content"
	"ashlar/s3gw/store/row"
)

// Version is what lies under a key at one moment.
type Version struct {
	Row        *row.Object // nil if the key has no object
	rowVersion uint64      // of the row
	unverified bool        // it is from a replica that may lag
	content.Content
}

// Live reports whether there is an object: a delete marker is none.
func (c *Version) Live() bool { return c.Row != nil && !c.Row.DeleteMarker }

func (c *Version) ETag() string {
	if !c.Live() {
		return ""
	}
	return rowconv.ETag(c.Row.EtagMd5, c.Row.EtagParts)
}

// describedBytesMax leaves most of a transaction to the manifest of the new content.
const describedBytesMax = meta.TxnBytesMax / 8

// Describe returns the version's row with its manifest inlined, or nil if that is too long. The trash keeps it
// with replaced content, which a recovery could not read without its lengths, salts and sealed key.
func (c *Version) Describe() []byte {
	m := c.Row
	if len(m.Manifest) > 0 {
		m = proto.CloneOf(m)
		m.Extents, m.Manifest = c.Columns(), nil
	}
	value, err := row.Encode(m)
	if err != nil || len(value) > describedBytesMax {
		return nil
	}
	return value
}

// ReadCurrent reads the object under key with its extents.
func (s *Service) ReadCurrent(ctx context.Context, pt metadb.Partition, key string) (Version, error) {
	for n := range metadb.AttemptsMax {
		r, err := s.DB.GetIn(ctx, pt, pt.Object(key))
		if err != nil {
			return Version{}, err
		}
		c, ok, err := s.Load(ctx, pt, r)
		if ok || err != nil {
			return c, err
		}
		if metadb.Backoff.Sleep(ctx, n) != nil {
			return Version{}, ashlar.E("store: read", key, ashlar.Unavailable, ctx.Err())
		}
	}
	return Version{}, storeerr.ErrContended
}

// readRecent is ReadCurrent from the nearest replica, so its result is unverified. It reports false if it has none.
func (s *Service) readRecent(ctx context.Context, pt metadb.Partition, key string) (Version, bool) {
	r, ok := s.DB.GetRecent(ctx, pt, pt.Object(key))
	if !ok {
		return Version{}, false
	}
	c, ok, err := s.Load(ctx, pt, r)
	c.unverified = true
	return c, ok && err == nil
}

// Load decodes an object row and fetches its manifest. It reports false if
// the manifest is gone: then the row is no longer current.
func (s *Service) Load(ctx context.Context, pt metadb.Partition, r *meta.Row) (c Version, ok bool, err error) {
	return LoadFrom(pt.Slot, r, func(key []byte) (*meta.Row, error) { return s.DB.GetIn(ctx, pt, key) })
}

func LoadFrom(pt row.Slot, r *meta.Row, get func(key []byte) (*meta.Row, error)) (c Version, ok bool, err error) {
	if r == nil {
		return c, true, nil
	}
	c.rowVersion = r.Version
	if c.Row, err = rowconv.DecodeObject(r); err != nil {
		return c, false, err
	}
	columns := c.Row.Extents
	if len(c.Row.Manifest) > 0 {
		mr, err := get(pt.Manifest(c.Row.Manifest))
		if err != nil || mr == nil {
			return c, false, err
		}
		var m row.Manifest
		if err := row.Decode(mr.Key, mr.Value, &m); err != nil {
			return c, false, err
		}
		columns = m.Extents
	}
	if c.Content, err = content.FromColumns(columns, c.Row.Encryption != nil); err != nil {
		return c, false, err
	}
	return c, true, c.Check(c.Row)
}

// OtherKey returns the row key under which a version lies if it is not the
// current one, nil if there cannot be any. cur must not be nil.
func OtherKey(pt metadb.Partition, key string, cur *row.Object, version string) []byte {
	if version == rowconv.NullVersion {
		if len(cur.NullAt) != len(row.VersionID{}) {
			return nil
		}
		return pt.OldObject(key, row.VersionID(cur.NullAt))
	}
	id, ok := row.ParseVersionID(version)
	if !ok || bytes.Equal(cur.NullAt, id[:]) {
		return nil
	}
	return pt.OldObject(key, id)
}

// Find reads the version of a key; an empty version is the current one. The
// result has no row if there is none.
func (s *Service) Find(ctx context.Context, pt metadb.Partition, key, version string) (Version, error) {
	for n := range metadb.AttemptsMax {
		cur, err := s.ReadCurrent(ctx, pt, key)
		if err != nil || cur.Row == nil || version == "" || rowconv.VersionOf(cur.Row) == version {
			return cur, err
		}
		at := OtherKey(pt, key, cur.Row, version)
		if at == nil {
			return Version{}, nil
		}
		r, err := s.DB.GetIn(ctx, pt, at)
		if err != nil {
			return Version{}, err
		}
		if r != nil {
			found, ok, err := s.Load(ctx, pt, r)
			if ok || err != nil {
				return found, err
			}
		} else if same, err := s.DB.GetIn(ctx, pt, pt.Object(key)); err != nil || same != nil && same.Version == cur.rowVersion {
			return Version{}, err // it did not move meanwhile: it is not there
		}
		if metadb.Backoff.Sleep(ctx, n) != nil {
			return Version{}, ashlar.E("store: read", key, ashlar.Unavailable, ctx.Err())
		}
	}
	return Version{}, storeerr.ErrContended
}

// Other reads a version that is not current, and makes the transaction depend
// on it. storeerr.ErrNothing says that it is not there, storeerr.ErrKeyChanged that the key changed
// between the two reads: the version may have become current.
func (ch *Change) Other(ctx context.Context, at []byte) (Version, error) {
	r, err := ch.s.DB.GetIn(ctx, ch.Partition, at)
	if err != nil {
		return Version{}, err
	}
	if r == nil {
		same, err := ch.s.DB.GetIn(ctx, ch.Partition, ch.Partition.Object(ch.Key))
		switch {
		case err != nil:
			return Version{}, err
		case same == nil || same.Version != ch.Current.rowVersion:
			return Version{}, storeerr.ErrKeyChanged
		}
		return Version{}, storeerr.ErrNothing
	}
	old, ok, err := ch.s.Load(ctx, ch.Partition, r)
	if err == nil && !ok {
		err = storeerr.ErrKeyChanged // its manifest went with it between the two reads
	}
	ch.Expect(r)
	return old, err
}

// Expect makes the transaction depend on a row as it was read. If it changed,
// the change is decided again.
func (ch *Change) Expect(r *meta.Row) {
	// A row may be read twice, but the feed must get one edit of it.
	if !slices.ContainsFunc(ch.expected, func(e *meta.Row) bool { return bytes.Equal(e.Key, r.Key) }) {
		ch.expected = append(ch.expected, r)
	}
	ch.RowConds = append(ch.RowConds, len(ch.Conds))
	ch.Conds = append(ch.Conds, meta.Cond{Key: r.Key, Kind: meta.CondVersion, Version: r.Version})
}

// ByID finds a version, be it the null version or a delete marker, and makes the transaction
// depend on it. storeerr.ErrNothing says that there is none.
func (ch *Change) ByID(ctx context.Context, id row.VersionID) (Version, error) {
	switch order := bytes.Compare(id[:], ch.Current.Row.GetVersion()); {
	case order > 0: // the current version has the highest id
		return Version{}, storeerr.ErrNothing
	case order == 0:
		return ch.Current, nil
	}
	return ch.Other(ctx, ch.Partition.OldObject(ch.Key, id))
}

// VersionAt finds a version with its extents and the key of its row. The transaction depends on it.
func (ch *Change) VersionAt(ctx context.Context, id row.VersionID) (found Version, at []byte, err error) {
	switch {
	case ch.Current.Row == nil:
		return found, nil, storeerr.ErrNothing
	case bytes.Equal(ch.Current.Row.Version, id[:]):
		return ch.Current, ch.Partition.Object(ch.Key), nil
	}
	at = ch.Partition.OldObject(ch.Key, id)
	found, err = ch.Other(ctx, at)
	return found, at, err
}

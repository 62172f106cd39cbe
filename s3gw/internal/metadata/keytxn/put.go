package keytxn

import (
	"bytes"
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/internal/objectdata/content"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store/row"
)

// Put writes a new current version on top of what is there. The versioning of
// the bucket says whether what is there stays: a version with an id does, the
// null version only where the new one has an id.
func (ch *Change) Put(ctx context.Context, m *row.Object, c content.Content) error {
	ch.stamp(m)
	return ch.PutOnTop(ctx, m, c)
}

func (ch *Change) PutOnTop(ctx context.Context, m *row.Object, c content.Content) error {
	if err := ch.ApplyLock(ctx, m); err != nil {
		return err
	}
	if err := ch.Displace(ctx, m); err != nil {
		return err
	}
	if err := ch.SetContent(m, c); err != nil {
		return err
	}
	ch.Tally(m, true, 1)
	return ch.StoreCurrent(m)
}

// SetContent gives a new version its content. It comes before Tally.
func (ch *Change) SetContent(m *row.Object, c content.Content) error {
	columns := c.Columns()
	m.Extents, m.Manifest, m.SavedBytes = columns, nil, c.SavedBytes()
	if len(c.Extents) > row.InlineExtentsMax {
		m.Extents, m.Manifest = nil, m.Version
		if ch.ForeignID {
			m.Manifest = new(row.NewVersionID(ch.At))[:]
		}
		if err := ch.Write(ch.Partition.Manifest(m.Manifest), &row.Manifest{Format: row.Format, Extents: columns}); err != nil {
			return err
		}
	}
	ch.Bounded = !m.DeleteMarker
	return c.Check(m)
}

// ReplaceContent writes m, a copy of the row at a key, with the same content stored elsewhere. No quota
// holds that. The caller disposes of the old extents.
func (ch *Change) ReplaceContent(at []byte, m *row.Object, c content.Content) error {
	current := bytes.Equal(at, ch.Partition.Object(ch.Key))
	ch.Tally(m, current, -1)
	if len(m.Manifest) > 0 {
		ch.Deletes = append(ch.Deletes, ch.Partition.Manifest(m.Manifest))
	}
	ch.ForeignID = true // a manifest never changes: a reader pairs it with the row that it has read
	if err := ch.SetContent(m, c); err != nil {
		return err
	}
	ch.Bounded = false
	ch.Tally(m, current, 1)
	return ch.Write(at, m)
}

// stamp gives a new version its id and its time.
func (ch *Change) stamp(m *row.Object) {
	id := row.NewVersionID(ch.At)
	if ch.Current.Row != nil {
		id = id.Above(ch.Current.Row.Version)
	}
	m.Format, m.NullVersion = row.Format, !rowconv.VersioningEnabled(ch.Versioning)
	m.Version = id[:]
	m.ModifiedNs = ch.At.UnixNano()
}

// Displace clears the way for a new current version.
func (ch *Change) Displace(ctx context.Context, m *row.Object) error {
	cur := ch.Current.Row
	m.NullAt = nil
	if cur == nil {
		return nil
	}
	if cur.NullVersion && m.NullVersion {
		ch.Tally(cur, true, -1)
		return ch.drop(ch.Current, ch.Current.Describe())
	}
	nullAt, err := ch.cover()
	if err != nil || !m.NullVersion {
		m.NullAt = nullAt
		return err
	}
	at := OtherKey(ch.Partition, ch.Key, cur, rowconv.NullVersion)
	if at == nil {
		return nil
	}
	old, err := ch.Other(ctx, at)
	if err != nil {
		return err
	}
	return ch.DropOther(old, at)
}

// cover moves the current version to the older ones, and returns under which
// id the null version lies afterwards.
func (ch *Change) cover() (nullAt []byte, err error) {
	cur := ch.Current.Row
	nullAt = cur.NullAt
	if cur.NullVersion {
		nullAt = cur.Version
	}
	old := proto.CloneOf(cur)
	old.NullAt, old.DueNs = nil, 0
	ch.Tally(cur, true, -1)
	ch.Tally(cur, false, 1)
	return nullAt, ch.Write(ch.Partition.OldObject(ch.Key, row.VersionID(cur.Version)), old)
}

// RewriteCurrent writes the current version again with other attributes and the same
// content. It must be the null version of a bucket without versioning enabled.
func (ch *Change) RewriteCurrent(m *row.Object) error {
	ch.stamp(m)
	old := ch.Current.Row
	m.Extents, m.Manifest, m.SavedBytes = old.Extents, old.Manifest, old.SavedBytes
	return ch.StoreCurrent(m)
}

// MakeSpaceBelow prepares for a version that is older than the current one. Of two null versions, the later one stays.
func (ch *Change) MakeSpaceBelow(ctx context.Context, m *row.Object) error {
	top := proto.CloneOf(ch.Current.Row)
	if m.NullVersion {
		if top.NullVersion || bytes.Compare(top.NullAt, m.Version) > 0 {
			return storeerr.ErrNothing
		}
		if at := OtherKey(ch.Partition, ch.Key, top, rowconv.NullVersion); at != nil {
			old, err := ch.Other(ctx, at)
			if err == nil {
				err = ch.DropOther(old, at)
			}
			if err != nil {
				return err
			}
		}
		top.NullAt = m.Version
	}
	if ch.Rules.Touches(ch.Key) {
		ch.Visited, ch.Next = true, Soonest(ch.At.UnixNano())
	}
	return ch.StoreCurrent(top) // whoever has read the older versions depends on it
}

// ApplyLock gives a new version its lock: its own, or the default of the bucket. The
// default is read from the bucket's row for every write, so that it holds for
// each write that begins after it was set.
func (ch *Change) ApplyLock(ctx context.Context, m *row.Object) error {
	switch {
	case m.DeleteMarker:
		return nil
	case ch.Versioning != row.Bucket_LOCKED && m.Lock.GetMode() == row.Lock_NONE && m.Lock.GetHold() != row.Lock_ON:
		m.Lock = nil // a hold that is off asks for nothing
		return nil
	case ch.Versioning != row.Bucket_LOCKED:
		return storeerr.ErrNoObjectLock
	case m.Lock.GetMode() != row.Lock_NONE, ch.OwnLock:
		return nil
	}
	b, err := ch.s.Catalog.Read(ctx, ch.BucketName)
	if err != nil || b == nil || b.Row.DefaultLock == nil {
		return err // a bucket that is gone fails at the commit
	}
	d := b.Row.DefaultLock
	if m.Lock == nil {
		m.Lock = &row.Lock{}
	}
	m.Lock.Mode = d.Mode
	rowconv.SetRetainUntil(m.Lock, ch.At.AddDate(int(d.Years), 0, int(d.Days)).Truncate(time.Millisecond))
	return nil
}

// Restamp notes what a client has changed, on versions that are or may be replicated.
func (ch *Change) Restamp(old, next *row.Object) {
	if next.Replication == nil {
		if catalog.ReaderNamed(ch.Rules.Feed, replication.Setting) == nil {
			return
		}
		next.Replication = &row.Replication{}
	}
	set := func(stamp *int64, changed bool) {
		if changed {
			*stamp = max(*stamp+1, ch.At.UnixNano())
		}
	}
	r := next.Replication
	set(&r.TagsNs, rowconv.CompareTags(old.Attributes.GetTags(), next.Attributes.GetTags()) != 0)
	was, is := rowconv.LockOf(old.Lock, old.ModifiedNs), rowconv.LockOf(next.Lock, next.ModifiedNs)
	set(&r.RetentionNs, was.Mode != is.Mode || !was.Until.Equal(is.Until))
	set(&r.HoldNs, old.Lock.GetHold() != next.Lock.GetHold())
	if was.Governed(ch.At) && (is.Mode != was.Mode || is.Until.Before(was.Until)) {
		r.BypassedNs = r.RetentionNs
	}
}

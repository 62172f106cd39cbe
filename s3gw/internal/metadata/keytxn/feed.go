package keytxn

import (
	"bytes"
	"slices"

	"google.golang.org/protobuf/proto"

	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/store/row"
)

// OperationLifecycle is the Origin.Operation of what a lifecycle rule does.
const OperationLifecycle = "Lifecycle"

// OperationSite is the Origin.Operation of what the other site of a pair has changed. Such a change
// has the time of its arrival, and may stand for several.
const OperationSite = "CallSite"

// objectRow is an object row that a transaction writes.
type objectRow struct {
	key []byte
	m   *row.Object
}

// record appends what the transaction does to object rows to the partition's feed, if it has one.
// It looks at the writes themselves, so that no operation can be left out.
func (ch *Change) record() error {
	if ch.Rules.Feed == nil || ch.Unrecorded {
		return nil
	}
	edits, err := ch.edits()
	if err != nil || len(edits) == 0 {
		return err
	}
	c := &row.Change{Format: row.Format, Key: ch.Key, AtNs: ch.At.UnixNano(), Edits: edits}
	if o := ch.Options().Origin; o != nil {
		c.Operation, c.Actor, c.Source, c.Request, c.Host = o.Operation, o.Actor, o.Source, o.Request, o.Host
	}
	if ch.ByRule {
		c.Operation, c.Actor = OperationLifecycle, ByS3
	}
	if ch.Pass.Writer == writegate.Primary || ch.Pass.Writer == writegate.Returning {
		c.Operation = OperationSite
	}
	value, err := row.Encode(c)
	ch.Append(ch.Partition.Series(row.KindChange, ch.Rules.Feed.Id), value)
	return err
}

// edits pairs the rows that the transaction replaces or deletes with those that it writes.
func (ch *Change) edits() (edits []*row.Edit, err error) {
	currentKey := ch.Partition.Object(ch.Key)
	if ch.Current.Row != nil && ch.touches(currentKey) {
		edits = append(edits, &row.Edit{Before: image(ch.Current.Row), WasLatest: true})
	}
	for _, r := range ch.expected {
		if r.Key[0] == row.KindObject && ch.touches(r.Key) {
			m, err := rowconv.DecodeObject(r)
			if err != nil {
				return nil, err
			}
			edits = append(edits, &row.Edit{Before: image(m)})
		}
	}
	for _, w := range ch.written {
		i := slices.IndexFunc(edits, func(e *row.Edit) bool {
			return e.Before != nil && rowconv.VersionOf(e.Before) == rowconv.VersionOf(w.m)
		})
		if i < 0 {
			i, edits = len(edits), append(edits, &row.Edit{})
		}
		e := edits[i]
		e.After, e.Latest = image(w.m), bytes.Equal(w.key, currentKey)
		if e.Same = e.Before != nil && proto.Equal(e.Before, e.After); e.Same {
			e.After = nil
		}
	}
	return slices.DeleteFunc(edits, func(e *row.Edit) bool { return e.Same && e.Latest == e.WasLatest }), nil
}

func (ch *Change) touches(key []byte) bool {
	return slices.ContainsFunc(ch.written, func(w objectRow) bool { return bytes.Equal(w.key, key) }) ||
		slices.ContainsFunc(ch.Deletes, func(k []byte) bool { return bytes.Equal(k, key) })
}

// image is what the feed keeps of a row. It has neither extents nor data key, so that
// the content of a deleted version cannot be read with it.
func image(m *row.Object) *row.Object {
	out := &row.Object{
		Version: m.Version, NullVersion: m.NullVersion, DeleteMarker: m.DeleteMarker, Bytes: m.Bytes, ModifiedNs: m.ModifiedNs,
		EtagMd5: m.EtagMd5, EtagParts: m.EtagParts, Checksum: m.Checksum, Attributes: m.Attributes, Owner: m.Owner, Lock: m.Lock, Acl: m.Acl,
		Replication: m.Replication,
	}
	if e := m.Encryption; e != nil {
		out.Encryption = &row.Encryption{Mode: e.Mode, KeyId: e.KeyId, KeyNamed: e.KeyNamed, BucketKey: e.BucketKey}
	}
	return out
}

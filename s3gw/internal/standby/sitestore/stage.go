package sitestore

import (
	"context"
	"encoding/binary"
	"errors"
	"io"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/internal/objectdata/stripeio"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/store/row"
)

// Large content is staged before its version is stored. Its parts are the parts of one upload. The chunks of each
// part are the parts of a further upload, whose id differs in the last two bytes. Together, these uploads are the
// version's family. Each upload has a row of writegate.SortUpload, its task.

// familyBytes is the length of the prefix that the upload ids of one family share.
const familyBytes = len(row.VersionID{}) - 2

var errStagedTwice = errors.New("the part is staged already")

// Excerpt returns a state that has only the part at a position. It is enough to stage that part.
func (v *VersionState) Excerpt(i int) (*VersionState, error) {
	a, err := newArrival(v)
	if err != nil {
		return nil, err
	}
	return &VersionState{Object: v.Object, Row: v.Row, Parts: v.Parts[i : i+1], Upload: new(a.upload())}, nil
}

// Class returns the storage class of the version.
func (v *VersionState) Class() string {
	var m row.Object
	_ = row.Decode(nil, v.Row, &m) // the receiver rejects a damaged row
	return rowconv.ClassOf(&m)
}

// staging is a part that is being received.
type staging struct {
	*arrival
	bucket *catalog.Bucket
	part   StoredPart
	// chunks is the id of the upload that has its chunks.
	chunks row.VersionID
}

func (m *Mirror) stagingOf(ctx context.Context, v *VersionState, i int) (*staging, error) {
	if v == nil || i < 0 || i >= len(v.Parts) {
		return nil, storeerr.Invalid("the version has no part at position %d", i)
	}
	a, err := newArrival(v)
	if err != nil {
		return nil, err
	}
	s := &staging{arrival: a, part: v.Parts[i], chunks: a.upload()}
	s.part.Number = stagedNumber(s.part)
	last := s.chunks[familyBytes:]
	binary.BigEndian.PutUint16(last, binary.BigEndian.Uint16(last)^uint16(s.part.Number))
	s.bucket, err = m.bucket(ctx, v.Object)
	return s, err
}

// task returns the name of an upload in its task: the version's bucket and key, with the upload's id.
func (s *staging) task(upload row.VersionID) writegate.Object {
	o := s.Object
	o.Version = upload
	return o
}

// Stage stores a part of a version, by its position, and drops its chunks. No client can read it.
// Errors: ErrNoSuchBucket.
func (m *Mirror) Stage(ctx context.Context, v *VersionState, i int, content io.Reader) error {
	s, err := m.stagingOf(ctx, v, i)
	if err != nil {
		return err
	}
	if err := m.stageIn(ctx, s, s.upload(), s.part, content); err != nil {
		return err
	}
	_ = m.endUpload(ctx, s.task(s.chunks), m.s.DiscardChunks) // otherwise they are dropped as abandoned
	return nil
}

// StageChunk stores a chunk of a part. The same number must always mean the same range. Errors: ErrNoSuchBucket.
func (m *Mirror) StageChunk(ctx context.Context, v *VersionState, i int, chunk StoredPart, content io.Reader) error {
	s, err := m.stagingOf(ctx, v, i)
	if err != nil {
		return err
	}
	return m.stageIn(ctx, s, s.chunks, chunk, content)
}

// Chunks returns the numbers of the staged chunks of a part. Errors: ErrNoSuchBucket.
func (m *Mirror) Chunks(ctx context.Context, v *VersionState, i int) (numbers []int, err error) {
	s, err := m.stagingOf(ctx, v, i)
	if err != nil {
		return nil, err
	}
	chunks, err := m.stagedIn(ctx, s.task(s.chunks))
	for _, c := range chunks {
		numbers = append(numbers, c.PartNumber)
	}
	return numbers, err
}

// Assemble is Stage with the content of the part's chunks.
func (m *Mirror) Assemble(ctx context.Context, v *VersionState, i int) error {
	s, err := m.stagingOf(ctx, v, i)
	if err != nil {
		return err
	}
	chunks, err := m.stagedIn(ctx, s.task(s.chunks))
	if err != nil {
		return err
	}
	var extents []ashlar.Extent
	var sum uint64
	for _, c := range chunks {
		extents = append(extents, c.Content.Extents...)
		sum += c.Row.Bytes
	}
	if sum != s.part.Bytes {
		return m.checkAssembled(ctx, s)
	}
	content, err := m.s.Data.Read(ctx, v.BucketID, v.Key, extents, 0, s.part.Bytes)
	if err != nil {
		return err
	}
	defer content.Close()
	return m.Stage(ctx, v, i, content)
}

// checkAssembled fails unless an earlier request has assembled the part.
func (m *Mirror) checkAssembled(ctx context.Context, s *staging) error {
	return m.s.Catalog.Located(ctx, s.bucket, func(b *catalog.Bucket) error {
		pt := b.PartitionOf(s.Key)
		part, err := m.s.DB.GetIn(ctx, pt, pt.Part(s.upload(), uint16(s.part.Number)))
		if part == nil && err == nil {
			return storeerr.Invalid("chunks of part %d are missing", s.part.Number)
		}
		return err
	})
}

// DropChunks drops the staged chunks of a part.
func (m *Mirror) DropChunks(ctx context.Context, v *VersionState, i int) error {
	s, err := m.stagingOf(ctx, v, i)
	if err != nil {
		return err
	}
	return m.endUpload(ctx, s.task(s.chunks), m.s.DiscardChunks)
}

// stagedIn returns the parts of a task's upload in their order, or none if it has ended.
func (m *Mirror) stagedIn(ctx context.Context, task writegate.Object) (parts []rowconv.PartRow, err error) {
	err = m.change(ctx, writegate.Pass{}, task, func(ch *keytxn.Change) error {
		parts = nil
		_, err := m.s.ReadUpload(ctx, ch, task.Version, func(p rowconv.PartRow) { parts = append(parts, p) })
		if err != nil && err != storeerr.ErrNoSuchUpload {
			return err
		}
		return storeerr.ErrIdle
	})
	return parts, err
}

// stageIn stores content as a part of an upload, unless that has the part.
func (m *Mirror) stageIn(ctx context.Context, s *staging, upload row.VersionID, p StoredPart, content io.Reader) error {
	r, err := m.receive(ctx, s.bucket, s.arrival, p, content)
	if err != nil {
		return err
	}
	err = m.s.Data.CommitConfirmed(ctx, s.bucket, s.Key, r.Extents, r.Began, func(options metadb.Options) error {
		m := m.with(options)
		return m.s.Catalog.Located(ctx, s.bucket, func(b *catalog.Bucket) error { return m.commitStaged(ctx, b, s, upload, &r) })
	})
	if err != nil {
		m.s.Data.Release(ctx, s.bucket, s.Key, r.Extents, err)
	}
	if err == errStagedTwice {
		return nil
	}
	return err
}

// commitStaged writes the row of a part. The first one begins the upload, and several may try that at once.
func (m *Mirror) commitStaged(ctx context.Context, b *catalog.Bucket, s *staging, id row.VersionID, r *stripeio.Written) error {
	const condUpload, condPart = 1, 2
	pt, x, now := b.PartitionOf(s.Key), r.Extents[0], m.s.DB.Now()
	uploadKey, partKey := pt.Upload(s.Key, id), pt.Part(id, uint16(x.Part))
	part := &row.Part{Format: row.Format, Key: []byte(s.Key), Bytes: x.Bytes, ModifiedNs: now.UnixNano(), Md5: make([]byte, 16), Extents: row.FromExtents(r.Extents)}
	for range metadb.AttemptsMax {
		upload, err := m.s.DB.GetIn(ctx, pt, uploadKey)
		if err != nil {
			return err
		}
		ch := &keytxn.Change{Partition: pt}
		ch.Conds = []meta.Cond{{Key: pt.Header(row.KindOpen), Kind: meta.CondExists}, {Key: uploadKey, Kind: meta.CondExists}, {Key: partKey, Kind: meta.CondAbsent}}
		if upload == nil {
			ch.Conds[condUpload].Kind = meta.CondAbsent
			ch.Count(row.CountUploads, 1)
			ch.Puts = append(ch.Puts, s.task(id).Task(writegate.SortUpload, now))
			ch.Deletes = append(ch.Deletes, pt.Done(id)) // or the parts would be swept with that of an earlier transfer
			err = ch.Write(uploadKey, &row.Upload{Format: row.Format, StartedNs: now.UnixNano(), Owner: s.row.Owner})
		}
		ch.Count(row.CountPartBytes, int64(x.Bytes))
		if err := errors.Join(err, r.Fresh(), ch.Write(partKey, part)); err != nil {
			return err
		}
		err = m.s.Quotas.CommitCopied(ctx, b, pt, s.Key, &ch.Txn)
		switch at, _, rejected := metadb.ConditionAt(err); {
		case rejected && at == condPart && upload != nil:
			return errStagedTwice
		case !rejected || at != condUpload:
			return err
		}
	}
	return storeerr.ErrConflict
}

// Unstage drops what was staged under the upload of a task, if it is still there.
func (m *Mirror) Unstage(ctx context.Context, task writegate.Object) error {
	return m.endUpload(ctx, task, m.s.AbortUpload)
}

func (m *Mirror) endUpload(ctx context.Context, task writegate.Object, abort func(ctx context.Context, bucket, key, id string) error) error {
	if name, err := catalog.Renamed(ctx, m.s.DB.Get, task.BucketID); err != nil {
		return err
	} else if name != "" {
		task.Bucket = name
	}
	err := abort(ctx, task.Bucket, task.Key, task.Version.String())
	if errors.Is(err, storeerr.ErrNoSuchUpload) || errors.Is(err, storeerr.ErrNoSuchBucket) {
		return nil
	}
	return err
}

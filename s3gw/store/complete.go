package store

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"errors"
	"slices"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/internal/objectdata/content"
	"ashlar/s3gw/notify"
	"ashlar/s3gw/store/row"
)

const (
	// doneKeep is how long it is remembered how an upload ended.
	doneKeep = row.DoneKeep
	// One in tidyEvery uploads that end looks for up to tidyRows memories that
	// are older than doneKeep.
	tidyEvery = 8
	tidyRows  = 64
)

// CompleteUpload makes the listed parts, in ascending order, the object's new
// content in one transaction, and throws the other parts away. The conditions
// are judged at that transaction. Repeated after a success, it returns the same
// object again while the upload is remembered (doneKeep).
//
// A checksum given for a part must be that of the stored part; sum, if not
// nil, must be that of the object, which is computed from those of the parts.
// Errors: ErrNoSuchBucket, ErrNoSuchUpload, ErrInvalidPartOrder, *PartError,
// ErrBadDigest, ErrPreconditionFailed, ErrNoSuchKey (IfMatch without an object),
// ErrConflict (there is a condition, and the key has changed since the upload began),
// ErrCustomerKey; kinds besides: Unavailable (it may be repeated), Invalid.
func (s *Store) CompleteUpload(ctx context.Context, bucketName, key, uploadID string, parts []CompletePart, sum *Checksum, cond Conditions) (o Object, err error) {
	err = checkList(parts)
	if err == nil {
		err = s.catalog.Reading(ctx, bucketName, ErrNoSuchUpload, func(b *catalog.Bucket) error {
			o, err = s.completeUpload(ctx, b, key, uploadID, parts, sum, cond)
			return err
		})
	}
	return o, fail("complete upload", uploadSubject(bucketName, key, uploadID), err)
}

func checkList(parts []CompletePart) error {
	if len(parts) == 0 || len(parts) > PartsMax {
		return invalid("%d parts: want 1 to %d", len(parts), PartsMax)
	}
	for i, p := range parts {
		if p.Number < 1 || p.Number > PartsMax {
			return ErrInvalidPart
		}
		if i > 0 && p.Number <= parts[i-1].Number {
			return ErrInvalidPartOrder
		}
	}
	return nil
}

func (s *Store) completeUpload(ctx context.Context, b *catalog.Bucket, key, uploadID string, parts []CompletePart, sum *Checksum, cond Conditions) (Object, error) {
	fence := s.db.Fence()
	for n := range metadb.AttemptsMax {
		up, err := s.findUpload(ctx, b, key, uploadID)
		if err == ErrNoSuchUpload || err == storeerr.ErrGone {
			return s.recall(ctx, b, key, uploadID, err)
		}
		if err != nil {
			return Object{}, err
		}
		a, err := s.assemble(ctx, up, parts, sum, cond.PartSums)
		if errors.Is(err, ErrInvalidPart) { // not if the upload has ended meanwhile, and its parts with it
			if _, gone := s.findUpload(ctx, b, key, uploadID); gone == ErrNoSuchUpload || gone == storeerr.ErrGone {
				return s.recall(ctx, b, key, uploadID, gone)
			}
		}
		if err != nil {
			return Object{}, err
		}
		if cond.CustomerKey != nil || up.enc.GetMode() == row.Encryption_SSE_C && a.checked() && !cond.KeyOptional {
			if _, err := s.uploadKey(ctx, b, up, cond.CustomerKey); err != nil {
				return Object{}, err
			}
		}
		o, err := s.commitUpload(ctx, fence, b, a, cond)
		if err == errUploadMoved {
			return Object{}, ErrRelocated
		}
		if _, _, disturbed := metadb.ConditionAt(err); !disturbed {
			if err == nil {
				s.afterUpload(ctx, b, up)
			}
			return o, err
		}
		if metadb.Backoff.Sleep(ctx, n) != nil {
			break
		}
	}
	return Object{}, ErrConflict
}

// recall answers a repeated Complete from the memory of how the upload ended,
// or with notFound.
func (s *Store) recall(ctx context.Context, b *catalog.Bucket, key, uploadID string, notFound error) (Object, error) {
	id, ok := row.ParseVersionID(uploadID)
	if !ok || rowconv.CheckKey(key) != nil {
		return Object{}, notFound
	}
	sl := b.PartitionOf(key)
	r, err := s.db.GetIn(ctx, sl, sl.Done(id))
	if err != nil {
		return Object{}, err
	}
	if r == nil {
		return Object{}, notFound
	}
	var m row.Done
	if err := row.Decode(r.Key, r.Value, &m); err != nil {
		return Object{}, err
	}
	if string(m.Key) != key {
		return Object{}, notFound
	}
	// The request that ended the upload may not have learned of its success.
	s.afterUpload(ctx, b, &openUpload{Upload: Upload{Bucket: b.Name, Key: key, ID: uploadID}, id: id})
	if m.Aborted || m.Object == nil {
		return Object{}, notFound
	}
	o := object(b.ID, key, m.Object, content.Content{})
	if len(m.Object.Version) > 0 {
		o.Version = rowconv.WrittenVersion(m.Object)
	}
	return o, nil
}

// assembled is an upload with the parts that were chosen and what they make.
type assembled struct {
	up      *openUpload
	parts   []storedPart
	content content.Content
	object  *row.Object
}

// checked reports whether the upload or one of the chosen parts has a checksum.
func (a *assembled) checked() bool {
	return a.up.ChecksumAlgorithm != "" || slices.ContainsFunc(a.parts, func(p storedPart) bool { return p.Checksum != nil })
}

// assemble reads the stored parts and checks the client's list against them.
func (s *Store) assemble(ctx context.Context, up *openUpload, list []CompletePart, sum *Checksum, allSums bool) (*assembled, error) {
	stored := make(map[int]storedPart, len(list))
	err := s.eachPart(ctx, up.sl, up.id, 0, meta.ScanRowsMax, func(p storedPart) bool {
		stored[p.Number] = p
		return true
	})
	if err != nil {
		return nil, err
	}
	a := &assembled{up: up, content: content.Content{Encrypted: up.enc != nil}, object: &row.Object{
		EtagParts: uint32(len(list)), Attributes: rowAttributes(&up.Attributes), Owner: up.Owner,
		Lock: rowLock(up.Lock), Encryption: up.enc, Acl: up.ACL,
	}}
	a.object.Attributes.StorageClass = []byte(up.class)
	digests := md5.New()
	var plain []Part
	for i, want := range list {
		p, ok := stored[want.Number]
		if err := want.judge(up, p, ok, i == len(list)-1); err != nil {
			return nil, err
		}
		if allSums && up.Composite && want.Checksum == nil {
			return nil, &PartError{Number: want.Number, Algorithm: up.ChecksumAlgorithm, Err: ErrPartChecksum}
		}
		a.object.Bytes += p.Bytes
		digests.Write(p.Row.Md5)
		a.parts = append(a.parts, p)
		if up.ChecksumAlgorithm == "" { // the object has its own, whatever the clients of its parts sent
			p.Checksum = &Checksum{Algorithm: defaultChecksum, Value: p.Row.Crc64Nvme}
		}
		plain = append(plain, p.Part)
		a.content.Append(uint32(p.Number), p.Content)
	}
	a.object.EtagMd5 = digests.Sum(nil)
	joined := joinChecksums(cmp.Or(up.ChecksumAlgorithm, defaultChecksum), up.Composite, plain)
	if err := a.judgeSum(sum, joined); err != nil {
		return nil, err
	}
	a.object.Checksum = rowChecksum(joined)
	if joined != nil && up.ChecksumAlgorithm != "" {
		for i := range plain {
			a.content.Sums = append(a.content.Sums, plain[i].Checksum.Value...)
		}
	}
	return a, nil
}

// judgeSum compares the checksum that the client gave for the object, if it did. One of
// another algorithm than the object's can be compared where the parts came with such.
func (a *assembled) judgeSum(sum, joined *Checksum) error {
	if sum == nil {
		return nil
	}
	if a.up.ChecksumAlgorithm == "" && checksumFits(sum.Algorithm, sum.Parts > 0) && sum.Algorithm != defaultChecksum {
		var parts []Part
		for i := range a.parts {
			parts = append(parts, a.parts[i].Part)
		}
		joined = joinChecksums(sum.Algorithm, sum.Parts > 0, parts)
	}
	if joined == nil || joined.Algorithm != sum.Algorithm || !bytes.Equal(joined.Value, sum.Value) {
		return ErrBadDigest
	}
	return nil
}

// judge compares a line of the client's list with the stored part.
func (c *CompletePart) judge(up *openUpload, p storedPart, stored, last bool) error {
	bad := &PartError{Number: c.Number, ETag: c.ETag, Bytes: p.Bytes, Algorithm: algorithmOf(c.Checksum)}
	same := c.Checksum == nil || p.Checksum != nil && c.Checksum.Algorithm == p.Checksum.Algorithm && bytes.Equal(c.Checksum.Value, p.Checksum.Value)
	switch {
	case !stored || c.ETag != p.ETag:
		bad.Err = ErrInvalidPart
	case !same && up.ChecksumAlgorithm != "" && c.Checksum.Algorithm != up.ChecksumAlgorithm:
		bad.Err = ErrBadDigest
	case !same:
		bad.Err = ErrInvalidPart
	case p.Bytes < PartBytesMin && !last:
		bad.Err = ErrEntityTooSmall
	default:
		return nil
	}
	return bad
}

// commitUpload replaces the object and ends the upload in one transaction. A
// *meta.ConditionError says that the upload or a part changed meanwhile.
func (s *Store) commitUpload(ctx context.Context, fence metadb.Options, b *catalog.Bucket, a *assembled, cond Conditions) (Object, error) {
	var partBytes int64
	for _, p := range a.parts {
		partBytes += int64(p.Bytes)
	}
	up := a.up
	err := s.txns.With(fence).Mutate(ctx, b, up.Key, func(ch *keytxn.Change) error {
		if ch.Partition != up.sl {
			return errUploadMoved
		}
		if err := judgeCompletion(cond, &ch.Current, up); err != nil {
			return err
		}
		if err := checkVersioned(ch, cond); err != nil {
			return err
		}
		noteConditions(ch, a.object, cond)
		if err := s.putVersion(ctx, ch, cond.Replica, a.object, a.content); err != nil {
			return err
		}
		for _, p := range a.parts {
			ch.Conds = append(ch.Conds, meta.Cond{Key: p.Key, Kind: meta.CondVersion, Version: p.Version})
			ch.Deletes = append(ch.Deletes, p.Key)
		}
		ch.Count(row.CountPartBytes, -partBytes)
		memory := &row.Object{
			Bytes: a.object.Bytes, ModifiedNs: a.object.ModifiedNs, EtagMd5: a.object.EtagMd5,
			EtagParts: a.object.EtagParts, Checksum: a.object.Checksum, Owner: a.object.Owner,
			Version: a.object.Version, NullVersion: a.object.NullVersion, Encryption: a.object.Encryption,
		}
		if err := ch.Notify(ctx, notify.Complete, a.object); err != nil {
			return err
		}
		return endUpload(ch, up, &row.Done{Object: memory})
	})
	if err != nil {
		return Object{}, err
	}
	o := object(b.ID, up.Key, a.object, a.content)
	o.Version = rowconv.WrittenVersion(a.object)
	foretell(b, &o)
	return o, nil
}

// endUpload adds to a transaction that the upload is over.
func endUpload(ch *keytxn.Change, up *openUpload, done *row.Done) error {
	key := up.sl.Upload(up.Key, up.id)
	ch.Conds = append(ch.Conds, meta.Cond{Key: key, Kind: meta.CondVersion, Version: up.version})
	ch.Deletes = append(ch.Deletes, key)
	if up.due != 0 {
		ch.Deletes = append(ch.Deletes, up.sl.Agenda(up.due, row.AgendaUpload, row.UploadSubject(up.Key, up.id)))
	}
	ch.Count(row.CountUploads, -1)
	done.Format, done.Key, done.EndedNs = row.Format, []byte(up.Key), ch.At.UnixNano()
	return ch.Write(up.sl.Done(up.id), done)
}

// AbortUpload ends an upload and throws its parts away. Errors:
// ErrNoSuchBucket, ErrNoSuchUpload; kinds besides: Unavailable (done or not).
func (s *Store) AbortUpload(ctx context.Context, bucketName, key, uploadID string) error {
	err := storeerr.ErrStale
	for n := 0; err == storeerr.ErrStale && n < metadb.AttemptsMax; n++ { // its row is gone, or was only written again
		err = s.abortUpload(ctx, bucketName, key, uploadID, nil)
	}
	if err == storeerr.ErrStale {
		err = ErrConflict
	}
	if err == ErrNoSuchUpload {
		if b, failed := s.catalog.Lookup(ctx, bucketName); failed == nil && b != nil {
			_, _ = s.recall(ctx, b, key, uploadID, err) // for its sweep
		}
	}
	return fail("abort upload", uploadSubject(bucketName, key, uploadID), err)
}

// abortUpload is AbortUpload as long as the rules hold, if there are any; storeerr.ErrStale says
// that the upload or they do not any more.
func (s *Store) abortUpload(ctx context.Context, bucketName, key, uploadID string, rules *catalog.Rules) error {
	removing := s.db.With(metadb.Options{Removal: true}).With(s.db.Fence())
	return s.withUpload(ctx, bucketName, key, uploadID, func(b *catalog.Bucket, up *openUpload) error {
		ch := &keytxn.Change{Partition: up.sl, Key: up.Key, At: s.db.Now()}
		if err := endUpload(ch, up, &row.Done{Aborted: true}); err != nil {
			return err
		}
		if rules != nil {
			if rules.At != up.sl.Place {
				return storeerr.ErrStale
			}
			ch.Conds = append(ch.Conds, rules.Cond(up.sl))
		}
		err := removing.CommitKey(ctx, up.sl, up.Key, &ch.Txn)
		if _, _, refused := metadb.ConditionAt(err); refused {
			return storeerr.ErrStale
		}
		if err == nil {
			s.afterUpload(ctx, b, up)
		}
		return err
	})
}

// afterUpload throws away the parts that an ended upload left: nobody can add
// to them any more. What fails here is done again when the upload is forgotten.
func (s *Store) afterUpload(ctx context.Context, b *catalog.Bucket, up *openUpload) {
	defer s.quotas.Shrank(b)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), metadb.ReadTimeout)
	defer cancel()
	err := s.catalog.Located(ctx, b, func(b *catalog.Bucket) error {
		sl := b.PartitionOf(up.Key)
		err := s.catalog.SweepParts(ctx, sl, sl.Parts(up.id))
		if err == nil && up.id[len(up.id)-1]%tidyEvery == 0 {
			err = s.forget(ctx, sl)
		}
		return err
	})
	if err != nil {
		s.db.Log.Warn("store: parts of an ended upload stay until it is forgotten",
			"bucket", up.Bucket, "key", up.Key, "upload", up.ID, "error", err)
	}
}

// forget removes memories of uploads that ended long ago, and before each the
// parts that a crash may have left.
func (s *Store) forget(ctx context.Context, sl metadb.Partition) error {
	header := sl.Header(row.KindDone)
	page, err := s.db.ScanIn(ctx, sl, meta.ScanRequest{Start: header, End: row.Successor(header), Limit: tidyRows})
	if err != nil {
		return err
	}
	txn := &meta.Txn{}
	for _, r := range page.Rows {
		var m row.Done
		if err := row.Decode(r.Key, r.Value, &m); err != nil {
			return err
		}
		if s.db.Now().Sub(rowconv.FromNS(m.EndedNs)) < doneKeep {
			continue
		}
		id := row.VersionID(r.Key[row.HeaderBytes:])
		if err := s.catalog.SweepParts(ctx, sl, sl.Parts(id)); err != nil {
			return err
		}
		txn.Deletes = append(txn.Deletes, r.Key)
	}
	if len(txn.Deletes) == 0 {
		return nil
	}
	return s.db.CommitIn(ctx, sl, txn)
}

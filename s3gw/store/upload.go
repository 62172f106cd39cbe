package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash"
	"slices"
	"strings"
	"time"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/store/row"
)

func uploadSubject(bucket, key, id string) string { return named(bucket, key) + " upload=" + id }

// CreateUpload starts a multipart upload and returns its id. Of up it takes
// Bucket, Key, Owner, Attributes, Lock, ChecksumAlgorithm and Composite; SHA
// algorithms are composite only, CRC64NVME never is. Errors: ErrNoSuchBucket,
// ErrNoObjectLock. It sets Started, Aborts and AbortRule.
func (s *Store) CreateUpload(ctx context.Context, up *Upload) (id string, err error) {
	for n := range metadb.AttemptsMax {
		id, err = s.createUpload(ctx, up)
		// The bucket was made again meanwhile; nothing was written, so start over.
		if !errors.Is(err, ErrConflict) || metadb.Backoff.Sleep(ctx, n) != nil {
			break
		}
	}
	return id, fail("create upload", named(up.Bucket, up.Key), err)
}

// IsUploadID reports whether an id has the form of those that CreateUpload makes.
func IsUploadID(id string) bool {
	_, ok := row.ParseVersionID(id)
	return ok
}

// FirstUpload is a marker before all uploads of a key.
var FirstUpload = row.VersionID{}.String()

func (s *Store) createUpload(ctx context.Context, up *Upload) (string, error) {
	if err := rowconv.CheckKey(up.Key); err != nil {
		return "", err
	}
	if !checksumFits(up.ChecksumAlgorithm, up.Composite) {
		return "", invalid("checksum algorithm %q, composite %t", up.ChecksumAlgorithm, up.Composite)
	}
	b, err := s.lockable(ctx, up.Bucket, up.Lock)
	if err != nil {
		return "", err
	}
	var id string
	err = s.catalog.Located(ctx, b, func(b *catalog.Bucket) (err error) {
		id, err = s.startUpload(ctx, b, up)
		return err
	})
	return id, err
}

func (s *Store) startUpload(ctx context.Context, b *catalog.Bucket, up *Upload) (string, error) {
	now := s.db.Now()
	id := row.NewVersionID(now)
	sl := b.PartitionOf(up.Key)
	life, err := s.catalog.RulesOf(ctx, b, sl)
	if err != nil {
		return "", err
	}
	sealed := time.Now()
	enc, data, err := s.newEncryption(ctx, b, up.Key, up.Encryption)
	if err != nil {
		return "", err
	}
	covers, err := s.currentVersion(ctx, sl, up.Key)
	if err != nil {
		return "", err
	}
	m := &row.Upload{
		Encryption: enc, Covers: covers,
		Format: row.Format, StartedNs: now.UnixNano(), Owner: up.Owner,
		Attributes: rowAttributes(&up.Attributes), ChecksumAlgorithm: up.ChecksumAlgorithm, Composite: up.Composite,
		Lock: rowLock(up.Lock), Acl: up.ACL, Initiator: up.Initiator,
	}
	for n := range metadb.AttemptsMax {
		if err := s.renewSeal(ctx, b, up.Key, up.Encryption, enc, data, sealed); err != nil {
			return "", err
		}
		txn := &meta.Txn{
			Conds: []meta.Cond{{Key: sl.Header(row.KindOpen), Kind: meta.CondExists}, life.Cond(sl)},
			Adds:  []meta.Add{{Key: sl.Counter(row.CountUploads), Delta: 1}},
		}
		if err := s.txns.PlanUpload(txn, sl, up.Key, id, m, life); err != nil {
			return "", err
		}
		err := s.db.CommitKey(ctx, sl, up.Key, txn)
		at, _, refused := metadb.ConditionAt(err)
		switch {
		case err == ErrRelocated:
		case !refused:
			up.Started, up.Encryption = now, encryption(enc)
			foretellAbort(b, up)
			return id.String(), err
		case at == keytxn.CondOpen:
			err = s.catalog.Revive(ctx, b)
		default:
			life, err = s.catalog.ReadRules(ctx, sl)
		}
		if err != nil {
			return "", err
		}
		_ = metadb.Backoff.Sleep(ctx, n)
	}
	return "", ErrConflict
}

// currentVersion returns the id of the version that lies on top of a key, a delete
// marker too; it is empty, but not nil, where there is none.
func (s *Store) currentVersion(ctx context.Context, sl metadb.Partition, key string) ([]byte, error) {
	r, err := s.db.GetIn(ctx, sl, sl.Object(key))
	if err != nil || r == nil {
		return []byte{}, err
	}
	m, err := rowconv.DecodeObject(r)
	return m.GetVersion(), err
}

// openUpload is an upload that was found, with the version of its row.
type openUpload struct {
	Upload
	id      row.VersionID
	sl      metadb.Partition
	version uint64
	due     int64 // of its agenda row; 0: it has none
	enc     *row.Encryption
	class   string // as it is stored; Upload has an archive class as it is reported
	covers  []byte // the current version when it began, empty for none; nil: not known
}

// findUpload returns the open upload, or ErrNoSuchUpload.
func (s *Store) findUpload(ctx context.Context, b *catalog.Bucket, key, uploadID string) (*openUpload, error) {
	id, ok := row.ParseVersionID(uploadID)
	if !ok || rowconv.CheckKey(key) != nil {
		return nil, ErrNoSuchUpload
	}
	sl := b.PartitionOf(key)
	r, err := s.db.GetIn(ctx, sl, sl.Upload(key, id))
	if err != nil {
		return nil, err
	}
	if r == nil {
		return nil, s.catalog.Absent(ctx, sl, ErrNoSuchUpload)
	}
	var m row.Upload
	if err := row.Decode(r.Key, r.Value, &m); err != nil {
		return nil, err
	}
	return &openUpload{Upload: upload(b.Name, key, id, &m), id: id, sl: sl, version: r.Version, due: m.DueNs, enc: m.Encryption, covers: m.Covers,
		class: string(m.Attributes.GetStorageClass())}, nil
}

// withUpload runs fn on an open upload of the right incarnation of the bucket.
func (s *Store) withUpload(ctx context.Context, bucketName, key, uploadID string, fn func(*catalog.Bucket, *openUpload) error) error {
	return s.catalog.Reading(ctx, bucketName, ErrNoSuchUpload, func(b *catalog.Bucket) error {
		up, err := s.findUpload(ctx, b, key, uploadID)
		if err != nil {
			return err
		}
		return fn(b, up)
	})
}

// PutPart stores a part of an open upload; a part of the same number is
// replaced. Number is 1 to PartsMax. If the upload has a checksum algorithm
// and the body a checksum of another one, the call is Invalid. If the body has none, the
// part gets one all the same, but not for a composite upload, which is Invalid too. Errors:
// ErrNoSuchBucket, ErrNoSuchUpload, ErrEntityTooLarge, the body's own; kinds
// besides: Full, Unavailable, Invalid.
func (s *Store) PutPart(ctx context.Context, bucketName, key, uploadID string, number int, body Body) (Part, error) {
	return s.PutPartWith(ctx, bucketName, key, uploadID, number, nil, body)
}

// PutPartWith is PutPart for an upload that is encrypted with the customer's
// key. Errors: also ErrCustomerKey.
func (s *Store) PutPartWith(ctx context.Context, bucketName, key, uploadID string, number int, customerKey []byte, body Body) (Part, error) {
	var p Part
	err := s.withUpload(ctx, bucketName, key, uploadID, func(b *catalog.Bucket, up *openUpload) (err error) {
		p, err = s.putPart(ctx, b, up, number, customerKey, body)
		return err
	})
	return p, fail("put part", fmt.Sprintf("%s part=%d", uploadSubject(bucketName, key, uploadID), number), err)
}

func (s *Store) putPart(ctx context.Context, b *catalog.Bucket, up *openUpload, number int, customerKey []byte, body Body) (Part, error) {
	if number < 1 || number > PartsMax {
		return Part{}, storeerr.ErrBadPart
	}
	data, err := s.uploadKey(ctx, b, up, customerKey)
	if err != nil {
		return Part{}, err
	}
	algorithm := cmp.Or(up.ChecksumAlgorithm, defaultChecksum)
	var own hash.Hash // nil if the body has that checksum, or the client must send it
	if !up.Composite && body.Algorithm() != algorithm {
		own = NewHash(algorithm)
		body = &summed{body, own}
	}
	r, err := s.receive(ctx, b, up.Key, up.class, uint32(number), body, PartBytesMax, data)
	if err != nil {
		return Part{}, err
	}
	if got := algorithmOf(r.sum); up.ChecksumAlgorithm != got && up.ChecksumAlgorithm != "" && (got != "" || up.Composite) {
		s.data.Discard(ctx, b, up.Key, r.Extents)
		return Part{}, invalid("%w", &ChecksumTypeError{Want: up.ChecksumAlgorithm, Got: got})
	}
	sum := r.sum
	if own != nil {
		sum = &Checksum{Algorithm: algorithm, Value: own.Sum(nil)}
	}
	if up.ChecksumAlgorithm != "" {
		r.sum = sum
	}
	m := &row.Part{
		Format: row.Format, Key: []byte(up.Key), Bytes: r.content.Bytes(), Md5: maskedMD5(up.enc, data, r.md5), Checksum: rowChecksum(r.sum),
		Extents: r.content.Columns(),
	}
	if up.ChecksumAlgorithm == "" {
		m.Crc64Nvme = sum.Value
	}
	err = r.Fresh()
	if err == nil {
		err = s.data.CommitConfirmed(ctx, b, up.Key, r.Extents, r.Began, func(options metadb.Options) error {
			return s.catalog.With(options).Located(ctx, b, func(b *catalog.Bucket) error {
				up.sl = b.PartitionOf(up.Key)
				return s.commitPart(ctx, options, b, up, uint16(number), m)
			})
		})
	}
	if err != nil {
		s.data.Release(ctx, b, up.Key, r.Extents, err)
		return Part{}, err
	}
	p := part(number, m)
	p.Encryption = encryption(up.enc)
	return p, nil
}

// defaultChecksum is that of an object of parts whose upload asked for none.
const defaultChecksum = CRC64NVME

// summed is a body that is hashed besides what its client asked for.
type summed struct {
	Body
	hash hash.Hash
}

func (s *summed) Read(p []byte) (int, error) {
	n, err := s.Body.Read(p)
	s.hash.Write(p[:n])
	return n, err
}

// commitPart puts the part's row in place of an older one.
func (s *Store) commitPart(ctx context.Context, options metadb.Options, b *catalog.Bucket, up *openUpload, number uint16, m *row.Part) error {
	limits := s.quotas.With(options).With(s.db.Fence())
	key := up.sl.Part(up.id, number)
	for n := range metadb.AttemptsMax {
		old, err := s.db.GetIn(ctx, up.sl, key)
		if err != nil {
			return err
		}
		now := s.db.Now()
		m.ModifiedNs = now.UnixNano()
		value, err := row.Encode(m)
		if err != nil {
			return err
		}
		txn := &meta.Txn{
			Conds: []meta.Cond{{Key: up.sl.Upload(up.Key, up.id), Kind: meta.CondExists}, {Key: key, Kind: meta.CondAbsent}},
			Puts:  []meta.Put{{Key: key, Value: value}},
		}
		delta := int64(m.Bytes)
		if old != nil {
			txn.Conds[1] = meta.Cond{Key: key, Kind: meta.CondVersion, Version: old.Version}
			was, err := decodePart(old)
			if err != nil {
				return err
			}
			delta -= int64(was.Row.Bytes)
			if err := metadb.Trash(txn, up.sl, up.Key, was.Content.Extents, now); err != nil {
				return err
			}
		}
		if delta != 0 {
			txn.Adds = []meta.Add{{Key: up.sl.Counter(row.CountPartBytes), Delta: delta}}
		}
		quota := limits.Guard(txn, up.sl)
		err = limits.CommitMetered(ctx, b, up.sl, up.Key, txn)
		at, _, refused := metadb.ConditionAt(err)
		switch {
		case !refused:
			return err
		case at == 0:
			return ErrNoSuchUpload
		case at == quota:
			if err := limits.MakeSpace(ctx, b, up.sl, txn); err != nil {
				return err
			}
		}
		if metadb.Backoff.Sleep(ctx, n) != nil {
			break
		}
	}
	return ErrConflict
}

// storedPart is a part row that was read.
type storedPart struct {
	Part
	rowconv.PartRow
}

func decodePart(r *meta.Row) (storedPart, error) {
	p, err := rowconv.DecodePart(r)
	if err != nil {
		return storedPart{}, err
	}
	return storedPart{Part: part(p.PartNumber, p.Row), PartRow: p}, nil
}

// ListParts returns the upload and at most max of its parts with numbers
// greater than after, in order, and whether there are more. With a max below 1
// it returns the upload only. Errors: ErrNoSuchBucket, ErrNoSuchUpload.
func (s *Store) ListParts(ctx context.Context, bucketName, key, uploadID string, after, max int) (up Upload, parts []Part, truncated bool, err error) {
	err = s.withUpload(ctx, bucketName, key, uploadID, func(b *catalog.Bucket, found *openUpload) error {
		up = found.Upload
		foretellAbort(b, &up)
		parts, truncated, err = s.listParts(ctx, found, after, min(max, PartsMax))
		return err
	})
	return up, parts, truncated, fail("list parts", uploadSubject(bucketName, key, uploadID), err)
}

func (s *Store) listParts(ctx context.Context, up *openUpload, after, limit int) (parts []Part, truncated bool, err error) {
	if limit < 1 || after >= PartsMax {
		return nil, false, nil
	}
	err = s.eachPart(ctx, up.sl, up.id, after, min(limit, ListMax)+1, func(p storedPart) bool {
		if len(parts) == limit {
			truncated = true
			return false
		}
		parts = append(parts, p.Part)
		return true
	})
	return parts, truncated, err
}

// eachPart calls fn for the part rows of an upload with numbers above after,
// in order, until fn returns false. It reads pageRows at a time.
func (s *Store) eachPart(ctx context.Context, sl metadb.Partition, id row.VersionID, after, pageRows int, fn func(storedPart) bool) error {
	start, end := sl.Part(id, uint16(max(after, 0))+1), row.Successor(sl.Parts(id))
	for r, err := range s.db.In(sl).Rows(ctx, meta.ScanRequest{Start: start, End: end, Limit: pageRows}) {
		if err != nil {
			return err
		}
		if p, err := decodePart(&r); err != nil || !fn(p) {
			return err
		}
	}
	return nil
}

// ListUploads returns at most max open uploads and common prefixes, in order
// of key and, under one key, of the time of their start. It begins behind the
// upload idAfter of the key keyAfter; without idAfter behind all uploads of
// keyAfter, or behind the common prefix that keyAfter names. The uploads come without
// their ACLs, and with the storage class as their only attribute. Errors: ErrNoSuchBucket.
func (s *Store) ListUploads(ctx context.Context, bucketName, prefix, delimiter, keyAfter, idAfter string, max int) (ups []Upload, prefixes []string, truncated bool, err error) {
	err = s.catalog.Reading(ctx, bucketName, nil, func(b *catalog.Bucket) error {
		ups, prefixes, truncated = nil, nil, false
		limit := min(max, UploadsListMax)
		w := newWalk(row.KindUpload, prefix, delimiter, min(limit, ListMax))
		if limit < 1 || w == nil {
			return s.catalog.Absent(ctx, b.PartitionOf(prefix), nil)
		}
		w.startAfter(keyAfter)
		if id, ok := row.ParseVersionID(idAfter); ok && keyAfter != "" && strings.IndexByte(keyAfter, 0) < 0 {
			if _, common := w.delimited(keyAfter); !common {
				w.from = append(append(append([]byte(keyAfter), 0), id[:]...), 0)
			}
		}
		var bad error
		err := s.list(ctx, b, w, func(e entry) bool {
			if len(ups)+len(prefixes) == limit {
				truncated = true
				return false
			}
			if e.prefix {
				prefixes = append(prefixes, e.name)
				return true
			}
			var up Upload
			if up, bad = decodeUpload(b.Name, e); bad != nil {
				return false
			}
			up.Attributes, up.ACL = Attributes{StorageClass: up.StorageClass}, nil // or a page could take 100 MB
			ups = append(ups, up)
			return true
		})
		if bad != nil {
			return bad
		}
		if err == nil && len(ups)+len(prefixes) == 0 {
			return s.catalog.Absent(ctx, b.PartitionOf(slices.Max([]string{prefix, keyAfter})), nil)
		}
		return err
	})
	return ups, prefixes, truncated, fail("list uploads", bucketName, err)
}

func decodeUpload(bucketName string, e entry) (Upload, error) {
	var id row.VersionID
	if copy(id[:], e.suffix) != len(id) || len(e.suffix) != len(id) {
		return Upload{}, invalid("row key %x is not that of an upload", e.row.Key)
	}
	var m row.Upload
	if err := row.Decode(e.row.Key, e.row.Value, &m); err != nil {
		return Upload{}, err
	}
	return upload(bucketName, e.name, id, &m), nil
}

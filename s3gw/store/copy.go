package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash"
	"io"

	"ashlar"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/md5lanes"
	"ashlar/s3gw/notify"
	"ashlar/s3gw/store/row"
)

// CopyObject makes the destination an object with the source's content. The
// bytes are read and written anew, so that no stripe belongs to two objects,
// and the ETag is the MD5 of the content also where the source's is md5-N.
//
// A copy onto the same key that changes only what is said about the object is
// one transaction on its row, and the stripes stay; they are read where the ETag is
// md5-N. Where the object is a version that must stay as it is, the content is
// copied. A copy that names nothing to change is ErrCopyUnchanged.
//
// The copy has a full-object checksum of the algorithm asked for, else of the
// source's, else CRC64NVME.
//
// Errors: those of PutObject; ErrConflict if a source that was found before is
// copied onto itself and has changed; ErrNoSuchKey and ErrPreconditionFailed also for
// the source; ErrEntityTooLarge if the source is larger than PutBytesMax.
func (s *Store) CopyObject(ctx context.Context, req *CopyRequest) (Object, error) {
	o, err := s.copyObject(ctx, req)
	subject := named(req.Put.Bucket, req.Put.Key) + " from " + named(req.Source.Bucket, req.Source.Key)
	return o, fail("copy object", subject, err)
}

func (s *Store) copyObject(ctx context.Context, req *CopyRequest) (Object, error) {
	if err := rowconv.CheckKey(req.Put.Key); err != nil {
		return Object{}, err
	}
	if req.ChecksumAlgorithm != "" && NewHash(req.ChecksumAlgorithm) == nil {
		return Object{}, invalid("checksum algorithm %q is unknown", req.ChecksumAlgorithm)
	}
	source, err := s.copySource(ctx, req)
	if err != nil {
		return Object{}, &SourceError{err}
	}
	if err := judgeSource(req.SourceConditions, source.ETag, source.Modified); err != nil {
		return Object{}, err
	}
	if source.Bytes > PutBytesMax {
		return Object{}, ErrEntityTooLarge
	}
	b, err := s.lockable(ctx, req.Put.Bucket, req.Put.Lock)
	if err != nil {
		return Object{}, err
	}
	if err := s.unlock(ctx, &source, req.SourceKey); err != nil {
		return Object{}, err
	}
	if source.Version != NullVersion {
		req.Copied = source.Version
	}
	if req.Source.Bucket == req.Put.Bucket && req.Source.Key == req.Put.Key && req.Source.Version == "" {
		if !req.changes(&source, encryption(b.Row.DefaultEncryption)) {
			return Object{}, ErrCopyUnchanged
		}
		if !rowconv.VersioningEnabled(b.Row.Versioning) && !req.Put.Conditions.Versioned && req.keepsSeal(source.Encryption, b) &&
			(req.ChecksumAlgorithm == "" || source.Checksum != nil && req.ChecksumAlgorithm == source.Checksum.Algorithm) {
			o, err := s.rewriteObject(ctx, req, &source)
			if err != errVersioned {
				return o, err
			}
		}
	}
	return s.copyContent(ctx, req, &source)
}

func (s *Store) copySource(ctx context.Context, req *CopyRequest) (Object, error) {
	if req.Found != nil {
		return *req.Found, nil
	}
	return s.headObject(ctx, req.Source.Bucket, req.Source.Key, req.Source.Version)
}

// changes reports whether a copy of an object onto itself names anything to change, be it
// as it is. An encryption that somebody made the bucket's default counts, and so does one of
// the source that the copy will not have.
func (req *CopyRequest) changes(source *Object, byDefault *Encryption) bool {
	return req.Replace || req.Classed || req.Put.WebsiteRedirect != "" ||
		req.Put.StorageClass != "" && req.Put.StorageClass != cmp.Or(source.StorageClass, "STANDARD") ||
		req.Put.Encryption != nil || byDefault != nil && !byDefault.Implied || source.Encryption != nil && masks(source.Encryption.Mode)
}

// keepsSeal reports whether a copy onto itself may leave content that is encrypted so, or
// not at all. Who asks for an encryption gets it with a key of today.
func (req *CopyRequest) keepsSeal(e *Encryption, b *catalog.Bucket) bool {
	var mode EncryptionMode
	if e != nil {
		mode = e.Mode
	}
	return req.Put.Encryption == nil && (mode == "" || mode == SSES3) && wantedEncryption(b, nil).Mode == mode
}

// attributes returns what is said about the copy. Storage class and website
// redirect are never taken from the source.
func (req *CopyRequest) attributes(source Attributes) Attributes {
	out := source
	if req.Replace {
		out = req.Put.Attributes
	}
	out.StorageClass, out.WebsiteRedirect = req.Put.StorageClass, req.Put.WebsiteRedirect
	out.Tags = source.Tags
	if req.ReplaceTags {
		out.Tags = req.Put.Tags
	}
	return out
}

// rewriteObject changes the attributes of an object in place.
func (s *Store) rewriteObject(ctx context.Context, req *CopyRequest, source *Object) (o Object, err error) {
	key := req.Put.Key
	parted := len(source.PartBytes) > 0
	var whole *copyBody
	if parted {
		if whole, err = s.readWhole(ctx, req, source); err != nil {
			return Object{}, err
		}
	}
	err = s.catalog.Reading(ctx, req.Put.Bucket, ErrNoSuchKey, func(b *catalog.Bucket) error {
		err := s.txns.Mutate(ctx, b, key, func(ch *keytxn.Change) error {
			old := ch.Current.Row
			if !ch.Current.Live() {
				return storeerr.ErrNothing
			}
			if rowconv.VersioningEnabled(ch.Versioning) || !old.NullVersion || !req.keepsSeal(encryption(old.Encryption), b) {
				return errVersioned
			}
			if m := s.db.Maps(); rowconv.WriteClass(m, rowconv.ClassOf(old)) != rowconv.WriteClass(m, req.Put.StorageClass) { // the data must move
				return errVersioned
			}
			if (source.ETag != ch.Current.ETag() || !source.Modified.Equal(rowconv.FromNS(old.ModifiedNs))) && (req.Found != nil || parted || old.EtagParts > 0) {
				return ErrConflict
			}
			if err := judgeSource(req.SourceConditions, ch.Current.ETag(), rowconv.FromNS(old.ModifiedNs)); err != nil {
				return err
			}
			if err := judgeWrite(req.Put.Conditions, true, ch.Current.ETag()); err != nil {
				return err
			}
			attrs := req.attributes(attributes(old.Attributes))
			m := &row.Object{
				Bytes: old.Bytes, EtagMd5: old.EtagMd5, EtagParts: old.EtagParts, Checksum: old.Checksum,
				Attributes: rowAttributes(&attrs), Owner: req.Put.Owner, Lock: old.Lock, Acl: req.Put.ACL, Encryption: old.Encryption,
			}
			if parted {
				md5, sum := whole.Sums()
				m.EtagMd5, m.EtagParts, m.Checksum = md5[:], 0, rowChecksum(sum)
			}
			o = object(b.ID, key, m, ch.Current.Content)
			o.Modified = ch.At
			foretell(b, &o)
			if err := ch.RewriteCurrent(m); err != nil {
				return err
			}
			o.Version = rowconv.VersionIn(ch.Versioning, m)
			return ch.Notify(ctx, notify.Copy, m)
		})
		if err == storeerr.ErrNothing {
			return s.catalog.Absent(ctx, b.PartitionOf(key), ErrNoSuchKey)
		}
		return err
	})
	if err != nil {
		return Object{}, err
	}
	return o, nil
}

// copyContent writes the source's bytes to the destination.
func (s *Store) copyContent(ctx context.Context, req *CopyRequest, source *Object) (Object, error) {
	body, err := s.openCopy(ctx, req, source)
	if err != nil {
		return Object{}, err
	}
	defer body.r.Close()
	put := req.Put
	put.Attributes = req.attributes(source.Attributes)
	return s.putObject(ctx, &put, body, notify.Copy)
}

// readWhole reads the source's bytes for their sums.
func (s *Store) readWhole(ctx context.Context, req *CopyRequest, source *Object) (*copyBody, error) {
	body, err := s.openCopy(ctx, req, source)
	if err != nil {
		return nil, err
	}
	defer body.r.Close()
	_, err = io.Copy(io.Discard, body)
	return body, err
}

// copyBody is the content of the source on its way to the destination.
type copyBody struct {
	r         io.ReadCloser
	source    *Object
	md5, sum  hash.Hash
	algorithm string
	n         uint64
}

func (s *Store) openCopy(ctx context.Context, req *CopyRequest, source *Object) (*copyBody, error) {
	algorithm := req.ChecksumAlgorithm
	if algorithm == "" && source.Checksum != nil {
		algorithm = source.Checksum.Algorithm
	}
	if NewHash(algorithm) == nil {
		algorithm = CRC64NVME
	}
	r, err := s.openObject(ctx, source, 0, source.Bytes)
	if err == nil && req.Through != nil {
		r = req.Through(r)
	}
	return &copyBody{r: r, source: source, md5: md5lanes.New(), sum: NewHash(algorithm), algorithm: algorithm}, err
}

func (c *copyBody) Bytes() int64 { return int64(c.source.Bytes) }

func (c *copyBody) Algorithm() string { return c.algorithm }

// Read hashes what it passes on. At the end the bytes must be those that the
// source's ETag was made from, or the copy fails as Corrupt.
func (c *copyBody) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.n += uint64(n)
	c.md5.Write(p[:n])
	c.sum.Write(p[:n])
	if err == io.EOF {
		if bad := c.check(); bad != nil {
			return n, bad
		}
	}
	return n, err
}

func (c *copyBody) check() error {
	var why error
	switch {
	case c.n != c.source.Bytes:
		why = fmt.Errorf("read %d bytes of %d", c.n, c.source.Bytes)
	case len(c.source.PartBytes) == 0 && c.source.etagOf([16]byte(c.md5.Sum(nil))) != c.source.ETag:
		why = errors.New("the content read does not have the MD5 it was stored with")
	default:
		return nil
	}
	return ashlar.E("store: copy", c.source.Key, ashlar.Corrupt, why)
}

func (c *copyBody) Sums() (sum [16]byte, check *Checksum) {
	c.md5.Sum(sum[:0])
	return sum, &Checksum{Algorithm: c.algorithm, Value: c.sum.Sum(nil)}
}

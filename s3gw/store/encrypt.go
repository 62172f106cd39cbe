package store

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"slices"

	"ashlar"
	"ashlar/s3gw/internal/catalog"
	"ashlar/s3gw/internal/rowconv"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store/row"
)

// EncryptionMode is a form of server-side encryption, in S3's words where it has
// one.
type EncryptionMode string

// The modes of encryption.
const (
	SSEC   EncryptionMode = "SSE-C"
	SSES3  EncryptionMode = "AES256"
	SSEKMS EncryptionMode = "aws:kms"
)

// Encryption says how content is encrypted.
type Encryption struct {
	// Mode may be empty in a request: that of the bucket.
	Mode EncryptionMode
	// KeyID names the key of SSE-KMS, by an ARN too (see KeyName). In a request it may be
	// empty: the default.
	KeyID string
	// CustomerKey is the key of SSE-C, 32 bytes; in requests only.
	CustomerKey []byte
	// BucketKey is what the client said of a bucket key, which saves calls to a key
	// service and has no effect here. Nil in a request: as the bucket has it.
	BucketKey *bool
	// Blocked are modes that no new object may have. Of a bucket's default only.
	Blocked []string
	// Implied says that nobody asked for it. Of a bucket's default only.
	Implied bool
}

// sealing is what opens the content of an object.
type sealing struct {
	key           string // that sealed it
	sealed, salts []byte
	data          *sse.Key // once it was opened
}

var (
	rowEncryptions = map[EncryptionMode]row.Encryption_Mode{SSEC: row.Encryption_SSE_C, SSES3: row.Encryption_SSE_S3, SSEKMS: row.Encryption_SSE_KMS}
	encryptions    = map[row.Encryption_Mode]EncryptionMode{row.Encryption_SSE_C: SSEC, row.Encryption_SSE_S3: SSES3, row.Encryption_SSE_KMS: SSEKMS}
)

// encryption reads what a row says; nil is plain content, and a bucket without a default.
func encryption(m *row.Encryption) *Encryption {
	if m.GetMode() == row.Encryption_NONE && len(m.GetBlocked()) == 0 {
		return nil
	}
	return &Encryption{Mode: encryptions[m.Mode], KeyID: cmp.Or(m.KeyNamed, m.KeyId), BucketKey: &m.BucketKey, Blocked: m.Blocked, Implied: m.Implied}
}

// sealedFor binds keys and content to the place that they were made for.
func sealedFor(b ashlar.BucketID, key string) []byte { return append(b[:], key...) }

func sealedLength(n int64) int64 {
	if n < 0 {
		return n
	}
	return int64(sse.SealedBytes(uint64(n)))
}

// newEncryption makes a data key for a write that asks for encryption, or goes
// to a bucket that has a default. Both results are nil if it does neither. The
// default is that of the bucket's record, which other gateways may remember for
// up to two seconds.
func (s *Store) newEncryption(ctx context.Context, b *catalog.Bucket, key string, asked *Encryption) (*row.Encryption, *sse.Key, error) {
	want := wantedEncryption(b, asked)
	if want.Mode == "" {
		return nil, nil, nil
	}
	if slices.Contains(b.Row.GetDefaultEncryption().GetBlocked(), string(want.Mode)) {
		return nil, nil, ErrEncryptionBlocked
	}
	data := sse.NewKey()
	m := &row.Encryption{Mode: rowEncryptions[want.Mode]}
	if want.Mode == SSEKMS && want.BucketKey != nil {
		m.BucketKey = *want.BucketKey
	}
	aad := sealedFor(b.ID, key)
	if want.Mode == SSEC {
		if len(want.CustomerKey) != len(data) {
			return nil, nil, ErrCustomerKey
		}
		m.Sealed = sse.SealKey(sse.Key(want.CustomerKey), data, aad)
		return m, &data, nil
	}
	if s.keys == nil {
		return nil, nil, ErrNoSuchEncryptionKey
	}
	used, sealed, err := s.keys.Seal(ctx, want.Mode, want.KeyID, data, aad)
	setSeal(m, want.KeyID, used, sealed)
	return m, &data, err
}

// wantedEncryption is the encryption of a write: what was asked for, or what the bucket says.
func wantedEncryption(b *catalog.Bucket, asked *Encryption) (want Encryption) {
	var def Encryption
	if e := encryption(b.Row.GetDefaultEncryption()); e != nil {
		def = *e
	}
	if asked == nil {
		return def
	}
	want = *asked
	if want.Mode == "" {
		want.Mode, want.KeyID = def.Mode, def.KeyID
	}
	if want.BucketKey == nil {
		want.BucketKey = def.BucketKey
	}
	return want
}

// openKey opens the data key of an object or upload.
func (s *Store) openKey(ctx context.Context, mode EncryptionMode, keyID string, sealed, aad, customerKey []byte) (*sse.Key, error) {
	if mode == SSEC {
		if len(customerKey) != len(sse.Key{}) {
			return nil, ErrCustomerKey
		}
		data, err := sse.OpenKey(sse.Key(customerKey), sealed, aad)
		if err != nil {
			return nil, ErrCustomerKey
		}
		return &data, nil
	}
	if customerKey != nil {
		return nil, ErrCustomerKey
	}
	if s.keys == nil {
		return nil, ErrNoSuchEncryptionKey
	}
	data, err := s.keys.Open(ctx, mode, keyID, sealed, aad)
	if errors.Is(err, sse.ErrKey) {
		err = ashlar.E("store: encryption", keyID, ashlar.Corrupt, err)
	}
	return &data, err
}

// uploadKey opens the data key of an upload, nil if it is not encrypted.
func (s *Store) uploadKey(ctx context.Context, b *catalog.Bucket, up *openUpload, customerKey []byte) (*sse.Key, error) {
	if up.enc == nil {
		if customerKey != nil {
			return nil, ErrCustomerKey
		}
		return nil, nil
	}
	return s.openKey(ctx, encryptions[up.enc.Mode], up.enc.KeyId, up.enc.Sealed, sealedFor(b.ID, up.Key), customerKey)
}

// Unlock checks the customer's key of an object that HeadObject returned, and
// lets OpenObject read it. The key is nil where the client gave none. Errors:
// ErrCustomerKey.
func (s *Store) Unlock(ctx context.Context, o *Object, customerKey []byte) error {
	return fail("unlock", o.Key, s.unlock(ctx, o, customerKey))
}

func (s *Store) unlock(ctx context.Context, o *Object, customerKey []byte) (err error) {
	if o.Encryption == nil {
		if customerKey != nil {
			return ErrCustomerKey
		}
		return nil
	}
	if o.Encryption.Mode != SSEC && customerKey == nil {
		return nil // opened when it is read
	}
	o.sealing.data, err = s.openKey(ctx, o.Encryption.Mode, o.sealing.key, o.sealing.sealed, sealedFor(o.Bucket, o.Key), customerKey)
	if errors.Is(err, ErrCustomerKey) && o.Encryption.Mode == SSEC && customerKey != nil {
		return ErrWrongCustomerKey
	}
	return err
}

// masks reports whether the ETag must not tell the MD5 of the content.
func masks(mode EncryptionMode) bool { return mode == SSEC || mode == SSEKMS }

func maskedMD5(m *row.Encryption, data *sse.Key, md5 [16]byte) []byte {
	if m == nil || !masks(encryptions[m.Mode]) {
		return md5[:]
	}
	return sse.Mask(*data, md5[:])
}

// etagOf returns the ETag that content of this MD5 has in the object.
func (o *Object) etagOf(md5 [16]byte) string {
	if o.Encryption != nil && o.sealing.data != nil && masks(o.Encryption.Mode) {
		return rowconv.ETag(sse.Mask(*o.sealing.data, md5[:]), 0)
	}
	return rowconv.ETag(md5[:], 0)
}

// salt is the salt of a stored part; one without bytes needs none.
func (p *storedPart) salt() []byte {
	if s := p.Row.Extents.GetSalts(); len(s) == sse.SaltBytes {
		return s
	}
	return make([]byte, sse.SaltBytes)
}

// openSealed streams a range of an encrypted object.
func (s *Store) openSealed(ctx context.Context, o *Object, off, length uint64) (io.ReadCloser, error) {
	if o.sealing.data == nil {
		var err error
		if o.sealing.data, err = s.openKey(ctx, o.Encryption.Mode, o.sealing.key, o.sealing.sealed, sealedFor(o.Bucket, o.Key), nil); err != nil {
			return nil, err
		}
	}
	if length == 0 { // the key is open nevertheless: the ETag of nothing is made with it too
		return io.NopCloser(bytes.NewReader(nil)), nil
	}
	if len(o.sealing.salts) != len(o.Extents)*sse.SaltBytes {
		return nil, ashlar.E("store: encryption", o.Key, ashlar.Corrupt, errors.New("salts and extents differ in number"))
	}
	begin, _ := sealedRange(o.Extents, off)
	_, end := sealedRange(o.Extents, off+length-1)
	if end == 0 {
		return nil, io.ErrUnexpectedEOF
	}
	src, err := s.readExtents(ctx, o, new(o.Extents), begin, end-begin)
	if err != nil {
		return nil, err
	}
	return &sealedReader{o: o, src: src, off: off, left: length}, nil
}

// sealedRange returns where the package with a byte of the content lies in the concatenation of
// the extents, or zeros if they are too short.
func sealedRange(extents []ashlar.Extent, off uint64) (begin, end uint64) {
	for _, x := range extents {
		n := sse.PlainBytes(x.Bytes)
		if off < n {
			span := sse.SpanOf(x.Bytes, off, 1)
			return begin + span.Off, begin + span.Off + span.Length
		}
		off, begin = off-n, begin+x.Bytes
	}
	return 0, 0
}

// sealedReader decrypts a range of an object. Each extent is encrypted by itself, but all are read
// as one stream, so that the disks read the next part while this one is sent.
type sealedReader struct {
	o    *Object
	src  io.ReadCloser
	next int    // the extent to open
	off  uint64 // of the range, in what is left from there on
	left uint64
	cur  io.Reader
	n    uint64 // that cur has still to give
}

// open continues with the next extent that holds bytes of the range; there is one.
func (r *sealedReader) open() {
	for ; r.n == 0; r.next++ {
		x := r.o.Extents[r.next]
		n := sse.PlainBytes(x.Bytes)
		if r.off >= n {
			r.off -= n
			continue
		}
		r.n = min(n-r.off, r.left)
		salt := r.o.sealing.salts[r.next*sse.SaltBytes:][:sse.SaltBytes]
		r.cur = sse.NewOpener(r.src, sse.SpanOf(x.Bytes, r.off, r.n), *r.o.sealing.data, salt, sealedFor(r.o.Bucket, r.o.Key))
		r.off = 0
	}
}

func (r *sealedReader) Read(p []byte) (int, error) {
	if r.left == 0 {
		return 0, io.EOF
	}
	r.open()
	n, err := r.cur.Read(p) // which yields r.n bytes at most
	r.n -= uint64(n)
	r.left -= uint64(n)
	switch {
	case errors.Is(err, sse.ErrContent):
		err = ashlar.E("store: encryption", r.o.Key, ashlar.Corrupt, err)
	case err == io.EOF && r.n > 0:
		err = io.ErrUnexpectedEOF
	case err == io.EOF:
		err = nil
	}
	return n, err
}

func (r *sealedReader) Close() error { return r.src.Close() }

// SetEncryption sets the encryption of objects that ask for none; nil removes
// it. Other gateways follow within two seconds. Errors: ErrNoSuchBucket.
func (s *Store) SetEncryption(ctx context.Context, name string, e *Encryption) error {
	return fail("set encryption", name, s.catalog.Change(ctx, name, func(_ *catalog.Bucket, rec *row.Bucket) error {
		rec.DefaultEncryption = defaultEncryption(e)
		return nil
	}))
}

func defaultEncryption(e *Encryption) *row.Encryption {
	if e == nil {
		return nil
	}
	return &row.Encryption{Mode: rowEncryptions[e.Mode], KeyId: e.KeyID, BucketKey: e.BucketKey != nil && *e.BucketKey, Blocked: e.Blocked, Implied: e.Implied}
}

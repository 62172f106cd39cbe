package store

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"ashlar"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/objectdata/content"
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
	// Implied says that nobody asked for it. In a request, it applies only if the bucket has no default.
	Implied bool
}

// sealing is what opens the content of an object.
type sealing struct {
	key    string // that sealed it
	sealed []byte
	data   *sse.Key // once it was opened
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
func sealedFor(b ashlar.BucketID, key string) []byte { return content.PlaceOf(b, key) }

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
	if asked == nil || asked.Implied && def.Mode != "" {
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

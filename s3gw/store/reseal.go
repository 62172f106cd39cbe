package store

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/objectdata/reseal"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store/row"
)

// keySamples is how many objects and uploads of a shard SampleSealedKeys reads.
const keySamples = 100

// SealedKey is a data key or a secret as a row holds it.
type SealedKey struct {
	// Row is the kind of that row: row.KindObject, KindUpload, KindDone or KindIdentity.
	Row byte
	// Subject is the object key or access key, for messages.
	Subject string
	Mode    EncryptionMode
	// KeyID, Sealed and AAD are the arguments of Keys.Open. KeyID is empty for a secret that
	// is stored unencrypted.
	KeyID       string
	Sealed, AAD []byte
}

// Resealer is given each sealed key. It may replace KeyID and Sealed, and reports whether it
// did. It may see a key again that a client changed or moved meanwhile.
type Resealer func(*SealedKey) (changed bool, err error)

// Resealed counts the rows that were changed, and those that cannot be decoded.
type Resealed struct{ Changed, Unreadable int64 }

// Reseal passes the SSE-S3 and SSE-KMS data keys of one shard to fn, and stores what that
// changes. Nothing else in a row changes, and no event or change is recorded.
//
// If fn changes nothing, it sees every key that exists throughout the call. A change to a
// version that a client moves at that moment is dropped: a second call finds it.
func Reseal(ctx context.Context, m meta.Store, shard ashlar.ShardID, fn Resealer) (Resealed, error) {
	r := newResealing(m, fn)
	err := r.job.Shard(ctx, shard, reseal.Pass{})
	return r.result(), err
}

// resealing is package reseal's job with a Resealer for the rows that it finds.
type resealing struct {
	job        *reseal.Job
	fn         Resealer
	unreadable atomic.Int64
}

func newResealing(m meta.Store, fn Resealer) *resealing {
	r := &resealing{fn: fn}
	r.job = reseal.NewJob(catalog.New(metadb.New(m, nil, nil, nil)), r.change)
	return r
}

func (r *resealing) result() Resealed {
	return Resealed{Changed: r.job.Changed.Load(), Unreadable: r.unreadable.Load()}
}

// change returns the row with its new value, nil if it stays as it is.
func (r *resealing) change(old meta.Row) (*meta.Row, error) {
	m, e, key, ok := sealedRow(&old)
	if !ok {
		r.unreadable.Add(1)
		return nil, nil
	}
	k, ok := sealedKey(old.Key, e, key)
	if !ok {
		return nil, nil
	}
	changed, err := r.fn(&k)
	if err != nil || !changed {
		return nil, err
	}
	setSeal(e, e.KeyNamed, k.KeyID, k.Sealed)
	old.Value, err = row.Encode(m)
	return &old, err
}

// SealedKeyOf returns the SSE-S3 or SSE-KMS data key in a row of any kind, if it has one.
func SealedKeyOf(r meta.Row) (SealedKey, bool) {
	if len(r.Key) == 0 || r.Key[0] != row.KindObject && r.Key[0] != row.KindUpload && r.Key[0] != row.KindDone {
		return SealedKey{}, false
	}
	_, e, key, ok := sealedRow(&r)
	if !ok {
		return SealedKey{}, false
	}
	return sealedKey(r.Key, e, key)
}

func sealedKey(rowKey []byte, e *row.Encryption, key string) (SealedKey, bool) {
	mode := encryptions[e.GetMode()]
	if mode != SSES3 && mode != SSEKMS {
		return SealedKey{}, false
	}
	return SealedKey{Row: rowKey[0], Subject: key, Mode: mode, KeyID: e.KeyId, Sealed: e.Sealed, AAD: sealedFor(ashlar.BucketID(rowKey[1:row.HeaderBytes-1]), key)}, true
}

// sealedRow decodes a row that may hold a data key, and finds the object key that it is bound to.
func sealedRow(r *meta.Row) (m row.Message, e *row.Encryption, key string, ok bool) {
	key, _, ok = row.UserKey(r.Key)
	var err error
	switch r.Key[0] {
	case row.KindObject:
		o := &row.Object{}
		err = row.Decode(r.Key, r.Value, o)
		m, e = o, o.Encryption
	case row.KindUpload:
		u := &row.Upload{}
		err = row.Decode(r.Key, r.Value, u)
		m, e = u, u.Encryption
	default:
		d := &row.Done{}
		err = row.Decode(r.Key, r.Value, d)
		m, e, key, ok = d, d.Object.GetEncryption(), string(d.Key), len(r.Key) >= row.HeaderBytes
	}
	return m, e, key, ok && err == nil
}

// setSeal stores a sealed data key. Named is what the client called the key.
func setSeal(e *row.Encryption, named, used string, sealed []byte) {
	e.KeyId, e.Sealed, e.KeyNamed = used, sealed, ""
	if arn := keyARN(named, used); arn != used {
		e.KeyNamed = arn
	}
}

// renewSeal runs before each commit of a new data key, which was sealed at a time. It seals that
// again if the keyring or the bucket's default has changed, and keeps a scan from calling the key
// unused. Otherwise a write could commit a key that was re-wrapped everywhere else, and removed.
func (s *Store) renewSeal(ctx context.Context, b *catalog.Bucket, key string, asked *Encryption, e *row.Encryption, data *sse.Key, at time.Time) error {
	keys, rotates := s.keys.(interface {
		Selects(EncryptionMode, string) string
	})
	if !rotates || e == nil || e.Mode == row.Encryption_SSE_C {
		return nil
	}
	mode, named := encryptions[e.Mode], wantedEncryption(b, asked).KeyID
	if mode == SSEKMS && named != "" && (asked == nil || asked.Mode == "") {
		now, err := s.catalog.Lookup(ctx, b.Name)
		if err != nil {
			return err
		}
		if want := wantedEncryption(now, asked); now.ID == b.ID && want.Mode == mode {
			named = want.KeyID
		}
	}
	if keys.Selects(mode, named) != e.KeyId {
		used, sealed, err := s.keys.Seal(ctx, mode, named, *data, sealedFor(b.ID, key))
		if err != nil {
			return err
		}
		setSeal(e, named, used, sealed)
		at = time.Now()
	}
	if keys, ok := s.keys.(interface {
		Hold(context.Context, EncryptionMode, string, time.Time) error
	}); ok {
		return keys.Hold(ctx, mode, e.KeyId, at)
	}
	return nil
}

// SampleSealedKeys returns the SSE-S3 and SSE-KMS data keys of the first objects and uploads of
// each shard. After an error, it returns those of the shards that have responded.
func SampleSealedKeys(ctx context.Context, m meta.Store, shards int) ([]SealedKey, error) {
	ctx, cancel := context.WithTimeout(ctx, metadb.ReadTimeout)
	defer cancel()
	keys, errs := make([][]SealedKey, shards), make([]error, shards)
	var wg sync.WaitGroup
	for shard := range shards {
		wg.Go(func() {
			for _, kind := range []byte{row.KindObject, row.KindUpload} {
				page, err := m.Scan(ctx, ashlar.ShardID(shard), meta.ScanRequest{Start: []byte{kind}, End: []byte{kind + 1}, Limit: keySamples})
				errs[shard] = cmp.Or(errs[shard], err)
				for _, r := range page.Rows {
					if k, ok := SealedKeyOf(r); ok {
						keys[shard] = append(keys[shard], k)
					}
				}
			}
		})
	}
	wg.Wait()
	return slices.Concat(keys...), cmp.Or(errs...)
}

// SampleKeys returns the names of the SSE-S3 keys that the first objects of each shard need.
// Shards that do not respond are left out.
//
// Deprecated: Use SampleSealedKeys, which reports such shards.
func SampleKeys(ctx context.Context, m meta.Store, shards int) []string {
	keys, _ := SampleSealedKeys(ctx, m, shards)
	names := map[string]bool{}
	for _, k := range keys {
		if k.Mode == SSES3 {
			names[k.KeyID] = true
		}
	}
	return slices.Sorted(maps.Keys(names))
}

// ResealPass is one pass over all sealed data keys. Its functions are called concurrently.
type ResealPass struct {
	Shards int
	Reseal Resealer
	// From, if set, has for each shard what Reached was last given. The rows before are left out.
	From [][]byte
	// Reached is told where a shard would continue, and Finished that one has ended. Both may be nil.
	Reached  func(shard ashlar.ShardID, position []byte)
	Finished func()
}

// ResealShards is Reseal for all shards in parallel. Rows that split or move meanwhile may pass
// those scans, so their partitions are then read again. It stops at the first lasting error.
func ResealShards(ctx context.Context, m meta.Store, p ResealPass) (Resealed, error) {
	r := newResealing(m, p.Reseal)
	err := r.job.Run(ctx, reseal.Pass{Shards: p.Shards, From: p.From, Reached: p.Reached, Finished: p.Finished})
	return r.result(), err
}

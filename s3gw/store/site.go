package store

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/standby/sitestore"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store/row"
)

// The store's part in a pair of sites: package sitestore, and what that needs of listings, uploads and the keyring.

// NewMirror returns the Mirror of a Store. narrow has the settings that give access, by name.
func NewMirror(s *Store, narrow map[string]sitestore.Narrow) *sitestore.Mirror {
	return sitestore.New(&sitestore.Site{
		DB: s.db, Catalog: s.catalog, Quotas: s.quotas, Txns: s.txns, Data: s.data, Feeds: s.feeds, Splits: s.splits,
		EachVersion: s.eachVersion, ReadUpload: s.readUpload, AbortUpload: s.AbortUpload,
		DiscardChunks: func(ctx context.Context, bucket, key, id string) error { return DiscardChunks(ctx, s, bucket, key, id) },
		OpenDataKey:   s.openDataKey, SealDataKey: s.sealDataKey, CheckDefaultKey: s.checkDefaultKey,
	}, narrow)
}

// eachVersion is sitestore.Site.EachVersion.
func (s *Store) eachVersion(ctx context.Context, b *catalog.Bucket, behind *writegate.Object, limit int, emit func(key string, r *meta.Row) bool) error {
	w := newWalk(row.KindObject, "", "", limit)
	if behind != nil {
		w.from, w.behind = []byte(behind.Key), &versionPosition{slot: b.PartitionOf(behind.Key).Number, key: behind.Key, id: behind.Version}
	}
	return s.list(ctx, b, w, func(e entry) bool { return emit(e.name, e.row) })
}

// readUpload is sitestore.Site.ReadUpload.
func (s *Store) readUpload(ctx context.Context, ch *keytxn.Change, id VersionID, see func(rowconv.PartRow)) (end func() error, err error) {
	up, err := s.findUpload(ctx, ch.Bucket, ch.Key, id.String())
	if err != nil {
		return nil, err
	}
	err = s.eachPart(ctx, ch.Partition, up.id, 0, meta.ScanRowsMax, func(p storedPart) bool {
		see(p.PartRow)
		return true
	})
	return func() error { return endUpload(ch, up, &row.Done{Aborted: true}) }, err
}

// openDataKey opens the SSE-S3 or SSE-KMS data key of a version.
func (s *Store) openDataKey(ctx context.Context, bucket ashlar.BucketID, key string, e *row.Encryption) (*sse.Key, error) {
	return s.openKey(ctx, encryptions[e.Mode], e.KeyId, e.Sealed, sealedFor(bucket, key), nil)
}

// sealDataKey seals a data key with this site's keys. SSE-KMS uses the key of the same name, or else the default.
func (s *Store) sealDataKey(ctx context.Context, b *catalog.Bucket, key string, e *row.Encryption, dataKey []byte) error {
	if e == nil || e.Mode == row.Encryption_SSE_C {
		return nil
	}
	if len(dataKey) != len(sse.Key{}) {
		return invalid("a data key of %d bytes", len(dataKey))
	}
	asked, data, began := &Encryption{Mode: encryptions[e.Mode]}, sse.Key(dataKey), time.Now()
	names := []string{""}
	if asked.Mode == SSEKMS {
		names = []string{e.KeyId, ""}
	}
	for _, asked.KeyID = range names {
		if s.keys == nil {
			break
		}
		used, sealed, err := s.keys.Seal(ctx, asked.Mode, asked.KeyID, data, sealedFor(b.ID, key))
		if errors.Is(err, ErrNoSuchEncryptionKey) {
			continue
		}
		if err != nil {
			return err
		}
		setSeal(e, e.KeyNamed, used, sealed)
		return s.renewSeal(ctx, b, key, asked, e, &data, began)
	}
	return fmt.Errorf("%w: add one for %s to the keyring of the receiving site", ErrNoSuchEncryptionKey, asked.Mode)
}

// checkDefaultKey reports now what would fail every write to the bucket after a promotion.
func (s *Store) checkDefaultKey(ctx context.Context, b *catalog.Bucket, byDefault *row.Encryption) error {
	want := encryption(byDefault)
	if want == nil || want.Mode == "" {
		return nil
	}
	_, _, err := s.newEncryption(ctx, &catalog.Bucket{ID: b.ID}, "", want)
	if errors.Is(err, ErrNoSuchEncryptionKey) {
		return fmt.Errorf("the bucket encrypts with %s by default: add that key to the standby's keyring", strings.TrimSpace(string(want.Mode)+" "+want.KeyID))
	}
	return err
}

// The rejections of a paired cluster. Nothing was applied.
var (
	ErrStandby    = writegate.ErrStandby
	ErrSitePaused = writegate.ErrPaused
)

// SettingKept marks the copy of a bucket that the primary site has deleted.
const SettingKept = catalog.SettingKept

// noteConditions marks a new version whose conditions another site may break.
func noteConditions(ch *keytxn.Change, m *row.Object, c Conditions) {
	if c.Replica == nil && len(c.IfMatch)+len(c.IfNoneMatch) > 0 && (ch.Rules.Paired || ch.Bucket.Replication != nil) {
		m.Replication = &row.Replication{Conditional: true}
	}
}

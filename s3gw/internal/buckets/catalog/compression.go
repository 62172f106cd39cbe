package catalog

import (
	"context"
	"slices"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/store/row"
)

// The values of row.SettingCompression. They are part of the format.
const (
	CompressionOn  = "zstd"
	compressionOff = "off"
)

// Compresses reports whether new content of a bucket with these settings is compressed.
func Compresses(settings []*row.Setting) bool {
	return string(SettingIn(settings, row.SettingCompression)) == CompressionOn
}

// Compresses reports whether new content is compressed.
func (b *Bucket) Compresses() bool { return Compresses(b.Row.Settings) }

// MayHoldCompressed reports whether compression is on, or has ever been.
func (b *Bucket) MayHoldCompressed() bool { return b.Row.MayHoldCompressed() }

// SetCompression switches the compression of new content on or off. A bucket that never had it
// keeps its record as it is. Errors: ErrNoSuchBucket; kinds besides: Unavailable.
func (c *Catalog) SetCompression(ctx context.Context, name string, on bool) error {
	return storeerr.Wrap("set compression", name, c.Change(ctx, name, func(b *Bucket, rec *row.Bucket) error {
		switch {
		case !b.MayHoldCompressed() && !on:
			return nil
		case on:
			return PutSetting(rec, row.SettingCompression, []byte(CompressionOn))
		}
		return PutSetting(rec, row.SettingCompression, []byte(compressionOff))
	}))
}

// KeepCompressed lets the bucket of rec hold the compressed content of other: if only other has had
// compression, rec gets it as switched off. Without that, plans would skip the content.
func KeepCompressed(rec, other *row.Bucket) error {
	if !other.MayHoldCompressed() {
		return nil
	}
	return AllowCompressed(rec)
}

// AllowCompressed gives a bucket that never had compression the setting, as switched off.
func AllowCompressed(rec *row.Bucket) error {
	if rec.MayHoldCompressed() {
		return nil
	}
	rec.Settings = slices.Clone(rec.Settings) // another record may share them
	return PutSetting(rec, row.SettingCompression, []byte(compressionOff))
}

// noteCompressionChange tells rewrite plans if a transaction switches a bucket's compression, or adds the setting.
func noteCompressionChange(txn *meta.Txn, before, after *row.Bucket) {
	if Compresses(before.Settings) != Compresses(after.Settings) || before.MayHoldCompressed() != after.MayHoldCompressed() {
		txn.Puts = append(txn.Puts, meta.Put{Key: row.CompressionChangeKey(), Value: []byte(ashlar.NewID().String())})
	}
}

package catalog

import (
	"context"
	"errors"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/storeerr"
	"ashlar/s3gw/store/row"
)

// The values of row.SettingCompression. They are part of the format.
const (
	CompressionOn  = "zstd"
	compressionOff = "off"
)

var errCompressionLevel = errors.New("compression needs feature level 5, because older releases cannot read compressed objects: " +
	"complete the upgrade, and start what is offline; `ashlar status` names those services")

// Compresses reports whether new content of a bucket with these settings is compressed.
func Compresses(settings []*row.Setting) bool {
	return string(SettingIn(settings, row.SettingCompression)) == CompressionOn
}

// Compresses reports whether new content is compressed.
func (b *Bucket) Compresses() bool { return Compresses(b.Row.Settings) }

// MayHoldCompressed reports whether compression is on, or has ever been.
func (b *Bucket) MayHoldCompressed() bool { return b.Row.MayHoldCompressed() }

// SetCompression switches the compression of new content on or off. A bucket that never had it
// keeps a record that older releases can read. Errors: ErrNoSuchBucket; kinds besides: Invalid.
func (c *Catalog) SetCompression(ctx context.Context, name string, on bool) error {
	return storeerr.Wrap("set compression", name, c.Change(ctx, name, func(b *Bucket, rec *row.Bucket) error {
		switch {
		case !b.MayHoldCompressed() && !on:
			return nil
		case !b.MayHoldCompressed() && !c.DB.Maps().Supports(topology.Level5):
			return ashlar.E("store", "", ashlar.Invalid, errCompressionLevel)
		case on:
			return PutSetting(rec, row.SettingCompression, []byte(CompressionOn))
		}
		return PutSetting(rec, row.SettingCompression, []byte(compressionOff))
	}))
}

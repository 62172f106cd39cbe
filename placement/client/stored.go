package client

import (
	"context"

	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

// RecordFormats must succeed before one of these formats is first stored. Asking again is safe, and
// costs nothing once the map has them. Errors: Unavailable.
func (c *Client) RecordFormats(ctx context.Context, formats topology.StoredFormats) error {
	if m := c.Map(); m != nil && formats&^m.Stored == 0 {
		return nil
	}
	_, _, err := hedge(ctx, c, "placement: record stored formats", 0, member.RecordFormats, &wire.RecordFormatsRequest{Formats: uint32(formats)})
	return err
}

// SetDiskKeys replaces the version keys.Version of the sealed keys on the data disks. The hosts write them
// afterwards. Asking again is safe. Errors: Stale, Unavailable.
func (c *Client) SetDiskKeys(ctx context.Context, keys topology.DiskKeys) error {
	_, _, err := hedge(ctx, c, "placement: set the keys of the data disks", 0, member.SetDiskKeys, &wire.SetDiskKeysRequest{Keys: wire.FromDiskKeys(keys)})
	return err
}

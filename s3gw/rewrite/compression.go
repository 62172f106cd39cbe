package rewrite

import (
	"context"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// ConversionPlan is what would be compressed, or decompressed.
type ConversionPlan struct {
	Versions uint64 `json:"versions"`
	// Bytes is how long those are stored now, without parity. Growth is what decompression adds. What
	// compression saves is not known before.
	Bytes  uint64 `json:"bytes"`
	Growth uint64 `json:"growth_bytes,omitempty"`
}

func (p *ConversionPlan) add(more ConversionPlan, perVersion, perByte float64) {
	p.Versions += scaled(more.Versions, perVersion)
	p.Bytes += scaled(more.Bytes, perByte)
	p.Growth += scaled(more.Growth, perByte)
}

// conversions is what a sample has found in one shard.
type conversions struct {
	compress, decompress ConversionPlan
	customerEncrypted    uint64
}

func (c *conversions) add(page store.Tasks) {
	c.customerEncrypted += page.CustomerEncrypted
	for _, t := range page.List {
		one := ConversionPlan{Versions: 1, Bytes: t.Conversion.Bytes, Growth: t.Conversion.Growth}
		switch {
		case one.Bytes == 0:
		case t.Conversion.Compress:
			c.compress.add(one, 1, 1)
		default:
			c.decompress.add(one, 1, 1)
		}
	}
}

// addTo scales the sample to its shard. The time is a lower bound: the plain form crosses the disks once
// for a compression, and twice for a decompression, which reads it back.
func (c *conversions) addTo(p *Plan, perVersion, perByte, budget float64) {
	p.Compress.add(c.compress, perVersion, perByte)
	p.Decompress.add(c.decompress, perVersion, perByte)
	p.CustomerEncrypted += scaled(c.customerEncrypted, perVersion)
	p.Seconds += float64(c.compress.Bytes+2*(c.decompress.Bytes+c.decompress.Growth)) * perByte / budget
}

// compressionChange names the last switch of any bucket's compression. It is empty if there was none.
func (c *Cluster) compressionChange(ctx context.Context, m *topology.Map) (string, error) {
	if m.Stored&topology.StoresCompression == 0 {
		return "", nil
	}
	ctx, cancel := context.WithTimeout(ctx, metaTimeout)
	defer cancel()
	r, err := c.Meta.Get(ctx, 0, row.CompressionChangeKey())
	if ashlar.Is(err, ashlar.NotFound) {
		return "", nil
	}
	return string(r.Value), err
}

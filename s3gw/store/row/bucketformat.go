package row

import "slices"

// SettingCompression names the setting of a Bucket that says whether new content is compressed. It
// is never removed, because compressed content may exist from then on.
const SettingCompression = "compression"

// FormatWithCompression is the format of a Bucket with that setting. Version 4 and older cannot
// read it, so they neither serve the bucket nor free any of its data.
const FormatWithCompression = 4

// MayHoldCompressed reports whether compression is on, or has ever been.
func (b *Bucket) MayHoldCompressed() bool {
	return slices.ContainsFunc(b.Settings, func(s *Setting) bool { return s.Name == SettingCompression })
}

// HasRanges reports whether a partition has a range of keys, or the bucket has had parallel relocations.
func (b *Bucket) HasRanges() bool {
	return b.Parallel || slices.ContainsFunc(b.Partitions, (*Partition).HasRange)
}

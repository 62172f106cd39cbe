package catalog

import (
	"slices"

	"ashlar/internal/parallel"
	"ashlar/s3gw/internal/metadata/metadb"
)

const partitionsInTurn, partitionsAtOnce = 8, 128

// EachPartition applies a change of the bucket to its partitions, until one fails. The first few get it in turn, so
// a rejected change has touched little, and the audit log records its start once. The others get it side by side:
// each commit waits for the journal, and hundreds in turn would outlast the request.
func (b *Bucket) EachPartition(change func(metadb.Partition) error) error {
	all := b.Partitions()
	first := all[:min(len(all), partitionsInTurn)]
	for _, pt := range first {
		if err := change(pt); err != nil {
			return err
		}
	}
	for group := range slices.Chunk(all[len(first):], partitionsAtOnce) {
		if err := parallel.Try(len(group), len(group), func(i int) error { return change(group[i]) }); err != nil {
			return err
		}
	}
	return nil
}

package striperefs

// The directory is ordered by name, and after a recovery it has no index by id. A recovery and the trash
// then still look up one bucket after the other, and must not read the whole directory for each.

import (
	"cmp"
	"context"
	"slices"

	"github.com/zeebo/xxh3"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/store/row"
)

const (
	// sectionRecords is how many records a lookup through a locator reads.
	sectionRecords = 64
	// locatedMax bounds a locator, to 128 MiB and the names of its sections.
	locatedMax = 1 << 24
)

// locator tells in which section of the directory a bucket was. That is only a hint: the record is read
// there, and a bucket that is not found may be anywhere. It does not change once it is sealed.
type locator struct {
	starts  []string // the first name of each section
	last    string
	entries []locatorEntry // sealed ones are sorted by hash
}

type locatorEntry struct{ hash, section uint32 }

func hashOf(id ashlar.BucketID) uint32 { return uint32(xxh3.Hash(id[:])) }

func byHash(a, b locatorEntry) int { return cmp.Compare(a.hash, b.hash) }

// add ignores a bucket that does not come in the order of the names.
func (l *locator) add(b *catalog.Bucket) {
	if b.Name <= l.last || len(l.entries) == locatedMax {
		return
	}
	if len(l.entries)%sectionRecords == 0 {
		l.starts = append(l.starts, b.Name)
	}
	l.last, l.entries = b.Name, append(l.entries, locatorEntry{hashOf(b.ID), uint32(len(l.starts) - 1)})
}

func (l *locator) seal() { slices.SortFunc(l.entries, byHash) }

// sections returns the requests for those that may have a bucket.
func (l *locator) sections(id ashlar.BucketID) (all []meta.ScanRequest) {
	wanted := locatorEntry{hash: hashOf(id)}
	i, _ := slices.BinarySearchFunc(l.entries, wanted, byHash)
	for ; i < len(l.entries) && l.entries[i].hash == wanted.hash; i++ {
		section, end := int(l.entries[i].section), l.last+"\x00"
		if section+1 < len(l.starts) {
			end = l.starts[section+1]
		}
		all = append(all, meta.ScanRequest{Start: row.BucketKey(l.starts[section]), End: row.BucketKey(end), Limit: sectionRecords})
	}
	return all
}

// located returns a bucket that is still where the locator has it. Nil does not prove that it is gone.
func (r *Finder) located(ctx context.Context, id ashlar.BucketID) (*catalog.Bucket, error) {
	r.mu.Lock()
	sections := r.locator.sections(id)
	r.mu.Unlock()
	for _, section := range sections {
		for rw, err := range r.scanner(metadb.DirectoryShard).Rows(ctx, section) {
			if err != nil {
				return nil, err
			}
			if b, err := decodeLayout(rw); err != nil || b.ID == id {
				return b, err
			}
		}
	}
	return nil, nil
}

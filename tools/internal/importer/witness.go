package importer

import (
	"cmp"
	"maps"
	"slices"

	"ashlar/tools/internal/importer/importplan"
)

// Two stores can have had one URL, and then each lacks the other's buckets. Without a deployment id,
// only a store's other buckets show that it is the one that had a missing bucket.

// witnessesMax bounds record.Listed.
const witnessesMax = 8

// digestsOf returns a digest of the name and creation time of each bucket, the oldest first.
func digestsOf(created map[string]string) (digests []string) {
	byAge := func(a, b string) int { return cmp.Or(cmp.Compare(created[a], created[b]), cmp.Compare(a, b)) }
	for _, name := range slices.SortedFunc(maps.Keys(created), byAge) {
		if created[name] != "" {
			digests = append(digests, importplan.Digest(name, created[name]))
		}
	}
	return digests
}

// noteWitnesses records the buckets that the source lists beside this one.
func (b *bucket) noteWitnesses() {
	if all := b.source.digests; len(all) > 0 && !b.deleted {
		b.record.Listed = all[:min(len(all), witnessesMax)]
	}
}

func overlap(a, b []string) bool {
	return slices.ContainsFunc(a, func(digest string) bool { return slices.Contains(b, digest) })
}

// hasWitness reports whether the source still lists a bucket that the record's store had.
// An older release recorded none, so the other buckets that it imported count instead.
func (s *source) hasWitness(r *record) bool {
	return overlap(r.Listed, s.digests) || r.Older && r.Listed == nil && s.continuesOlder
}

// mayBeOfAnotherStore reports whether a missing bucket may be that of another store at the source's URL.
func (b *bucket) mayBeOfAnotherStore(existing map[string]records) bool {
	s, r := &b.source, &b.record
	if s.deployment != "" && b.knownDeployment || s.hasWitness(r) {
		return false
	} else if len(s.digests) > 0 {
		return true
	}
	for _, stored := range existing { // the source lists nothing, so only the records can show a second store
		for _, o := range stored.Sources {
			if o.reachedAt(r.URL) && o.Listed != nil && r.Listed != nil && !overlap(o.Listed, r.Listed) {
				return true
			}
		}
	}
	return false
}

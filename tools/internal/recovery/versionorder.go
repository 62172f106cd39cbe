package recovery

// A change after a gap can write an older version whose successor is in the gap. The key then has no current
// row, or one that is not its newest. Requests would not find that version, and a listing would not end.

import (
	"bytes"
	"slices"

	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

// withOrderedVersions makes the newest version of each key its current one. The rows must be sorted.
func withOrderedVersions(rows rowSource) rowSource {
	return func(fn func(meta.Row) error) error {
		var versions []meta.Row // of one key
		var prefix []byte       // of their rows
		flush := func() error {
			for _, r := range orderVersions(versions) {
				if err := fn(r); err != nil {
					return err
				}
			}
			versions = nil
			return nil
		}
		err := rows(func(r meta.Row) error {
			if len(versions) > 0 && !bytes.HasPrefix(r.Key, prefix) {
				if err := flush(); err != nil {
					return err
				}
			}
			_, suffix, ok := row.UserKey(r.Key)
			if r.Key[0] != row.KindObject || !ok {
				return fn(r)
			}
			versions, prefix = append(versions, r), r.Key[:len(r.Key)-len(suffix)]
			return nil
		})
		if err != nil {
			return err
		}
		return flush()
	}
}

// orderVersions returns the rows of one key as a sound shard has them. It leaves them as they are if one
// cannot be decoded.
func orderVersions(rows []meta.Row) []meta.Row {
	if len(rows) == 0 {
		return nil
	}
	var versions []*row.Object
	// Of two rows of one version, that among the older ones is the later: see rowsAcrossGaps.
	for _, r := range slices.Backward(rows) {
		m := &row.Object{}
		if row.Decode(r.Key, r.Value, m) != nil || len(m.Version) != len(row.VersionID{}) {
			return rows
		}
		versions = append(versions, m)
	}
	slices.SortStableFunc(versions, func(a, b *row.Object) int { return bytes.Compare(b.Version, a.Version) })
	versions = slices.CompactFunc(versions, func(a, b *row.Object) bool { return bytes.Equal(a.Version, b.Version) })
	slot, _, _ := row.CutHeader(rows[0].Key)
	name, _, _ := row.UserKey(rows[0].Key)
	var ordered []meta.Row
	for i, m := range versions {
		key := slot.Object(name)
		m.NullAt = nil
		if i > 0 {
			key, m.DueNs = slot.OldObject(name, row.VersionID(m.Version)), 0
		} else if null := slices.IndexFunc(versions, (*row.Object).GetNullVersion); null > 0 {
			m.NullAt = versions[null].Version
		}
		value, err := row.Encode(m)
		if err != nil {
			return rows
		}
		ordered = append(ordered, meta.Row{Key: key, Value: value})
	}
	return ordered
}

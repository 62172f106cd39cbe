package recovery

// A new version moves the row of the current one to the older versions. If a gap has that move, and a later
// change replaces the current row again, a version from before the gap would be in neither place.

import (
	"bytes"
	"context"

	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
	"ashlar/tools/internal/journalread"
)

// written is a change of a row, and the number of gaps before it. A nil value deletes the row.
type written struct {
	value []byte
	gaps  int
}

// displacedVersions returns the rows that each gap must have written, unless it deleted their versions.
// Nothing tells those cases apart, so such a version comes back, as after any lost delete.
// A version that is current after a gap has no row among the older ones, so the gap deletes that.
func displacedVersions(ctx context.Context, j *journalread.Shard) (byGap [][]meta.Row, err error) {
	if len(j.Gaps) == 0 {
		return nil, nil
	}
	type replacement struct {
		key           string
		before, after written
	}
	var replaced []replacement
	first, last, deletedManifests := map[string]written{}, map[string]written{}, map[string]bool{}
	err = j.EachChange(ctx, func(gaps int, key, value []byte) error {
		if key[0] == row.KindManifest {
			deletedManifests[string(key)] = value == nil
		}
		if _, suffix, ok := row.UserKey(key); key[0] != row.KindObject || !ok || len(suffix) != 1 {
			return nil // it is not the row of a current version
		}
		change := written{value, gaps}
		if before, ok := last[string(key)]; ok && before.gaps < gaps {
			replaced = append(replaced, replacement{string(key), before, change})
		} else if !ok && gaps > 0 {
			first[string(key)] = change
		}
		last[string(key)] = change
		return nil
	})
	if err == nil && len(first) > 0 {
		err = j.EachBaseRow(ctx, func(r meta.Row) error {
			if after, ok := first[string(r.Key)]; ok {
				replaced = append(replaced, replacement{string(r.Key), written{value: bytes.Clone(r.Value)}, after})
			}
			return nil
		})
	}
	byGap = make([][]meta.Row, len(j.Gaps))
	for _, r := range replaced {
		if old, manifest := displaced([]byte(r.key), r.before.value, r.after.value); old != nil && !deletedManifests[string(manifest)] {
			byGap[r.before.gaps] = append(byGap[r.before.gaps], *old)
		}
		if key := olderKey([]byte(r.key), r.after.value); key != nil {
			byGap[r.after.gaps-1] = append(byGap[r.after.gaps-1], meta.Row{Key: key})
		}
	}
	return byGap, err
}

// displaced returns the row that a current version gets below a later one, and the key of its manifest.
// It returns nil if the later row shows that the version is still current, or gone.
func displaced(key, before, after []byte) (old *meta.Row, manifest []byte) {
	var was, is row.Object
	if before == nil || after == nil || row.Decode(key, before, &was) != nil || row.Decode(key, after, &is) != nil {
		return nil, nil
	}
	// The current version has the highest id, and says where the null version is.
	if bytes.Compare(was.Version, is.Version) >= 0 || was.NullVersion && !bytes.Equal(is.NullAt, was.Version) {
		return nil, nil
	}
	was.NullAt, was.DueNs = nil, 0
	value, err := row.Encode(&was)
	at := olderKey(key, before)
	if err != nil || at == nil {
		return nil, nil
	}
	slot, _, _ := row.CutHeader(key)
	return &meta.Row{Key: at, Value: value}, slot.Manifest(was.Manifest)
}

// olderKey returns the key that a current version would have among the older ones, or nil if the row has none.
func olderKey(key, value []byte) []byte {
	var m row.Object
	if row.Decode(key, value, &m) != nil || len(m.Version) != len(row.VersionID{}) {
		return nil
	}
	slot, _, _ := row.CutHeader(key)
	name, _, _ := row.UserKey(key)
	return slot.OldObject(name, row.VersionID(m.Version))
}

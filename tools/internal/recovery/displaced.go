package recovery

// A new version moves the row of the current one to the older versions. If a gap has that move, and a later
// change replaces the current row again, a version from before the gap would be in neither place.
// If a gap has deleted the newest versions instead, their rows would cover the one that is current afterwards.

import (
	"bytes"
	"context"
	"slices"

	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
	"ashlar/tools/internal/journalread"
)

// afterGap is what the changes between a gap and the next one do to the current row of a key.
type afterGap struct {
	gap int
	// first has the Version and NullAt of the first change. It is nil if that leaves no row that can be decoded.
	first *row.Object
	// lowest is the lowest id that is current, and the zero id if the row is deleted. It is nil if unknown.
	lowest []byte
	// displaced is the row that the version from before the gap gets below first, and manifest the key of its manifest.
	displaced *meta.Row
	manifest  []byte
}

// gapVersions finds what the gaps of a journal did to versions, in two passes. It keeps no values but
// those of the displaced versions, because a journal can be larger than the memory.
type gapVersions struct {
	// changed has the current rows that change after a gap, by their keys.
	changed map[string][]*afterGap
	// dropped has the keys of the older versions that each gap must have deleted.
	dropped          [][][]byte
	deletedManifests map[string]bool
	// splitting has the slots that a split copies to or purges. Those do not change all rows of a key at once,
	// so their current rows tell nothing about the older ones.
	splitting map[row.Slot]bool
}

func newGapVersions(gaps int) *gapVersions {
	return &gapVersions{changed: map[string][]*afterGap{}, dropped: make([][][]byte, gaps),
		deletedManifests: map[string]bool{}, splitting: map[row.Slot]bool{}}
}

// displacedVersions returns the rows that each gap must have written, unless it deleted their versions.
// Nothing tells those cases apart, so such a version comes back, as after any lost delete.
// While a version is current, no older row has its id or a higher one, so the gap before that deletes those.
func displacedVersions(ctx context.Context, j *journalread.Shard) (byGap [][]meta.Row, err error) {
	if len(j.Gaps) == 0 {
		return nil, nil
	}
	v := newGapVersions(len(j.Gaps))
	if err := j.EachChange(ctx, v.noteCurrent); err != nil || len(v.changed) == 0 {
		return nil, err
	}
	if err := j.EachBaseRow(ctx, func(r meta.Row) error { return v.noteEarlier(0, r.Key, r.Value) }); err != nil {
		return nil, err
	}
	if err := j.EachChange(ctx, v.noteEarlier); err != nil {
		return nil, err
	}
	return v.rows(), nil
}

// noteCurrent is the first pass. It is given each change, and the number of gaps before it.
func (v *gapVersions) noteCurrent(gaps int, key, value []byte) error {
	if _, suffix, ok := row.UserKey(key); gaps == 0 || key[0] != row.KindObject || !ok || len(suffix) != 1 {
		return nil
	}
	var is *row.Object
	var id []byte
	if value == nil {
		id = new(row.VersionID)[:]
	} else if m := object(meta.Row{Key: key, Value: value}); len(m.GetVersion()) == len(row.VersionID{}) {
		id = bytes.Clone(m.Version)
		is = &row.Object{Version: id, NullAt: bytes.Clone(m.NullAt)}
	}
	all := v.changed[string(key)]
	if len(all) == 0 || all[len(all)-1].gap != gaps-1 {
		all = append(all, &afterGap{gap: gaps - 1, first: is})
		v.changed[string(key)] = all
	}
	if a := all[len(all)-1]; id != nil && (a.lowest == nil || bytes.Compare(id, a.lowest) < 0) {
		a.lowest = id
	}
	return nil
}

// noteEarlier is the second pass. It is given the rows of the checkpoint, and then each change again.
func (v *gapVersions) noteEarlier(gaps int, key, value []byte) error {
	slot, _, _ := row.CutHeader(key)
	switch key[0] {
	case row.KindManifest:
		if value == nil {
			v.deletedManifests[string(key)] = true
		} else {
			delete(v.deletedManifests, string(key))
		}
	case row.KindGuard:
		// Each step of a copy writes its progress. A slot is retired until its purge ends.
		retired := len(key) > row.HeaderBytes && key[row.HeaderBytes] == slot.Retired(0)[row.HeaderBytes]
		if retired || gaps > 0 && bytes.HasPrefix(key, slot.Copies()) {
			v.splitting[slot] = gaps > 0 || value != nil
		}
	case row.KindObject:
		name, suffix, ok := row.UserKey(key)
		if ok && len(suffix) > 1 {
			v.noteOlder(gaps, meta.Row{Key: key, Value: value}, v.changed[string(slot.Object(name))])
			break
		}
		all := v.changed[string(key)]
		if i := slices.IndexFunc(all, func(a *afterGap) bool { return a.gap >= gaps }); i >= 0 {
			all[i].displaced, all[i].manifest = displaced(key, value, all[i].first)
		}
	}
	return nil
}

// noteOlder drops the row of an older version in the first later gap after which its key cannot have it.
func (v *gapVersions) noteOlder(gaps int, r meta.Row, changed []*afterGap) {
	if len(changed) == 0 || r.Value == nil {
		return
	}
	id := object(r).GetVersion()
	for _, a := range changed {
		if a.gap >= gaps && a.lowest != nil && id != nil && bytes.Compare(id, a.lowest) >= 0 {
			v.dropped[a.gap] = append(v.dropped[a.gap], bytes.Clone(r.Key))
			return
		}
	}
}

// rows returns the changes of each gap, after both passes.
func (v *gapVersions) rows() [][]meta.Row {
	byGap := make([][]meta.Row, len(v.dropped))
	for key, all := range v.changed {
		slot, _, _ := row.CutHeader([]byte(key))
		name, _, _ := row.UserKey([]byte(key))
		earliest := 0 // the first gap after the previous change of the row; later changes of a displaced one stay
		for _, a := range all {
			if a.displaced != nil && !v.deletedManifests[string(a.manifest)] {
				byGap[earliest] = append(byGap[earliest], *a.displaced)
				v.noteOlder(earliest, *a.displaced, all)
			}
			if a.first != nil { // also during a split, a version has only one row
				byGap[a.gap] = append(byGap[a.gap], meta.Row{Key: slot.OldObject(name, row.VersionID(a.first.Version))})
			}
			earliest = a.gap + 1
		}
	}
	for gap, keys := range v.dropped {
		for _, key := range keys {
			if slot, _, _ := row.CutHeader(key); !v.splitting[slot] {
				byGap[gap] = append(byGap[gap], meta.Row{Key: key})
			}
		}
	}
	return byGap
}

// displaced returns the row that a current version gets below a later one, and the key of its manifest.
// It returns nil if the later row shows that the version is still current, or gone.
func displaced(key, before []byte, is *row.Object) (old *meta.Row, manifest []byte) {
	var was row.Object
	if before == nil || is == nil || row.Decode(key, before, &was) != nil {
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

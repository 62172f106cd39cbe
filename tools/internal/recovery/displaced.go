package recovery

// A new version moves the row of the current one to the older versions. If a gap has that move, and a later
// change replaces the current row again, a version from before the gap would be in neither place.
// If a gap has deleted the newest versions instead, their rows would cover the one that is current afterwards.

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"slices"

	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
	"ashlar/tools/internal/recovery/journalread"
)

// afterGap is what the changes between a gap and the next one do to the current row of a key.
type afterGap struct {
	gap int
	// first is the row after the first change. It is nil if that leaves none that can be decoded.
	first *row.Object
	// lowest is the lowest id that is current, and the zero id if the row is deleted. It is nil if unknown.
	lowest []byte
	// displaced is the row that the version from before the gap gets below first, and manifest the key of its manifest.
	displaced *meta.Row
	manifest  []byte
}

// rowsAcrossGaps calls fn for the rows of a journal, with the changes that follow its gaps, and with those that
// each gap must have made to versions.
//
// A gap has written the row of a displaced version, unless it deleted that version. Nothing tells those cases
// apart, so such a version comes back, as after any lost delete. While a version is current, no older row has
// its id or a higher one, so the gap before that deletes those.
func rowsAcrossGaps(ctx context.Context, j *journalread.Shard, opt journalread.Options, fn func(meta.Row) error) (err error) {
	opt.SkipGaps = true
	if len(j.Gaps) == 0 {
		return j.Rows(ctx, opt, fn)
	}
	v := &gapVersions{changes: byKey{journalread.NewSorter(opt)}, byManifest: journalread.NewSorter(opt), byGap: journalread.NewSorter(opt),
		splitting: map[row.Slot]bool{}}
	defer v.changes.Close()
	defer v.byManifest.Close()
	defer v.byGap.Close()
	if err := v.find(ctx, j); err != nil {
		return err
	}
	var failure error
	next, stop := rowSource(v.byGap.Each).pull(&failure)
	defer stop()
	r, more := next()
	opt.InGaps = func(gap int, add func(key, value []byte) error) (err error) {
		for ; more && err == nil && decodeChange(r.Value).gaps == gap; r, more = next() {
			c := decodeChange(r.Value)
			err = add(c.Key, c.Value)
		}
		return cmp.Or(err, failure)
	}
	return j.Rows(ctx, opt, fn)
}

// gapVersions finds what the gaps of a journal did to versions. It has only one object key in memory at a time.
type gapVersions struct {
	changes byKey
	// byManifest has the manifests that were deleted, each followed by the displaced versions that name it.
	byManifest journalread.Sorter
	// byGap has the result: the changes of each gap, whose index is in their field gaps.
	byGap journalread.Sorter
	// splitting has the slots that a split copies to or purges. Those do not change all rows of a key at once,
	// so their current rows tell nothing about the older ones.
	splitting map[row.Slot]bool
}

// manifestDeleted is the value of a manifest in byManifest.
var manifestDeleted = []byte{0}

func (v *gapVersions) find(ctx context.Context, j *journalread.Shard) error {
	if err := replay(ctx, j, v.note); err != nil {
		return err
	}
	if err := v.changes.each(v.examine); err != nil {
		return err
	}
	var deleted []byte
	return v.byManifest.Each(func(r meta.Row) error {
		if bytes.Equal(r.Value, manifestDeleted) {
			deleted = r.Key
		}
		if deleted != nil && bytes.HasPrefix(r.Key, deleted) {
			return nil
		}
		return v.add(decodeChange(r.Value))
	})
}

func (v *gapVersions) note(c rowChange) error {
	switch slot, _, _ := row.CutHeader(c.Key); {
	case c.Key[0] == row.KindManifest && c.Value == nil:
		return v.byManifest.Add(c.Key, manifestDeleted)
	case c.Key[0] == row.KindManifest:
		return v.byManifest.Add(c.Key, nil)
	case isRetired(c.Key), c.gaps > 0 && bytes.HasPrefix(c.Key, slot.Copies()):
		// Each step of a copy writes its progress. A slot is retired until its purge ends.
		v.splitting[slot] = c.gaps > 0 || c.Value != nil
	}
	return v.changes.add(c)
}

// add notes a change of a gap. Its deletes follow its writes.
func (v *gapVersions) add(c rowChange) error {
	order := 2 * uint64(c.gaps)
	if c.Value == nil {
		order++
	}
	return v.byGap.Add(append(binary.BigEndian.AppendUint64(nil, order), c.Key...), c.encode())
}

// examine is given the changes of one object key.
func (v *gapVersions) examine(changes []rowChange) error {
	if changes[len(changes)-1].gaps == 0 {
		return nil
	}
	name, _, _ := row.UserKey(changes[0].Key)
	slots := map[row.Slot]*keyVersions{}
	for _, c := range changes {
		slot, _, _ := row.CutHeader(c.Key)
		if slots[slot] == nil {
			slots[slot] = &keyVersions{slot: slot, name: name, splitting: v.splitting[slot]}
		}
		slots[slot].noteCurrent(c)
	}
	for _, c := range changes {
		slot, _, _ := row.CutHeader(c.Key)
		slots[slot].noteEarlier(c)
	}
	var err error
	for _, k := range slots {
		earliest := 0 // the first gap after the previous change of the row; later changes of a displaced one stay
		for _, a := range k.changed {
			if a.displaced != nil {
				c := rowChange{Row: *a.displaced, gaps: earliest}
				err = cmp.Or(err, v.byManifest.Add(binary.BigEndian.AppendUint64(slices.Concat(a.manifest, c.Key), uint64(earliest)), c.encode()))
				k.noteOlder(c)
			}
			if a.first != nil { // also during a split, a version has only one row
				k.drop(a.gap, k.slot.OldObject(name, row.VersionID(a.first.Version)))
			}
			earliest = a.gap + 1
		}
		for _, c := range k.dropped {
			err = cmp.Or(err, v.add(c))
		}
	}
	return err
}

// keyVersions finds what the gaps did to one key in one slot, in two passes.
type keyVersions struct {
	slot      row.Slot
	name      string
	splitting bool
	// changed has an entry for each gap after which the current row changes.
	changed []*afterGap
	// current is the last change of that row, so far in the second pass.
	current rowChange
	// dropped are the deletes that the gaps must have had.
	dropped []rowChange
}

func (k *keyVersions) drop(gap int, key []byte) {
	k.dropped = append(k.dropped, rowChange{Row: meta.Row{Key: key}, gaps: gap})
}

// noteCurrent is the first pass.
func (k *keyVersions) noteCurrent(c rowChange) {
	if c.gaps == 0 || !isCurrent(c.Key) {
		return
	}
	var is *row.Object
	var id []byte
	if c.Value == nil {
		id = new(row.VersionID)[:]
	} else if m := object(c.Row); len(m.GetVersion()) == len(row.VersionID{}) {
		id, is = m.Version, m
	}
	if len(k.changed) == 0 || k.changed[len(k.changed)-1].gap != c.gaps-1 {
		k.changed = append(k.changed, &afterGap{gap: c.gaps - 1, first: is})
	}
	if a := k.changed[len(k.changed)-1]; id != nil && (a.lowest == nil || bytes.Compare(id, a.lowest) < 0) {
		a.lowest = id
	}
}

// noteEarlier is the second pass.
func (k *keyVersions) noteEarlier(c rowChange) {
	switch {
	case isCurrent(c.Key):
		k.current = c
		if i := slices.IndexFunc(k.changed, func(a *afterGap) bool { return a.gap >= c.gaps }); i >= 0 {
			k.changed[i].displaced, k.changed[i].manifest = displaced(c.Key, c.Value, k.changed[i].first)
		}
	case c.Value != nil:
		k.noteOlder(c)
	case !k.splitting && k.current.Value != nil && k.current.gaps < c.gaps && bytes.Equal(olderKey(k.current.Key, k.current.Value), c.Key):
		// A gap has displaced the current version, which is deleted now. Its pieces may be freed.
		k.drop(c.gaps-1, k.current.Key)
	}
}

// noteOlder drops the row of an older version in the first later gap after which its key cannot have it.
func (k *keyVersions) noteOlder(c rowChange) {
	id := object(c.Row).GetVersion()
	i := slices.IndexFunc(k.changed, func(a *afterGap) bool { return a.gap >= c.gaps && a.lowest != nil && bytes.Compare(id, a.lowest) >= 0 })
	if i >= 0 && id != nil && !k.splitting {
		k.drop(k.changed[i].gap, c.Key)
	}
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

package recovery

// The rows of a second history are saved in WorkDir, and a repeated run adds its own to them. Either may be
// of the older replica. So every version and every lock of both is kept, and what that may undo is listed as a
// loss. A version gets its content from the newest source, because a rewrite frees the pieces that it had before.

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"os"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
	"ashlar/placement/topology"
	"ashlar/s3gw/store/row"
)

// saveSources is saveReplicas with the rows of second histories in the form in which they are saved.
func (r *Run) saveSources(f *Findings) error {
	for _, sh := range f.Shards {
		k := sh.fork
		if k == nil || k.added == nil {
			continue
		}
		roles, err := k.slotRoles()
		if err != nil {
			return err
		}
		k.added = byVersion(withManifests(k.added, k.manifests), k.source, roles)
		if slices.Contains(r.savedForks(f.Map), sh.Shard) {
			k.added = withoutWeakerBuckets(k.added, r.savedSource(f.Map, sh.Shard))
		}
	}
	return r.saveReplicas(f)
}

func (r *Run) savedSource(m *topology.Map, id ashlar.ShardID) rowSource {
	return func(fn func(meta.Row) error) error {
		if err := r.savedRows(m, id, fn); err != nil {
			return fmt.Errorf("reading %s: %w", r.forkFile(m, id, "rows"), err)
		}
		return nil
	}
}

// withManifests adds the manifests that the objects among rows lack, as far as others has them. A change of a
// lock does not write the version's manifest, but the lock is added only with it.
func withManifests(rows, others rowSource) rowSource {
	return func(fn func(meta.Row) error) error {
		lacking := map[string]bool{}
		err := rows(func(r meta.Row) error {
			if r.Key[0] == row.KindManifest { // manifests follow all objects
				delete(lacking, string(r.Key))
			} else if id := object(r).GetManifest(); len(id) > 0 {
				slot, _, _ := row.CutHeader(r.Key)
				lacking[string(slot.Manifest(id))] = true
			}
			return nil
		})
		var found []meta.Row // in memory, because two sources may sort in the same directory
		if err == nil && len(lacking) > 0 {
			err = others(func(r meta.Row) error {
				if lacking[string(r.Key)] {
					found = append(found, meta.Row{Key: bytes.Clone(r.Key), Value: bytes.Clone(r.Value)})
				}
				return nil
			})
		}
		if err != nil {
			return err
		}
		return union(rows, listedRows(found))(fn)
	}
}

func listedRows(all []meta.Row) rowSource {
	return func(fn func(meta.Row) error) (err error) {
		for i := 0; err == nil && i < len(all); i++ {
			err = fn(all[i])
		}
		return err
	}
}

// byVersion gives each object row a key that names its version, its source and its lock, so that no row of another
// run replaces it. The Adopter takes only the bucket and the object key from it, and joins the locks of a version.
func byVersion(rows rowSource, source journal.Mark, roles map[row.Slot]slotRole) rowSource {
	return func(fn func(meta.Row) error) error {
		var prefix []byte // of the rows of one object key, whose order may change
		versions := map[string][]byte{}
		flush := func() error {
			defer clear(versions)
			for _, key := range slices.Sorted(maps.Keys(versions)) {
				if err := fn(meta.Row{Key: []byte(key), Value: versions[key]}); err != nil {
					return err
				}
			}
			return nil
		}
		err := rows(func(r meta.Row) error {
			if !bytes.HasPrefix(r.Key, prefix) {
				if err := flush(); err != nil {
					return err
				}
			}
			_, suffix, ok := row.UserKey(r.Key)
			if r.Key[0] != row.KindObject || !ok {
				return fn(r)
			}
			prefix = bytes.Clone(r.Key[:len(r.Key)-len(suffix)])
			versions[string(savedKey(r, source, roles))] = bytes.Clone(r.Value)
			return nil
		})
		if err != nil {
			return err
		}
		return flush()
	}
}

// The key of a saved version is that of a noncurrent one, then its source's session and index, and a digest of its lock.
// A last byte has the role of its slot, unless that is zero.
const versionBytes, sourceBytes, lockBytes = 1 + len(row.VersionID{}), 16, 8

// savedKey leaves its key to a row that cannot be decoded.
func savedKey(r meta.Row, source journal.Mark, roles map[row.Slot]slotRole) []byte {
	m := object(r)
	lock, err := proto.Marshal(m.GetLock())
	if err != nil || len(m.GetVersion()) != len(row.VersionID{}) {
		return r.Key
	}
	slot, _, _ := row.CutHeader(r.Key)
	name, _, _ := row.UserKey(r.Key)
	key := binary.BigEndian.AppendUint64(slot.OldObject(name, row.VersionID(m.Version)), source.Session)
	key = binary.BigEndian.AppendUint64(key, source.Index)
	digest := sha256.Sum256(lock)
	key = append(key, digest[:lockBytes]...)
	if role := roles[slot]; role != 0 {
		key = append(key, byte(role))
	}
	return key
}

// origin says where a saved version is from.
type origin struct {
	// source is higher for a newer one of the same shard. It is empty if an older release has saved the row.
	source string
	role   slotRole
}

// cutSavedKey returns the part of an object's key that names its version, and its origin.
func cutSavedKey(key []byte) (version string, from origin) {
	_, suffix, _ := row.UserKey(key)
	if len(suffix) < versionBytes+sourceBytes+lockBytes {
		return string(key), from
	}
	rest := suffix[versionBytes:]
	from.source = string(rest[:sourceBytes])
	if len(rest) > sourceBytes+lockBytes {
		from.role = slotRole(rest[sourceBytes+lockBytes])
	}
	return string(key[:len(key)-len(rest)]), from
}

// savedPart has the saved objects of a shard that have one origin.
type savedPart struct {
	shard ashlar.ShardID
	rows  rowSource
	// age counts the newer sources of the shard.
	age  int
	role slotRole
}

// newestFirst orders the parts of all shards. Sources of different shards do not compare, but the roles of slots do.
func newestFirst(a, b savedPart) int {
	return cmp.Or(cmp.Compare(a.age, b.age), cmp.Compare(b.role, a.role), cmp.Compare(a.shard, b.shard))
}

// byOrigin divides the objects among the saved rows of a shard. The parts have no order.
// It also reports whether there are events among the rows.
func byOrigin(id ashlar.ShardID, saved rowSource) (parts []savedPart, hasEvents bool, err error) {
	objects := func(fn func(meta.Row, origin) error) error {
		return saved(func(r meta.Row) error {
			if r.Key[0] != row.KindObject {
				return nil
			}
			_, from := cutSavedKey(r.Key)
			return fn(r, from)
		})
	}
	origins, sources := map[origin]bool{}, map[string]bool{}
	err = saved(func(r meta.Row) error {
		switch r.Key[0] {
		case row.KindObject:
			_, from := cutSavedKey(r.Key)
			origins[from], sources[from.source] = true, true
		case row.KindEvent:
			hasEvents = true
		}
		return nil
	})
	newestSources := slices.Sorted(maps.Keys(sources))
	slices.Reverse(newestSources)
	for wanted := range origins {
		rows := func(fn func(meta.Row) error) error {
			return objects(func(r meta.Row, from origin) error {
				if from != wanted {
					return nil
				}
				return fn(r)
			})
		}
		parts = append(parts, savedPart{shard: id, rows: rows, age: slices.Index(newestSources, wanted.source), role: wanted.role})
	}
	return parts, hasEvents, err
}

// protection orders the states of a bucket's versioning. None can follow one with a higher number.
var protection = map[row.Bucket_Versioning]int{row.Bucket_NEVER: 0, row.Bucket_SUSPENDED: 1, row.Bucket_ENABLED: 1, row.Bucket_LOCKED: 2}

// withoutWeakerBuckets leaves out the buckets whose saved record has the versioning or object lock that theirs lacks.
func withoutWeakerBuckets(rows, saved rowSource) rowSource {
	bucket := func(r meta.Row) *row.Bucket {
		var b row.Bucket
		if r.Key[0] != row.KindBucket || row.Decode(r.Key, r.Value, &b) != nil {
			return nil
		}
		return &b
	}
	return func(fn func(meta.Row) error) error {
		savedProtection := map[string]int{} // by the bucket's id
		err := saved(func(r meta.Row) error {
			if b := bucket(r); b != nil {
				savedProtection[string(b.Id)] = protection[b.Versioning]
			}
			return nil
		})
		if err != nil {
			return err
		}
		return rows(func(r meta.Row) error {
			if b := bucket(r); b != nil && protection[b.Versioning] < savedProtection[string(b.Id)] {
				return nil
			}
			return fn(r)
		})
	}
}

// compareSaved returns the losses of adding rows that were saved of the own history to its present ones.
func compareSaved(id ashlar.ShardID, own, saved rowSource) (losses []string, err error) {
	// With this fork, every version is one that both should have, and every own row may have changed.
	d := &difference{at: journal.Handover{Time: time.Unix(0, math.MaxInt64)}, own: adoptable(own), other: saved}
	if err := d.compare(func(meta.Row) error { return nil }); err != nil {
		return nil, err
	}
	if n := d.revived.count + len(d.revivedRecords); n > 0 {
		losses = append(losses, fmt.Sprintf("shard %d lacks %d buckets and objects that an interrupted recovery has saved of it. "+
			"They are added, although they may have been deleted since: %s", id, n, strings.Join(slices.Concat(d.revivedRecords, d.revived.first), ", ")))
	}
	if len(d.dropped) > 0 {
		losses = append(losses, fmt.Sprintf("shard %d differs from what an interrupted recovery has saved of it, so changes of these may be lost: %s",
			id, strings.Join(d.dropped, "; ")))
	}
	return losses, nil
}

// forkOfSavedRows returns nil unless a shard has saved rows to add. If their fork cannot be read, they count
// as those of a forgotten history of any age.
func (r *Run) forkOfSavedRows(m *topology.Map, id ashlar.ShardID) *fork {
	if _, err := os.Stat(r.forkFile(m, id, "rows")); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if k := r.savedFork(m, id); k != nil {
		return k
	}
	return &fork{Swapped: true, HasRows: true}
}

// noteSavedForks lists the losses that follow from the forks of earlier runs.
func (r *Run) noteSavedForks(m *topology.Map, f *Findings) {
	r.noteCompared(m, f)
	r.noteSavedRows(m, f)
}

// noteCompared lists what earlier comparisons have found. The replica that showed it may be gone, and this
// run may see an older state of its history, another fork, or none.
func (r *Run) noteCompared(m *topology.Map, f *Findings) {
	for i := range f.Shards {
		sh := &f.Shards[i]
		saved := r.savedFork(m, sh.Shard)
		if saved == nil {
			continue
		}
		lost := saved.Losses
		if k := sh.fork; k != nil { // it replaces the saved one
			lost = without(lost, k.Losses)
			k.Losses = slices.Concat(k.Losses, lost)
		}
		if len(lost) > 0 {
			sh.losses, f.Losses = slices.Concat(sh.losses, lost), append(f.Losses, lost...)
			sh.Exact, sh.Doubt = false, otherHistoryDoubt
		}
	}
}

// noteSavedRows lists the saved rows that can undo deletes. They are added whether or not their shard is
// among the findings, and whether or not it still shows its fork.
func (r *Run) noteSavedRows(m *topology.Map, f *Findings) {
	earlier, counting := r.earlier(m), r.savedForks(m)
	for id := range ashlar.ShardID(len(m.Shards)) {
		saved, sh := r.forkOfSavedRows(m, id), f.shard(id)
		if saved == nil {
			continue
		}
		k, added := &fork{At: saved.At}, slices.Contains(counting, id)
		if sh != nil && sh.fork != nil {
			k = sh.fork
			added = added || k.added == nil // saving this fork makes them count, unless its rows replace them
		}
		if !added {
			continue
		}
		listed := !k.Uncompared.IsZero() || k.Swapped && k.added != nil || sh == nil && r.coveredEarlier(m, earlier, id)
		k.inherit(saved)
		if k.Uncompared.IsZero() {
			continue
		}
		if !listed {
			f.Losses = append(f.Losses, uncomparedLoss(id))
		}
		if was := earlier.shard(id); sh == nil && was != nil && (!listed || earlier.listsSwap(id)) {
			f.doubted = append(f.doubted, *was)
			sh = &f.doubted[len(f.doubted)-1]
		}
		if sh != nil {
			sh.Exact, sh.Doubt = false, otherHistoryDoubt
			sh.Until = k.limit(sh.Until)
		}
	}
}

// coveredEarlier reports whether the earlier findings say what the saved rows of a shard can undo. That the shard
// is among them is not enough, because a later run may have saved the rows without changing it.
func (r *Run) coveredEarlier(m *topology.Map, earlier *Report, id ashlar.ShardID) bool {
	if earlier.listsSwap(id) {
		return true
	}
	// If the fork cannot be read, the last plan tells that the rows were compared.
	return r.savedFork(m, id) == nil && earlier.shard(id) != nil && !r.readUnfinished(m).Accepted.Planned.listsSwap(id)
}

// listsSwap reports whether a loss says that rows are added to a shard without a comparison.
func (f *Findings) listsSwap(id ashlar.ShardID) bool {
	return slices.ContainsFunc(f.Losses, func(loss string) bool {
		return strings.HasPrefix(strings.TrimPrefix(loss, acceptedEarlier), fmt.Sprintf("shard %d ", id)) && strings.Contains(loss, lostInSwap)
	})
}

func uncomparedLoss(id ashlar.ShardID) string {
	return fmt.Sprintf("shard %d has served from old rows, and an interrupted recovery has saved one of its histories. "+
		"The buckets and objects of that are added; %s", id, lostInSwap)
}

// warnOfLateRows tells of saved rows that are added after their shard has served clients for an unknown time.
func (r *Run) warnOfLateRows(m *topology.Map, rep *Report) {
	for _, id := range r.savedForks(m) {
		warning := fmt.Sprintf("shard %d has served since its other history was saved. Objects of that come back if clients have deleted them meanwhile", id)
		if r.forkOfSavedRows(m, id) != nil && !r.forksSaved[id] && !slices.Contains(rep.Warnings, warning) {
			rep.Warnings = append(rep.Warnings, warning)
			r.say("Warning: %s", warning)
		}
	}
}

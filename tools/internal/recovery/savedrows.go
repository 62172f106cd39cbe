package recovery

// The rows of a second history are saved in WorkDir, and a repeated run adds its own to them. Nothing tells
// which are newer. So every version and every lock of both is kept, and what that may undo is listed as a loss.

import (
	"bytes"
	"crypto/sha256"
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
		k.added = byVersion(withManifests(k.added, k.manifests))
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
		present, lacking := map[string]bool{}, map[string]bool{}
		err := rows(func(r meta.Row) error { // manifests precede objects
			if r.Key[0] == row.KindManifest {
				present[string(r.Key)] = true
			} else if id := object(r).GetManifest(); len(id) > 0 {
				slot, _, _ := row.CutHeader(r.Key)
				if key := string(slot.Manifest(id)); !present[key] {
					lacking[key] = true
				}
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

// byVersion gives each object row a key that names its version and its lock, so that no row of another run
// replaces it. The Adopter takes only the bucket and the object key from it, and joins the locks of a version.
func byVersion(rows rowSource) rowSource {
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
			versions[string(versionKey(r))] = bytes.Clone(r.Value)
			return nil
		})
		if err != nil {
			return err
		}
		return flush()
	}
}

// versionKey leaves its key to a row that cannot be decoded.
func versionKey(r meta.Row) []byte {
	m := object(r)
	lock, err := proto.Marshal(m.GetLock())
	if err != nil || len(m.GetVersion()) != len(row.VersionID{}) {
		return r.Key
	}
	slot, _, _ := row.CutHeader(r.Key)
	name, _, _ := row.UserKey(r.Key)
	digest := sha256.Sum256(lock)
	return append(slot.OldObject(name, row.VersionID(m.Version)), digest[:8]...)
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
		listed := !k.Uncompared.IsZero() || k.Swapped && k.added != nil || sh == nil && earlier.shard(id) != nil
		if k.inherit(saved); k.Uncompared.IsZero() {
			continue
		}
		if !listed {
			f.Losses = append(f.Losses, uncomparedLoss(id))
		}
		if sh != nil {
			sh.Exact, sh.Doubt = false, otherHistoryDoubt
			sh.Until = k.limit(sh.Until)
		}
	}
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

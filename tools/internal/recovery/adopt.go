package recovery

// The files in WorkDir that keep what a shard with two histories must not lose (see fork.go).

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/backup"
	"ashlar/placement/topology"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

const adoptersMax = 32

func (r *Run) forkFile(m *topology.Map, id ashlar.ShardID, suffix string) string {
	return r.file(fmt.Sprintf("recovered-history-%v-%d.%s", m.Cluster, id, suffix))
}

// saveReplicas saves in WorkDir the rows that only the present replicas have. It must be called before any
// shard is changed, because that erases those replicas.
func (r *Run) saveReplicas(f *Findings) error {
	r.forksSaved = map[ashlar.ShardID]bool{}
	for _, sh := range f.Shards {
		if err := r.saveBase(f.Map, sh); err != nil {
			return err
		}
		r.forksSaved[sh.Shard] = sh.fork != nil
		if sh.fork != nil {
			if err := r.saveFork(f.Map, sh.Shard, sh.fork); err != nil {
				return err
			}
		}
	}
	return nil
}

// saveFork writes the rows before the fork's own file, because they count only while that exists.
// It keeps the rows that are saved already, because their replica may have been erased since.
func (r *Run) saveFork(m *topology.Map, id ashlar.ShardID, k *fork) error {
	if err := os.MkdirAll(r.WorkDir, 0o700); err != nil {
		return err
	}
	if k.added != nil {
		rows := k.added
		if slices.Contains(r.savedForks(m), id) {
			rows = union(rows, r.savedSource(m, id))
		}
		if err := writeRows(r.forkFile(m, id, "rows"), id, rows); err != nil {
			return err
		}
		k.HasRows = true
	}
	return writeJSON(r.forkFile(m, id, "json"), k)
}

// union returns the rows of both sources. Of two rows with the same key it drops the saved one.
func union(rows, saved rowSource) rowSource {
	return func(fn func(meta.Row) error) error {
		var failure error
		next, stop := saved.pull(&failure)
		defer stop()
		old, more := next()
		err := rows(func(r meta.Row) error {
			for ; more && bytes.Compare(old.Key, r.Key) < 0; old, more = next() {
				if err := fn(old); err != nil {
					return err
				}
			}
			if more && bytes.Equal(old.Key, r.Key) {
				old, more = next()
			}
			return fn(r)
		})
		for ; err == nil && more; old, more = next() {
			err = fn(old)
		}
		return cmp.Or(err, failure)
	}
}

func writeRows(path string, id ashlar.ShardID, rows rowSource) error {
	err := ashlar.ReplaceFile(path, 0o600, func(w *os.File) error {
		return backup.WriteShard(w, id, func(_ ashlar.ShardID, fn func(meta.Row) error) error { return rows(fn) })
	})
	if err != nil {
		return workDirFull(err)
	}
	return nil
}

func writeJSON(path string, value any) error {
	return ashlar.ReplaceFile(path, 0o600, func(w *os.File) error { return json.NewEncoder(w).Encode(value) })
}

// savedFork returns the fork that this run or an interrupted one has saved, or nil if none can be read.
func (r *Run) savedFork(m *topology.Map, id ashlar.ShardID) *fork {
	var k fork
	if b, err := os.ReadFile(r.forkFile(m, id, "json")); err != nil || json.Unmarshal(b, &k) != nil {
		return nil
	}
	return &k
}

// savedForks returns the shards whose recovery is not complete until their saved rows are added.
func (r *Run) savedForks(m *topology.Map) (ids []ashlar.ShardID) {
	for i := range m.Shards {
		// The rows can be added even if the fork's own file cannot be read.
		if _, err := os.Stat(r.forkFile(m, ashlar.ShardID(i), "json")); !errors.Is(err, fs.ErrNotExist) {
			ids = append(ids, ashlar.ShardID(i))
		}
	}
	return ids
}

// checkSavedRows stops a recovery whose saved rows have been removed from WorkDir, unless that loss is accepted.
func (r *Run) checkSavedRows(m *topology.Map) error {
	contents := map[string]string{} // of the files that should be there
	for _, id := range r.savedForks(m) {
		if k := r.savedFork(m, id); k == nil || k.HasRows {
			contents[r.forkFile(m, id, "rows")] = fmt.Sprintf("the objects of the other history of shard %d", id)
		}
	}
	for _, path := range r.repairFiles(m, ".json") {
		if p, err := readRepair(path); err == nil && p.HasRows { // an error need not delay the shards, and ends reconcile
			contents[p.path+".rows"] = "objects that a split or move has copied"
		}
	}
	for _, file := range slices.Sorted(maps.Keys(contents)) {
		if _, err := os.Stat(file); !errors.Is(err, fs.ErrNotExist) {
			continue
		}
		loss := fmt.Sprintf("%s is missing, in which an interrupted recovery saved %s", file, contents[file])
		if !r.AcceptDataLoss {
			return reject("nothing was changed, because %s.\nPut the file back, or continue with --accept-data-loss", loss)
		}
		r.abandoned = append(r.abandoned, loss)
	}
	return nil
}

// savedRows calls fn for the saved rows of a shard's second history. A fork without rows to add has no file.
func (r *Run) savedRows(m *topology.Map, id ashlar.ShardID, fn func(meta.Row) error) error {
	if err := readRows(r.forkFile(m, id, "rows"), id, fn); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func readRows(path string, id ashlar.ShardID, fn func(meta.Row) error) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	return backup.ReadShard(file, id, backup.Visitor{Rows: func(_ ashlar.ShardID, rows []meta.Row) (err error) {
		for i := 0; err == nil && i < len(rows); i++ {
			err = fn(meta.Row{Key: append([]byte{}, rows[i].Key...), Value: append([]byte{}, rows[i].Value...)})
		}
		return err
	}})
}

// reconcile makes the shards agree about the buckets, repairs their splits, and adds the saved rows.
//
// The saved buckets of all shards come first, because an object can be in another shard than its bucket.
// Then the buckets' partitions are opened, and only then can objects be added. A shard's files are removed
// after its objects are added, and the cluster map is told last, so an interrupted run repeats the rest.
func (r *Run) reconcile(ctx context.Context, rows meta.Store, rep *Report) (err error) {
	m, adopter := r.Place.Map(), store.NewAdopter(rows)
	ids := r.savedForks(m)
	for _, id := range ids {
		if err := r.savedRows(m, id, func(saved meta.Row) error { return adopter.Prepare(ctx, saved) }); err != nil {
			return err
		}
	}
	repairs, damage, err := r.loadRepairs(m, rep)
	if len(repairs) > 0 {
		if file, err := os.CreateTemp(r.WorkDir, "manifests-"); err == nil { // or else they stay in memory
			defer file.Close()
			_ = os.Remove(file.Name()) // at once, so that a crash leaves nothing
			adopter.KeepManifestsIn(file)
		}
	}
	for i := 0; err == nil && i < len(repairs); i++ {
		err = repairs[i].rows(func(saved meta.Row) error { return adopter.Prepare(ctx, saved) })
	}
	var split []string
	if err == nil && (len(damage.Shards) > 0 || damage.Forked) {
		split, err = adopter.RepairSplits(ctx, m.StartedShards(), damage, func(a store.Adoption) error { return r.noteAdoption(rep, a) })
	}
	if rep.addRepaired(split); err != nil {
		return err
	}
	repaired, err := store.MendBuckets(ctx, rows)
	if rep.addRepaired(repaired); err != nil {
		return err
	}
	if err := r.keepDone(m, rep); err != nil { // adding takes long, and no further run finds these buckets
		return err
	}
	if err := r.addMoved(ctx, adopter, repairs, damage.Forked, rep); err != nil {
		return err
	}
	for _, p := range repairs {
		if err := r.endRepair(ctx, adopter, p, damage, rep); err != nil {
			return err
		}
	}
	for _, id := range ids {
		if err := r.addFork(ctx, adopter, m, id, rep); err != nil {
			return err
		}
	}
	if err := r.removeRepairs(m); err != nil {
		return err
	}
	return r.finish(ctx, m)
}

// addFork adds the saved objects of a shard, and removes its files. It keeps the rows if any object is rejected.
func (r *Run) addFork(ctx context.Context, adopter *store.Adopter, m *topology.Map, id ashlar.ShardID, rep *Report) error {
	rejected, err := adopt(ctx, adopter, r.savedSource(m, id))
	if err != nil {
		return err
	}
	file, kept := r.forkFile(m, id, "rows"), ""
	if len(rejected) > 0 {
		digest, err := digestOf(file) // a repeated run chooses the same name, and no other rows replace these
		if err != nil {
			return err
		}
		kept = r.forkFile(m, id, digest)
		loss := fmt.Sprintf("%d objects of the other history of shard %d do not fit their bucket any more. Their rows are kept in %s: %s",
			len(rejected), id, kept, strings.Join(rejected[:min(len(rejected), namesMax)], ", "))
		if err := r.noteLoss(rep, loss); err != nil {
			return err
		}
	}
	if err := r.noteAdded(m, id); err != nil {
		return err
	}
	if kept != "" {
		if err := ashlar.RenameFile(file, kept); err != nil {
			return err
		}
	} else if err = os.Remove(file); errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return errors.Join(err, os.Remove(r.forkFile(m, id, "json")))
}

func digestOf(path string) (string, error) {
	file, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer file.Close()
	digest := sha256.New()
	_, err = io.Copy(digest, file)
	return hex.EncodeToString(digest.Sum(nil)[:16]), err
}

// noteAdded records that a shard's rows are no longer needed, so that a repeated run does not miss them.
func (r *Run) noteAdded(m *topology.Map, id ashlar.ShardID) error {
	k := r.savedFork(m, id)
	if k == nil {
		k = &fork{Swapped: true} // resumedFork ignores it, as it does an unreadable one
	}
	k.HasRows = false
	return writeJSON(r.forkFile(m, id, "json"), k)
}

// adopt adds saved objects, and returns the key of each version that cannot be added. The first row of a version
// decides its content, so the rows of an older source wait for all of a newer one.
func adopt(ctx context.Context, adopter *store.Adopter, saved rowSource) (rejected []string, err error) {
	parts, err := bySource(saved)
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex
	keys := map[string]string{} // of the rejected versions, which several sources may have
	for _, rows := range parts {
		g, ctx := errgroup.WithContext(ctx)
		g.SetLimit(adoptersMax)
		err := rows(func(r meta.Row) error {
			g.Go(func() error {
				err := adopter.Add(ctx, r)
				if !errors.Is(err, store.ErrNotAdopted) {
					return err
				}
				version, _ := cutSavedKey(r.Key)
				key, _, _ := row.UserKey(r.Key)
				mu.Lock()
				defer mu.Unlock()
				keys[version] = fmt.Sprintf("%q", key)
				return nil
			})
			return ctx.Err()
		})
		if err := cmp.Or(g.Wait(), err); err != nil {
			return nil, err
		}
	}
	return slices.Sorted(maps.Values(keys)), nil
}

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
	if err := ashlar.MakeDir(r.WorkDir, 0o700); err != nil {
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
	for i := range max(len(m.Shards), int(m.Restore.Shards)) { // a restored map lists none until the daemons join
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
// Then the buckets' partitions are opened, and only then can objects be added. The files are removed
// after all objects are added, and the cluster map is told last, so an interrupted run repeats the rest.
func (r *Run) reconcile(ctx context.Context, rows meta.Store, rep *Report) (err error) {
	m, adopter := r.Place.Map(), store.NewAdopter(rows)
	adopter.CountPiecesWith(r.countPieces)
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
	if err == nil {
		damage, err = r.noteMisplaced(ctx, adopter, m, damage, rep)
	}
	var split []string
	if err == nil && (len(damage.Shards) > 0 || damage.Forked || len(damage.Misplaced) > 0) {
		split, err = r.repairSplits(ctx, adopter, m, repairs, damage, rep)
	}
	rep.addRepaired(split)
	if err != nil {
		return err
	}
	repaired, err := store.MendBuckets(ctx, rows)
	rep.addRepaired(repaired)
	if err != nil {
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
	omitted, err := r.addForks(ctx, adopter, m, ids)
	if err != nil {
		return err
	}
	if err := r.reviveOwners(ctx, rows, rep); err != nil {
		return err
	}
	if m.Stored&topology.StoresCompression != 0 {
		repaired, err := store.MendCompression(ctx, rows)
		rep.addRepaired(repaired)
		if err != nil {
			return err
		}
	}
	for _, id := range ids {
		if err := r.endFork(m, id, omitted[id], rep); err != nil {
			return err
		}
	}
	if err := r.removeRepairs(m); err != nil {
		return err
	}
	return r.finish(ctx, m)
}

// omissions has the keys of the saved objects that a bucket does not have as they were saved, by their versions.
type omissions struct {
	// rejected could not be added.
	rejected map[string]string
	// differing were there already with another content. No comparison finds those that a split has copied.
	differing map[string]string
	// unranked differ too, but the role of their slot does not tell which row is the later one.
	unranked map[string]string
}

// endFork removes the files of a shard whose objects are added. It keeps the rows if any object is omitted.
func (r *Run) endFork(m *topology.Map, id ashlar.ShardID, omitted omissions, rep *Report) (err error) {
	file, kept := r.forkFile(m, id, "rows"), ""
	note := func(objects map[string]string, problem string) error {
		if len(objects) == 0 {
			return nil
		}
		digest, err := digestOf(file) // a repeated run chooses the same name, and no other rows replace these
		if err != nil {
			return err
		}
		kept = r.forkFile(m, id, digest)
		keys := slices.Sorted(maps.Values(objects))
		return r.noteLoss(rep, fmt.Sprintf("%d objects of the other history of shard %d %s. Their rows are kept in %s: %s",
			len(keys), id, problem, kept, strings.Join(keys[:min(len(keys), namesMax)], ", ")))
	}
	if err := note(omitted.rejected, "do not fit their bucket any more"); err != nil {
		return err
	}
	if err := note(omitted.differing, "have other tags, ACLs or pieces in their bucket, and may be unreadable"); err != nil {
		return err
	}
	if err := note(omitted.unranked, "have other tags, ACLs, pieces or keys than their bucket, whose rows may be older or newer"); err != nil {
		return err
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

// addForks adds the saved objects of some shards. The first row of a version decides its content, so each part
// waits for all of a newer one.
func (r *Run) addForks(ctx context.Context, adopter *store.Adopter, m *topology.Map, ids []ashlar.ShardID) (map[ashlar.ShardID]omissions, error) {
	var all []savedPart
	var withEvents []rowSource // most have none, and are not read again
	omitted := map[ashlar.ShardID]omissions{}
	for _, id := range ids {
		saved := r.savedSource(m, id)
		parts, hasEvents, err := byOrigin(id, saved)
		if err != nil {
			return nil, err
		}
		if hasEvents {
			withEvents = append(withEvents, saved)
		}
		all, omitted[id] = append(all, parts...), omissions{map[string]string{}, map[string]string{}, map[string]string{}}
	}
	slices.SortFunc(all, newestFirst)
	for _, part := range all {
		if err := adopt(ctx, adopter, part, omitted[part.shard]); err != nil {
			return nil, err
		}
	}
	for _, saved := range withEvents {
		if err := requeue(ctx, adopter, saved); err != nil {
			return nil, err
		}
	}
	return omitted, dropOutdated(all, omitted)
}

// requeue queues the saved events that are true once the objects are added.
func requeue(ctx context.Context, adopter *store.Adopter, saved rowSource) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(adoptersMax)
	var events []meta.Row // of one object key, which must keep their order
	start := func() {
		own := events
		g.Go(func() (err error) {
			for i := 0; err == nil && i < len(own); i++ {
				err = adopter.Requeue(ctx, own[i])
			}
			return err
		})
		events = nil
	}
	var lastKey string
	err := saved(func(r meta.Row) error {
		if entry, ok := row.ParseEvent(r.Key); ok {
			if entry.Key != lastKey {
				start()
			}
			events, lastKey = append(events, r), entry.Key
		}
		return ctx.Err()
	})
	start()
	return cmp.Or(g.Wait(), err)
}

// dropOutdated removes the unranked objects of which a slot with a higher role has a later row.
func dropOutdated(parts []savedPart, omitted map[ashlar.ShardID]omissions) error {
	for _, o := range omitted {
		for _, part := range parts {
			if len(o.unranked) == 0 || part.age > 0 || part.role <= 0 {
				continue
			}
			err := part.rows(func(r meta.Row) error {
				delete(o.unranked, versionInBucket(r.Key))
				return nil
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// versionInBucket names the version of a saved object, whichever slot it is from.
func versionInBucket(key []byte) string {
	version, _ := cutSavedKey(key)
	slot, rest, _ := row.CutHeader([]byte(version))
	return string(slot.Bucket[:]) + string(rest)
}

// adopt adds the objects of a part, and notes those that are omitted.
func adopt(ctx context.Context, adopter *store.Adopter, part savedPart, omitted omissions) error {
	var mu sync.Mutex
	note := func(objects map[string]string, r meta.Row) {
		key, _, _ := row.UserKey(r.Key)
		mu.Lock()
		defer mu.Unlock()
		objects[versionInBucket(r.Key)] = fmt.Sprintf("%q", key)
	}
	latest := part.age == 0 && part.role != slotFills // other rows are expected to differ
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(adoptersMax)
	err := part.rows(func(r meta.Row) error {
		g.Go(func() error {
			differs, err := false, adopter.Add(ctx, r)
			if err == nil && latest {
				differs, err = adopter.Differs(ctx, r)
			}
			switch {
			case errors.Is(err, store.ErrNotAdopted):
				note(omitted.rejected, r)
			case err != nil:
				return err
			case differs && part.role > 0:
				note(omitted.differing, r)
			case differs:
				note(omitted.unranked, r)
			}
			return nil
		})
		return ctx.Err()
	})
	return cmp.Or(g.Wait(), err)
}

package recovery

// A recovery replaces the journals that have the moved versions (moved.go), and any shard replaces its own at the
// next checkpoint. So those versions are saved in WorkDir before a shard is changed, and added when all serve.

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/topology"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// repair is what one run has saved. A repeated run sees other journals, so it saves another.
type repair struct {
	Damaged []ashlar.ShardID `json:"damaged"`
	Slots   []repairSlot     `json:"slots,omitempty"`
	// Unread are the shards that are not known to be damaged, and whose journals could not be read completely.
	Unread []ashlar.ShardID `json:"unread,omitempty"`
	// Misplaced has the buckets about whose splits serving shards disagreed, each with those shards (misplaced.go).
	Misplaced map[string][]ashlar.ShardID `json:"misplaced,omitempty"`
	// Failed are the buckets to which the run could not add all objects of their strays.
	Failed []string `json:"failed,omitempty"`
	// HasRows says that a second file has the result of movedVersions.
	HasRows bool `json:"has_rows,omitempty"`

	path  string // without the suffix
	slots map[place]repairSlot
}

// repairSlot is a slot of a bucket that has had a split.
type repairSlot struct {
	place
	// Whole are the guards under which it has all that was copied to it.
	Whole []uint64 `json:"whole,omitempty"`
	// Guard is that of its last span.
	Guard uint64 `json:"guard,omitempty"`
	// Purged says that its journal ends after a fence, or in a purge.
	Purged bool `json:"purged,omitempty"`
	// Leftovers says that it is recovered from a journal whose gap may have the purge of an earlier partition.
	Leftovers bool `json:"leftovers,omitempty"`
}

func repairPrefix(m *topology.Map) string {
	return fmt.Sprintf("recovered-history-%v-repair-", m.Cluster)
}

// saveRepair does nothing unless a shard is damaged.
func (r *Run) saveRepair(ctx context.Context, f *Findings) error {
	p := &repair{Damaged: f.damagedShards(), path: r.file(repairPrefix(f.Map) + ashlar.NewID().String())}
	if len(p.Damaged) == 0 {
		return nil
	}
	err := ashlar.MakeDir(r.WorkDir, 0o700)
	if err == nil {
		err = f.findMoved(ctx, p, func(rows rowSource) error { return writeRows(p.path+".rows", 0, rows) })
	}
	if err = errors.Join(r.failed.check(), err); err != nil {
		return fmt.Errorf("searching the journal for the objects of splits: %w\nRun the command again to continue", err)
	}
	return writeJSON(p.path+".json", p)
}

// repairFiles returns the paths of the saved repairs that have a suffix.
func (r *Run) repairFiles(m *topology.Map, suffix string) (paths []string) {
	entries, _ := os.ReadDir(r.WorkDir) // it may not exist
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), repairPrefix(m)) && strings.HasSuffix(e.Name(), suffix) {
			paths = append(paths, r.file(e.Name()))
		}
	}
	return paths
}

func readRepair(path string) (*repair, error) {
	p := &repair{path: strings.TrimSuffix(path, ".json"), slots: map[place]repairSlot{}}
	b, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(b, p)
	}
	if err != nil {
		return nil, fmt.Errorf("reading %s: %w", path, err)
	}
	for _, s := range p.Slots {
		p.slots[s.place] = s
	}
	return p, nil
}

// directoryForked reports whether shard 0, which has the buckets' records, has had two histories.
// Its fork stays saved until the splits are repaired.
func (r *Run) directoryForked(m *topology.Map) bool { return slices.Contains(r.savedForks(m), 0) }

// loadRepairs returns the saved repairs, and the damage that all runs have found.
func (r *Run) loadRepairs(m *topology.Map, rep *Report) (all []*repair, damage store.Damage, err error) {
	damage = store.Damage{Shards: rep.damagedShards(), Forked: r.directoryForked(m), Misplaced: map[string][]ashlar.ShardID{}}
	for _, path := range r.repairFiles(m, ".json") {
		p, err := readRepair(path)
		if err != nil {
			return nil, damage, err
		}
		// A shard may have returned by itself since, or its journal may be complete again.
		p.Damaged = slices.DeleteFunc(p.Damaged, func(id ashlar.ShardID) bool { return !slices.Contains(damage.Shards, id) })
		_, err = os.Stat(p.path + ".rows") // checkSavedRows has listed a missing file
		p.HasRows = p.HasRows && len(p.Damaged) > 0 && !errors.Is(err, fs.ErrNotExist)
		maps.Copy(damage.Misplaced, p.Misplaced)
		all = append(all, p)
	}
	return all, damage, nil
}

// removeRepairs removes the rows last, so that a repeated run does not miss them.
func (r *Run) removeRepairs(m *topology.Map) error {
	for _, path := range slices.Concat(r.repairFiles(m, ".json"), r.repairFiles(m, ".rows")) {
		if err := os.Remove(path); err != nil {
			return err
		}
	}
	return nil
}

// keepUnfinished saves a repair that has no rows, and makes the cluster map name this recovery.
func (r *Run) keepUnfinished(ctx context.Context, m *topology.Map, p *repair) error {
	if err := ashlar.MakeDir(r.WorkDir, 0o700); err != nil {
		return err
	}
	if err := writeJSON(r.file(repairPrefix(m)+ashlar.NewID().String()+".json"), p); err != nil {
		return err
	}
	return r.markUnfinished(ctx, m)
}

// repairSplits fails if a stray was not added completely, because no run would add it after the recovery has ended.
// The operator can accept that loss only when a bucket fails again: the first run usually has the flag for other losses.
func (r *Run) repairSplits(ctx context.Context, adopter *store.Adopter, m *topology.Map, earlier []*repair, damage store.Damage, rep *Report) ([]string, error) {
	failures := map[string]string{}
	names, err := adopter.RepairSplits(ctx, m.StartedShards(), damage, func(a store.Adoption) error {
		if a.Failure != nil && !rep.hasLoss(incompleteLoss(a)) {
			failures[a.Bucket] = incompleteLoss(a)
		}
		return r.noteAdoption(rep, a)
	})
	if err != nil {
		return names, err
	}
	failed := slices.Sorted(maps.Keys(failures))
	for _, bucket := range failed {
		failedBefore := slices.ContainsFunc(earlier, func(p *repair) bool { return slices.Contains(p.Failed, bucket) })
		if !failedBefore || !r.AcceptDataLoss {
			failure := fmt.Errorf("%s\nThe next run tries again. If it fails too and has --accept-data-loss, it continues without those objects", failures[bucket])
			return names, errors.Join(failure, r.keepUnfinished(ctx, m, &repair{Failed: failed}))
		}
	}
	for _, bucket := range failed {
		if err := r.noteLoss(rep, failures[bucket]); err != nil {
			return names, err
		}
	}
	return names, nil
}

func (r *Run) noteAdoption(rep *Report, a store.Adoption) error {
	if a.Versions > 0 {
		return r.noteLoss(rep, adoptionLoss(a))
	}
	if len(a.Removed) == 0 {
		return nil
	}
	return r.noteLoss(rep, fmt.Sprintf("bucket %s: %d object versions have lost their list of parts, and were removed. Older versions may be current again: %q",
		a.Bucket, len(a.Removed), a.Removed[:min(len(a.Removed), namesMax)]))
}

func (p *repair) rows(fn func(meta.Row) error) error {
	if !p.HasRows {
		return nil
	}
	return readRows(p.path+".rows", 0, fn)
}

// needs reports whether the partition that has the key of a row now may lack it.
func (p *repair) needs(r movedRow, at place, guard uint64, forked bool) bool {
	slot, damage := p.slots[at], store.Damage{Shards: p.Damaged}
	switch {
	case r.settled:
		return false
	case slot.Purged && (damage.Affects(at.Shard) || forked || guard <= slot.Guard): // or else a sound split has come since
		return true
	case at == r.from && r.remains:
		return false
	}
	return p.isHoled(at, guard) || damage.Affects(at.Shard) && r.sure && r.guard > guard // the record has forgotten that place
}

// isHoled reports whether the damage may have taken a part of the copy into a partition.
func (p *repair) isHoled(at place, guard uint64) bool {
	return store.Damage{Shards: p.Damaged}.Affects(at.Shard) && !slices.Contains(p.slots[at].Whole, guard)
}

// eachMoved calls fn with the rows that all repairs have of one version, the latest first, and with the repair of each.
func eachMoved(repairs []*repair, fn func([]movedRow, []*repair) error) error {
	all := listedRows(nil)
	for i, p := range repairs {
		all = union(all, func(fn func(meta.Row) error) error {
			return p.rows(func(r meta.Row) error {
				if r.Key[0] != row.KindObject {
					return nil
				}
				return fn(meta.Row{Key: binary.BigEndian.AppendUint32(r.Key, uint32(i)), Value: r.Value})
			})
		})
	}
	var rows []movedRow
	var savedBy []*repair
	err := all(func(saved meta.Row) error {
		end := len(saved.Key) - 4
		r, err := cutMoved(meta.Row{Key: saved.Key[:end], Value: saved.Value})
		if err == nil && len(rows) > 0 && !bytes.Equal(r.Key, rows[0].Key) {
			err, rows, savedBy = fn(rows, savedBy), nil, nil
		}
		rows, savedBy = append(rows, r), append(savedBy, repairs[binary.BigEndian.Uint32(saved.Key[end:])])
		return err
	})
	if err != nil || len(rows) == 0 {
		return err
	}
	return fn(rows, savedBy)
}

// addMoved adds each moved version if the partition that has its key now may lack it.
func (r *Run) addMoved(ctx context.Context, adopter *store.Adopter, repairs []*repair, forked bool, rep *Report) error {
	var mu sync.Mutex
	results := map[string]store.Adoption{}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(adoptersMax)
	err := eachMoved(repairs, func(rows []movedRow, savedBy []*repair) error {
		bucket, to, err := adopter.Locate(ctx, rows[0].Row)
		if err != nil || bucket == "" {
			return err
		}
		at, needed := place{to.Shard, to.Slot}, false
		for i, p := range savedBy {
			needed = needed || p.needs(rows[i], at, to.GuardID, forked)
		}
		if !needed {
			return nil
		}
		g.Go(func() error {
			rejected, err := addVersion(ctx, adopter, rows, at)
			mu.Lock()
			defer mu.Unlock()
			result := results[bucket]
			result.Bucket, result.Versions = bucket, result.Versions+1
			if rejected {
				result.Rejected++
			}
			results[bucket] = result
			return err
		})
		return nil
	})
	if failure := g.Wait(); failure != nil {
		err = failure
	}
	for _, bucket := range slices.Sorted(maps.Keys(results)) {
		if err == nil {
			a := results[bucket]
			err = r.noteLoss(rep, fmt.Sprintf("bucket %s: %d object versions were taken from the source of a split or move whose copy may be incomplete, and %d of them "+
				"could not be added. Deleted objects may be back, and unfinished uploads may be lost", bucket, a.Versions, a.Rejected))
		}
	}
	return err
}

// addVersion adds the rows that are not settled. The first gives the version its content, because a rewrite may have
// freed that of an earlier place. The others add only their locks. A gap can have left one of those in the slot
// that has the key now, by hiding a purge or the rest of a copy.
func addVersion(ctx context.Context, adopter *store.Adopter, rows []movedRow, at place) (rejected bool, err error) {
	latest := rows[slices.IndexFunc(rows, func(r movedRow) bool { return !r.settled })]
	failed := func(err error) bool {
		rejected = rejected || errors.Is(err, store.ErrNotAdopted)
		return err != nil && !errors.Is(err, store.ErrNotAdopted)
	}
	for _, r := range rows { // first, because Add can change the outdated row, which Renew would then not recognize
		if r.from == at && r.sure && latest.sure && r.guard < latest.guard {
			if err := adopter.Renew(ctx, r.Row, latest.Row); failed(err) {
				return rejected, err
			}
		}
	}
	for _, r := range rows {
		if !r.settled {
			if err := adopter.Add(ctx, r.Row); failed(err) {
				return rejected, err
			}
		}
	}
	return rejected, nil
}

// endRepair follows addMoved, after which the rows of earlier places are not needed. It removes those that a gap
// has left in the slot of another partition, and reports the splits that can never purge their source.
func (r *Run) endRepair(ctx context.Context, adopter *store.Adopter, p *repair, damage store.Damage, rep *Report) error {
	for _, id := range p.Unread {
		loss := fmt.Sprintf("the journal of shard %d could not be read completely, so objects that a split or move has copied from it may be missing, however old", id)
		if err := r.noteLoss(rep, loss); err != nil {
			return err
		}
	}
	if !p.HasRows {
		return nil
	}
	for _, s := range p.Slots {
		// If the directory is affected, even in one bucket, the rows may be later than the record.
		if s.Leftovers && slices.Contains(p.Damaged, s.Shard) && !damage.Affects() && len(damage.Misplaced) == 0 {
			if err := adopter.RemoveLeftovers(ctx, s.Shard, s.Slot); err != nil {
				return err
			}
		}
	}
	splits, err := adopter.IncompleteSplits(ctx)
	if err != nil {
		return err
	}
	for _, s := range splits {
		loss := fmt.Sprintf("bucket %s: a split or move cannot end, because its copy is incomplete. Its partitions serve, but cannot split or move again. "+
			"Shard %d keeps the original rows, which no request uses. Objects and unfinished uploads that only those have are missing", s.Bucket, s.Source)
		if err := r.noteLoss(rep, loss); err != nil {
			return err
		}
	}
	return nil
}

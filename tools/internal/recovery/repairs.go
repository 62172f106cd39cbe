package recovery

// A recovery replaces the journals that have the moved versions (moved.go), and any shard replaces its own at the
// next checkpoint. So those versions are saved in WorkDir before a shard is changed, and added when all serve.

import (
	"context"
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
	// HasRows says that a second file has the result of movedVersions.
	HasRows bool `json:"has_rows,omitempty"`

	path string // without the suffix
}

// repairSlot is a slot of a bucket that has had a split.
type repairSlot struct {
	place
	// Whole are the guards under which it has all that was copied to it.
	Whole []uint64 `json:"whole,omitempty"`
	// Purged says that its journal ends after a fence, or in a purge.
	Purged bool `json:"purged,omitempty"`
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
	err := os.MkdirAll(r.WorkDir, 0o700)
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
	p := &repair{path: strings.TrimSuffix(path, ".json")}
	b, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(b, p)
	}
	if err != nil {
		return nil, fmt.Errorf("reading %s: %w", path, err)
	}
	return p, nil
}

// directoryForked reports whether shard 0, which has the buckets' records, has had two histories.
// Its fork stays saved until the splits are repaired.
func (r *Run) directoryForked(m *topology.Map) bool { return slices.Contains(r.savedForks(m), 0) }

// loadRepairs returns the saved repairs, and the damage that all runs have found.
func (r *Run) loadRepairs(m *topology.Map, rep *Report) (all []*repair, damage store.Damage, err error) {
	damage = store.Damage{Shards: rep.damagedShards(), Forked: r.directoryForked(m)}
	for _, path := range r.repairFiles(m, ".json") {
		p, err := readRepair(path)
		if err != nil {
			return nil, damage, err
		}
		// A shard may have returned by itself since, or its journal may be complete again.
		p.Damaged = slices.DeleteFunc(p.Damaged, func(id ashlar.ShardID) bool { return !slices.Contains(damage.Shards, id) })
		_, err = os.Stat(p.path + ".rows") // checkSavedRows has listed a missing file
		p.HasRows = p.HasRows && len(p.Damaged) > 0 && !errors.Is(err, fs.ErrNotExist)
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

func (r *Run) noteAdoption(rep *Report, a store.Adoption) error {
	if len(a.Removed) == 0 {
		return r.noteLoss(rep, adoptionLoss(a))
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

// addMoved adds each moved version if the partition that has its key now may lack it.
func (r *Run) addMoved(ctx context.Context, adopter *store.Adopter, p *repair, rep *Report) error {
	slots := map[place]repairSlot{}
	for _, s := range p.Slots {
		slots[s.place] = s
	}
	var mu sync.Mutex
	results := map[string]store.Adoption{}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(adoptersMax)
	err := p.rows(func(saved meta.Row) error {
		if saved.Key[0] != row.KindObject {
			return nil
		}
		version, from := cutMoved(saved)
		bucket, to, err := adopter.Locate(ctx, version)
		if err != nil || bucket == "" {
			return err
		}
		at := place{to.Shard, to.Slot}
		holed := store.Damage{Shards: p.Damaged}.Affects(to.Shard) && !slices.Contains(slots[at].Whole, to.GuardID)
		if !slots[at].Purged && (at == from || !holed) {
			return nil
		}
		g.Go(func() error {
			err := adopter.Add(ctx, version)
			mu.Lock()
			defer mu.Unlock()
			result := results[bucket]
			if result.Bucket, result.Versions = bucket, result.Versions+1; errors.Is(err, store.ErrNotAdopted) {
				result.Rejected, err = result.Rejected+1, nil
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
		if a := results[bucket]; err == nil {
			err = r.noteLoss(rep, fmt.Sprintf("bucket %s: %d object versions were taken from the source of a split or move whose copy may be incomplete, and %d of them "+
				"could not be added. Deleted objects may be back, and unfinished uploads may be lost", bucket, a.Versions, a.Rejected))
		}
	}
	return err
}

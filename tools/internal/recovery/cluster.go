package recovery

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"ashlar"
	"ashlar/daemon/meta/backup"
	"ashlar/placement/topology"
)

// The files in WorkDir, which may hold files of the operator too.
const (
	backupFile   = "recovered-metadata.bak"
	findingsFile = "recovered-findings.json"
	sortDir      = "recovered-changes"
	shardsDir    = "recovered-shards"
)

func (r *Run) file(name string) string { return filepath.Join(r.WorkDir, name) }

// scratch returns an empty directory for sorting.
func (r *Run) scratch() (Options, error) {
	dir := r.file(sortDir)
	removeErr := os.RemoveAll(dir)
	createErr := os.MkdirAll(dir, 0o700)
	return Options{TempDir: dir}, errors.Join(removeErr, createErr)
}

func (r *Run) verified(done, all int) { r.progress(done, all, "%d of %d shards verified") }

// Prepare reads the journal of the entire cluster into WorkDir, and prints the findings and the
// plan. It changes neither a disk nor the quorum.
func (r *Run) Prepare(ctx context.Context) (err error) {
	defer r.out().Clear()
	ctx, release := context.WithCancel(ctx)
	defer release()
	if err := r.unlock(ctx, nil); err != nil {
		return err
	}
	f, set, err := r.gather(ctx)
	if err == nil && r.CheckMap != nil {
		err = r.CheckMap(f.Map)
	}
	if err != nil {
		return err
	}
	r.say("Verifying the journal.")
	err = f.examineShards(ctx, set, r.verified)
	hostErr := r.failed.check() // what a failed host did not send has been taken for damage
	if err := cmp.Or(err, hostErr); err != nil {
		return err
	}
	if f.opt, err = r.scratch(); err != nil {
		return err
	}
	defer func() {
		os.RemoveAll(f.opt.TempDir)
		if _, rejected := errors.AsType[Refusal](err); err == nil || rejected || r.DryRun || errors.Is(err, syscall.ENOSPC) {
			os.RemoveAll(r.file(shardsDir)) // otherwise the next run continues with them
		}
		if err != nil {
			os.Remove(r.WorkDir) // if it is empty
		}
	}()
	files := &shardFiles{findings: f, dir: r.file(shardsDir), keys: newKeyCheck(r.Keyring), bar: r.out()}
	if err := files.write(ctx); err != nil {
		return cmp.Or(r.failed.check(), workDirFull(err))
	}
	if n := files.reused.Load(); n > 0 {
		r.say("%d of %d shards are unchanged since the interrupted run, and were not sorted again.", n, len(f.Shards))
	}
	keys, rows := files.keys, uint64(0)
	for _, sh := range f.Shards {
		rows += sh.Rows
	}
	var problems []string
	for _, cause := range slices.Sorted(maps.Keys(keys.failed)) {
		problems = append(problems, fmt.Sprintf("the keyring %s, which %d objects, uploads or access keys need", cause, keys.failed[cause]))
	}
	f.Warnings = append(f.Warnings, problems...)
	r.noteSavedForks(f.Map, f)
	r.noteAbandoned(f, f.Map)
	err = r.consent(f,
		fmt.Sprintf("Give the cluster map of epoch %d to the empty placement quorum.", f.Map.Epoch),
		"Wait for the daemons. They index their disks; previous metadata directories are kept.",
		fmt.Sprintf("Write %d rows into %d new shards.", rows, len(f.Shards)),
		"Compare the rows with the disks. Pieces without a row are kept.")
	switch {
	case err != nil:
		return err
	case len(problems) > 0 && !r.AcceptMissingKeys && r.Keyring == nil:
		return reject("nothing was changed, because the cluster has encrypted data and no keyring was found.\nRun `ashlar keyring recover`, name it with --keyring, or continue with --accept-missing-keys")
	case len(problems) > 0 && !r.AcceptMissingKeys:
		return reject("nothing was changed, because %s.\nIt is wrong or incomplete. Run `ashlar keyring recover`, name the cluster's keyring with --keyring, or continue with --accept-missing-keys",
			strings.Join(problems, "; "))
	case keys.opened > 0:
		r.say("The keyring opens %d sealed keys.", keys.opened)
	}
	if r.DryRun {
		return ErrDryRun
	}
	// The second histories are saved before the backup exists, because a later run can continue from that alone.
	if err := r.saveSources(f); err != nil {
		return err
	}
	if err := r.keepPlanned(f); err != nil {
		return err
	}
	if err := r.saveRepair(ctx, f); err != nil {
		return err
	}
	if f.Map.Restore.Unfinished, err = r.writeUnfinished(f.Map, nil); err != nil { // the quorum gets it with the map
		return err
	}
	draft := filepath.Join(f.opt.TempDir, backupFile) // the next run removes what a crash leaves there
	if err := ashlar.ReplaceFile(draft, 0o600, func(w *os.File) error { return files.join(ctx, w) }); err != nil {
		return workDirFull(err)
	}
	if err := ashlar.RenameFile(draft, r.file(backupFile)); err != nil {
		return err
	}
	r.prepared, f.set = f, nil
	for i := range f.Shards {
		f.Shards[i].journal, f.Shards[i].fork = nil, nil // releases the list of pieces
	}
	return r.save(f)
}

func workDirFull(err error) error {
	if errors.Is(err, syscall.ENOSPC) {
		return fmt.Errorf("%w: free some space, or name another directory with --work-dir", err)
	}
	return err
}

// save keeps the findings for a run that continues this one.
func (r *Run) save(f *Findings) error {
	return ashlar.ReplaceFile(r.file(findingsFile), 0o600, func(w *os.File) error { return json.NewEncoder(w).Encode(f) })
}

// load returns the findings of the recovery that the map comes from, nil if they are not here.
func (r *Run) load(m *topology.Map) *Findings {
	var f Findings
	b, err := os.ReadFile(r.file(findingsFile))
	if err != nil || json.Unmarshal(b, &f) != nil || f.ID != m.Restore.Backup || m.Restore.Created.IsZero() {
		return nil
	}
	return &f
}

// restore restores the backup in WorkDir.
func (r *Run) restore(ctx context.Context, f *Findings) (*Report, error) {
	info, err := os.Stat(r.file(backupFile))
	if err != nil {
		return nil, fmt.Errorf("%w. To start over, stop all services, delete only `etcd` in each placement member's directory, and start the members", err)
	}
	var read atomic.Int64
	open := func() (io.ReadCloser, error) {
		read.Store(0)
		file, err := os.Open(r.file(backupFile))
		return counted{file, &read}, err
	}
	watching, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	_, err = backup.Restore(ctx, r.Place, r.Hosts.Shards, open, func() error {
		r.say("The quorum has the cluster map. The recovery continues when the daemons have joined.")
		if err := r.StartHosts(); err != nil {
			return err
		}
		read.Store(0)
		wg.Go(func() { r.watchImport(watching, &read, info.Size()) })
		return nil
	})
	stop()
	wg.Wait()
	if ashlar.Is(err, ashlar.Denied) {
		return nil, Refusal(err.Error())
	}
	if err != nil {
		return nil, fmt.Errorf("%w\nRun the command again to continue", err)
	}
	return r.report(ctx, f)
}

func (r *Run) watchImport(ctx context.Context, read *atomic.Int64, size int64) {
	for ashlar.Sleep(ctx, pollEvery) == nil {
		m := r.Place.Map()
		if m.Laid() {
			done := read.Load()
			r.out().Set(uint64(done), uint64(size), "rows written: %s of %s", ashlar.FormatSize(done), ashlar.FormatSize(size))
			continue
		}
		up := 0
		for _, h := range m.Hosts {
			if h.State == topology.HostUp {
				up++
			}
		}
		r.out().Set(0, 0, "%d hosts have joined; waiting for expect-hosts of placement.toml", up)
	}
}

// counted adds the bytes that are read to n, for the progress bar.
type counted struct {
	io.ReadCloser
	n *atomic.Int64
}

func (c counted) Read(p []byte) (int, error) {
	n, err := c.ReadCloser.Read(p)
	c.n.Add(int64(n))
	return n, err
}

package placement

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"ashlar"
	"ashlar/placement/topology"
)

// HasState reports whether the member's directory holds its part of a quorum.
func (c Config) HasState() bool { return hasLog(&c) && !neverBegan(&c) }

// Progress says how new the directory of a stopped member is. Of several members, the one with the
// greatest result by slices.Compare should continue alone.
func (c Config) Progress() ([]uint64, error) {
	d, err := readDirectory(&c)
	if err != nil {
		return nil, err
	}
	return []uint64{d.Mark.EpochMax(), d.Mark.Commit, d.Mark.Last}, nil
}

// ContinueAlone makes a stopped member a quorum by itself, and returns the map that it has.
// Members that start with empty directories then join it. Maps that it had not learned of are lost.
// It runs the member for a moment, so it fails if that is running.
func ContinueAlone(ctx context.Context, cfg Config) (_ *topology.Map, err error) {
	const op = "placement: continue alone"
	if !cfg.HasState() {
		return nil, ashlar.E(op, cfg.Name, ashlar.NotFound, fmt.Errorf("there is no state in %s", cfg.Dir))
	}
	owner, err := os.Stat(engineDir(&cfg))
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, giveBack(owner, engineDir(&cfg)), giveBack(owner, cfg.TLSDir)) }()
	cfg.alone, cfg.Metrics = true, ""
	m, err := Start(ctx, cfg)
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, ashlar.E(op, cfg.Name, ashlar.Denied, fmt.Errorf("the member is running: stop it first, with `systemctl stop ashlar-placement` (%w)", err))
	}
	if err != nil {
		return nil, err
	}
	defer m.Stop()
	for m.engine() == nil || !m.Leads() || m.Map() == nil {
		select {
		case <-m.Done():
			return nil, m.Err()
		case <-ctx.Done():
			return nil, ashlar.E(op, cfg.Name, ashlar.Unavailable, context.Cause(ctx))
		default:
			ashlar.Sleep(ctx, retryPause)
		}
	}
	return m.Map(), nil
}

// giveBack hands the files that root has created in dir to the service's user.
func giveBack(owner fs.FileInfo, dir string) error {
	st, ok := owner.Sys().(*syscall.Stat_t)
	if !ok || dir == "" || os.Geteuid() != 0 || st.Uid == 0 {
		return nil
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	return fs.WalkDir(root.FS(), ".", func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return fmt.Errorf("%s: %w", filepath.Join(dir, path), err)
		}
		return root.Lchown(path, int(st.Uid), int(st.Gid))
	})
}

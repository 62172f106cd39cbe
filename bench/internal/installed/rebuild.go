package installed

// Turns during a rebuild. A server has as many disks as its erasure code has pieces, so it rebuilds
// only onto a replacement: one disk is destroyed, and a blank one takes its place. The proof that the
// rebuild spans a turn comes from outside the server: the new disk grows without clients, both before
// and after the turn.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"ashlar"
	"ashlar/bench/peers"
)

const (
	// A rebuild has begun when it has written begunBytes, which is more than formatting does.
	begunBytes = 4 * ashlar.MiB
	// leftBytesMin must be rebuilt after a turn, which is more than its last PUTs can leave unwritten.
	leftBytesMin = 16 * ashlar.MiB

	beginMax   = 2 * time.Minute
	rebuildMax = 15 * time.Minute
	// statusPause is long because asking Ashlar starts a process.
	statusPause = 250 * time.Millisecond
)

// victim is the disk that a server loses.
type victim struct {
	path string // a file or a directory
	// replace destroys the disk, and puts a blank one in its place.
	replace func(context.Context) error
	// degraded reports whether the server says that it has yet to rebuild data.
	degraded func(context.Context) (bool, error)
}

// offerRebuild gives the server the rows of a rebuild.
func (s *side) offerRebuild(v victim) {
	s.DuringRebuild = func(ctx context.Context, turn func()) (peers.Rebuild, error) { return s.duringRebuild(ctx, v, turn) }
}

// duringRebuild returns when the server is healthy again. If it is not, no further turn begins.
func (s *side) duringRebuild(ctx context.Context, v victim, turn func()) (r peers.Rebuild, err error) {
	s.degraded = true
	if err := v.destroy(ctx); err != nil {
		return r, fmt.Errorf("replace a disk: %w", err)
	}
	if err := s.awaitGrowth(ctx, v.path); err != nil {
		return r, fmt.Errorf("no rebuild has begun: %w", err)
	}
	began := time.Now()
	atStart, errStart := allocatedBytes(v.path)
	turn()
	atEnd, errEnd := allocatedBytes(v.path)
	confirmed, errStatus := v.degraded(ctx)
	if err := v.awaitHealth(ctx); err != nil {
		return r, fmt.Errorf("the rebuild has not finished: %w", err)
	}
	s.degraded = false
	final, err := allocatedBytes(v.path)
	if err := errors.Join(errStart, errEnd, errStatus, err); err != nil {
		return r, err
	}
	r = peers.Rebuild{Seconds: time.Since(began).Seconds(), TurnBytes: atEnd - atStart, LeftBytes: final - atEnd}
	if !confirmed || r.LeftBytes < leftBytesMin {
		return r, errors.New("the rebuild did not outlast the turn: raise --rebuild-size, or shorten --duration and --warmup")
	}
	return r, nil
}

// destroy replaces the disk, and checks that the old one is gone.
func (v victim) destroy(ctx context.Context) error {
	old, err := os.Open(v.path) // while it is open, its inode is not reused
	if err != nil {
		return err
	}
	defer old.Close()
	if err := v.replace(ctx); err != nil {
		return err
	}
	before, errBefore := old.Stat()
	after, err := os.Stat(v.path)
	if err = errors.Join(errBefore, err); err == nil && os.SameFile(before, after) {
		return fmt.Errorf("%s is still the same disk", v.path)
	}
	return err
}

func (s *side) awaitGrowth(ctx context.Context, path string) error {
	ctx, cancel := context.WithTimeout(ctx, beginMax)
	defer cancel()
	blank, err := allocatedBytes(path)
	if err != nil {
		return err
	}
	return s.await(ctx, func() error {
		now, err := allocatedBytes(path)
		if err == nil && now-blank < begunBytes {
			return fmt.Errorf("the new disk has grown by only %d bytes; is --rebuild-size too small?", now-blank)
		}
		return err
	})
}

func (v victim) awaitHealth(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, rebuildMax)
	defer cancel()
	for {
		degraded, err := v.degraded(ctx)
		if err == nil && !degraded {
			return nil
		}
		if ended := ashlar.Sleep(ctx, statusPause); ended != nil {
			return errors.Join(ended, err)
		}
	}
}

// ashlarVictim is failed and replaced as an operator of a dev cluster would. The first command
// returns when the cluster map shows the failure, and the second deletes the disk's file.
func (s *side) ashlarVictim() victim {
	const name = "a1/d02"
	return victim{
		path: filepath.Join(s.data(), "hosts", name+".disk"),
		replace: func(ctx context.Context) error {
			_, err := s.command(ctx, "dev", "kill-disk", name)
			if err == nil {
				_, err = s.command(ctx, "dev", "replace-disk", name)
			}
			return err
		},
		degraded: func(ctx context.Context) (bool, error) {
			st, err := s.ashlarStatus(ctx)
			return st.Health != "HEALTHY" && st.Verifying == nil || st.Moves != nil, err
		},
	}
}

// minioVictim is a drive that becomes empty. MinIO formats it, and records the healing in a file on
// it, which some releases delete afterwards.
func minioVictim(drive string) victim {
	const finished = "\xa8Finished\xc3" // in MessagePack, that field is true
	return victim{
		path: drive,
		replace: func(context.Context) error {
			dead := drive + ".dead"
			if err := ashlar.RenameFile(drive, dead); err != nil {
				return err
			}
			return errors.Join(os.Mkdir(drive, 0o700), os.RemoveAll(dead))
		},
		degraded: func(context.Context) (bool, error) {
			record, err := os.ReadFile(filepath.Join(drive, ".minio.sys", "buckets", ".healing.bin"))
			if errors.Is(err, fs.ErrNotExist) {
				return false, nil
			}
			return !bytes.Contains(record, []byte(finished)), err
		},
	}
}

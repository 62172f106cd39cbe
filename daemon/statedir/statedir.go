// Package statedir watches the volume that a host keeps its own files on: metadata, the
// indexes of its disks, its lists.
//
// A store on a full volume cannot write, and without writing it cannot delete either. Two measures keep deletes
// working. New rows are rejected while some space is still free. And a ballast file holds a last part of the
// volume, which is released if something else fills the volume anyway. When that is used up too, the stores' writes
// wait for space; see Dir.Guard. Any other failed write ends the daemon; see Dir.HaltOnFailure.
package statedir

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"ashlar"
	"ashlar/daemon/internal/loop"
	"ashlar/daemon/meta"
	"ashlar/internal/volumefault"
	"ashlar/placement/health"
)

const (
	op    = "daemon: state directory"
	every = time.Second
	// The reserve is a tenth of the volume, at most reserveMax: space to compact what is
	// deleted on a volume of any size.
	reserveShare, reserveMax = 10, 2 * ashlar.GiB
)

// Dir is a watched directory.
type Dir struct {
	path  string
	log   *slog.Logger
	usage atomic.Pointer[health.Volume]
	ask   *func() health.Volume // set by Reported; a pointer keeps Dir comparable

	ballastMu sync.Mutex // guards the ballast's files and sized
	sized     time.Time

	stall            stall
	compactionFailed atomic.Pointer[time.Time]
	report           atomic.Pointer[func(error)] // set by HaltOnFailure
}

// Open makes the directory if it is missing and looks at its volume.
func Open(path string, log *slog.Logger) (*Dir, error) {
	d := &Dir{path: path, log: log}
	err := ashlar.MakeDir(path, 0o750)
	if err == nil {
		err = d.probe()
	}
	if err == nil {
		err = d.look()
	}
	if volumefault.Is(err) {
		return nil, d.failure(err)
	}
	if err != nil {
		return nil, ashlar.E(op, path, ashlar.Unavailable, err)
	}
	return d, nil
}

// Unwatched returns a Dir for files that are on no volume: it is never full.
func Unwatched() *Dir {
	d := &Dir{}
	d.usage.Store(&health.Volume{})
	return d
}

// Reported returns a Dir whose usage comes from a function. Without one it is Unwatched.
func Reported(usage func() health.Volume) *Dir {
	if usage == nil {
		return Unwatched()
	}
	return &Dir{ask: &usage}
}

// Run looks at the volume until ctx ends.
func (d *Dir) Run(ctx context.Context) {
	var logged time.Time
	for range loop.Ticks(ctx, every) {
		if err := d.look(); err != nil && time.Since(logged) >= logEvery {
			logged = time.Now()
			d.log.Warn("the volume of the state directory cannot be looked at", "dir", d.path, "error", err)
		}
	}
}

// Usage is how full the volume was a moment ago.
func (d *Dir) Usage() health.Volume {
	if d.ask != nil {
		return (*d.ask)()
	}
	return *d.usage.Load()
}

// Room returns an error of kind Full if the volume has no space for new rows.
func (d *Dir) Room() error {
	if u := d.Usage(); u.Full() {
		return meta.VolumeFull(d.path, fmt.Errorf(
			"the volume has %d MiB free of %d, and %d are kept for deletes: delete objects or enlarge the volume",
			u.Free/ashlar.MiB, u.Size/ashlar.MiB, u.Reserve/ashlar.MiB))
	}
	return nil
}

func (d *Dir) look() error {
	var v unix.Statfs_t
	if err := unix.Statfs(d.path, &v); err != nil {
		return err
	}
	block := uint64(v.Bsize)
	u := health.Volume{Size: v.Blocks * block, Free: v.Bavail * block}
	if !d.Waiting().IsZero() || v.Files > 0 && v.Ffree == 0 {
		u.Free = 0 // a quota or a lack of inodes makes free blocks useless
	}
	u.Reserve = min(u.Size/reserveShare, reserveMax)
	old := d.usage.Swap(&u)
	if u.Full() && (old == nil || !old.Full()) {
		d.log.Error("the volume of the state directory is nearly full: new metadata is rejected, deletes continue",
			"dir", d.path, "free", u.Free, "reserve", u.Reserve)
	}
	if err := d.ballast(u); !isFull(err) { // the host works without a ballast
		return err
	}
	return nil
}

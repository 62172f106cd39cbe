package simulation

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"ashlar"
	"ashlar/diskmgr/blockdev"
	"ashlar/tools/internal/rigs/ageing"
)

const devicePrefix = "sd"

// bays implements ageing.Bays. An empty file stands for the device node of each drive, so that a daemon
// finds and locks it. world.mu guards it.
type bays struct {
	w      *world
	dir    string
	plugs  int
	drives map[string]*ageing.Drive // by path

	// See wiring.go.
	wiring ageing.Wiring
	cut    map[string]bool
	inUse  map[*ageing.Drive]string
}

func newBays(w *world, dir string, wiring ageing.Wiring) *bays {
	return &bays{w: w, dir: dir, drives: map[string]*ageing.Drive{}, wiring: wiring, cut: map[string]bool{}, inUse: map[*ageing.Drive]string{}}
}

func (b *bays) serverDir(server int) string { return filepath.Join(b.dir, fmt.Sprint(server)) }

// pathsOf returns those of a drive, also one that is cut.
func (b *bays) pathsOf(d *ageing.Drive) (paths []string) {
	b.w.mu.Lock()
	defer b.w.mu.Unlock()
	for path, other := range b.drives {
		if other == d {
			paths = append(paths, path)
		}
	}
	slices.Sort(paths)
	return paths
}

func (b *bays) pathOf(d *ageing.Drive) string { return b.pathsOf(d)[0] }

func (b *bays) Plug(d *ageing.Drive) error {
	if b.wiring.TwoPaths {
		return errors.Join(b.addPath(d), b.addPath(d))
	}
	return b.addPath(d)
}

func (b *bays) addPath(d *ageing.Drive) error {
	b.w.mu.Lock()
	defer b.w.mu.Unlock()
	b.plugs++
	path := filepath.Join(b.serverDir(d.Server), fmt.Sprint(devicePrefix, b.plugs))
	b.drives[path] = d
	return blockdev.Create(path, d.Bytes(), true)
}

func (b *bays) Unplug(d *ageing.Drive) (err error) {
	for _, path := range b.pathsOf(d) {
		err = errors.Join(err, b.removePath(path))
	}
	return err
}

func (b *bays) removePath(path string) error {
	b.w.change(func() { delete(b.drives, path) })
	return os.Remove(path)
}

// SetReadOnly has nothing to do, because the drive's own error reaches the daemon.
func (b *bays) SetReadOnly(*ageing.Drive, bool) error { return nil }

func (b *bays) open(p *process, path string) blockdev.IO {
	b.w.mu.Lock()
	defer b.w.mu.Unlock()
	return openDrive{b.drives[path], b, p, path}
}

// openDrive is a file descriptor. It fails for ever once its drive was unplugged or its process has died.
type openDrive struct {
	*ageing.Drive
	bays *bays
	by   *process
	path string
}

// call returns errors as a blockdev.Device does.
func (o openDrive) call(do func() (int, error)) (int, error) {
	o.bays.w.mu.Lock()
	gone := o.by.dead || o.bays.drives[o.path] == nil
	cut := o.bays.cut[o.path]
	o.bays.w.mu.Unlock()
	if gone {
		return 0, ashlar.E("drive", "", ashlar.Unavailable, syscall.ENODEV)
	}
	if cut {
		return 0, ashlar.E("drive", "", ashlar.Unavailable, syscall.EIO)
	}
	n, err := do()
	if err != nil {
		return n, ashlar.E("drive", "", ashlar.Unavailable, err)
	}
	return n, nil
}

func (o openDrive) ReadAt(p []byte, off int64) (int, error) {
	return o.call(func() (int, error) { return o.Drive.ReadAt(p, off) })
}

func (o openDrive) WriteAt(p []byte, off int64) (int, error) {
	return o.call(func() (int, error) {
		o.bays.w.mu.Lock()
		o.bays.inUse[o.Drive] = o.path
		o.bays.w.mu.Unlock()
		return o.Drive.WriteAt(p, off)
	})
}

func (o openDrive) Flush() error {
	_, err := o.call(func() (int, error) { return 0, o.Drive.Flush() })
	return err
}

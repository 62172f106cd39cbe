// Package moments recognizes a state directory that has files of two moments.
//
// An archive that is unpacked over a used directory replaces the files that have the same names, and leaves
// the others. A store would prefer the later ones, and then overwrite what the archive has brought back. So
// the daemon and the placement member each keep two files in their directory:
//
//	SERVICE.moment-RANDOM  is empty, and is renamed at every start and stop. No crash can leave two of
//	                       these stamps, but an archive of another moment adds its own.
//	SERVICE.inventory      is JSON that names the stamp and, after a stop, the files of the stores. An
//	                       archive replaces it, so it tells which files are the archive's.
//
// The package does not read the stores. Releases up to version 5 ignore both files, so an inventory may be
// outdated, and counts only if all its files are there.
package moments

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"ashlar"
)

// Service describes the directory of one service.
type Service struct {
	name string
	// folders are patterns for those of its stores. No other file is ever moved.
	folders []string
	// onDisks says that the data disks can replace the stores.
	onDisks bool
}

// The services that have a state directory.
var (
	Daemon    = Service{name: "daemon", folders: []string{"meta", "meta-*", "index", "repair", "rollcall", "scrub"}, onDisks: true}
	Placement = Service{name: "placement", folders: []string{"etcd"}}
)

type inventory struct {
	Stamp string `json:"stamp"`
	// Identity is that of the stamp's file.
	Identity [2]int64  `json:"identity"`
	Time     time.Time `json:"time"`
	Stopped  bool      `json:"stopped"`
	// Unchecked says that a run has begun on a copy that was in use, and that no data check has ended since.
	Unchecked bool `json:"unchecked,omitempty"`
	// Found is when the first such run began.
	Found time.Time `json:"found,omitzero"`
	// Files has the length of each.
	Files map[string]int64 `json:"files,omitempty"`
}

// Folders returns the patterns of the service's own folders in its state directory.
func (s Service) Folders() []string { return slices.Clone(s.folders) }

func (s Service) stampPrefix() string { return s.name + ".moment-" }

func (s Service) inventoryPath(dir string) string { return filepath.Join(dir, s.name+".inventory") }

// readInventory returns an empty one if there is none, or if it is damaged.
func (s Service) readInventory(dir string) (inv inventory, err error) {
	text, err := os.ReadFile(s.inventoryPath(dir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return inv, err
	}
	if json.Unmarshal(text, &inv) != nil {
		return inventory{}, nil
	}
	return inv, nil
}

func (s Service) stamps(dir string) (names []string, err error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR) {
		return nil, nil
	}
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), s.stampPrefix()) {
			names = append(names, e.Name())
		}
	}
	return names, err
}

// files returns the lengths of the stores' files, by their paths in dir.
func (s Service) files(dir string) (map[string]int64, error) {
	root, files := os.DirFS(dir), map[string]int64{}
	add := func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		info, err := e.Info()
		if err == nil {
			files[path] = info.Size()
		}
		return err
	}
	for _, pattern := range s.folders {
		folders, _ := fs.Glob(root, pattern) // the patterns are valid
		for _, folder := range folders {
			if err := fs.WalkDir(root, folder, add); err != nil {
				return nil, err
			}
		}
	}
	return files, nil
}

// Run is one use of a directory by its service. The methods of a nil Run do nothing.
type Run struct {
	service Service
	dir     *os.File // locked against Mixture.Return
}

// Begin starts a new moment. Call it after Check, and before a store is opened. The service can run after an
// error, as it must on a full volume, and closes the Run in any case.
func (s Service) Begin(dir string) (*Run, error) {
	held, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	_ = unix.Flock(int(held.Fd()), unix.LOCK_SH|unix.LOCK_NB) // not all file systems lock directories
	found := s.UncheckedSince(dir)
	return &Run{s, held}, s.advance(dir, inventory{Unchecked: !found.IsZero(), Found: found})
}

// Stopped records the files, once all stores are closed.
func (r *Run) Stopped() error {
	if r == nil {
		return nil
	}
	files, err := r.service.files(r.dir.Name())
	if err != nil {
		return err
	}
	begun, err := r.service.readInventory(r.dir.Name())
	if err != nil {
		return err
	}
	return r.service.advance(r.dir.Name(), inventory{Stopped: true, Unchecked: begun.Unchecked, Found: begun.Found, Files: files})
}

// Close ends the run. It may be called again.
func (r *Run) Close() {
	if r != nil {
		r.dir.Close()
	}
}

// advance renames the stamp first, because that needs no free space.
func (s Service) advance(dir string, inv inventory) error {
	stamps, err := s.stamps(dir)
	if err != nil {
		return err
	}
	inv.Stamp = s.stampPrefix() + rand.Text()
	path := filepath.Join(dir, inv.Stamp)
	switch len(stamps) {
	case 0:
		err = ashlar.WriteFile(path, nil, 0o644)
	case 1:
		err = ashlar.RenameFile(filepath.Join(dir, stamps[0]), path)
	default:
		err = errors.New("a backup was unpacked over the directory while it was in use")
	}
	if err != nil {
		return err
	}
	inv.Identity, inv.Time = identity(path), time.Now().UTC()
	return s.writeInventory(dir, inv)
}

func (s Service) writeInventory(dir string, inv inventory) error {
	text, err := json.Marshal(inv)
	if err != nil {
		return err
	}
	return ashlar.WriteFile(s.inventoryPath(dir), text, 0o644) // root may write it for the service's user
}

package container

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/internal/secrets"
	"ashlar/internal/timedpath"
	"ashlar/s3gw/keyring"
	"ashlar/s3gw/textfile"
	"ashlar/tools/internal/setup"
)

const keyringCopyEvery = 10 * time.Second

// keyringCopies keeps the copies equal to the keyring.
type keyringCopies struct {
	keyring string
	paths   []string
	problem atomic.Value // a string; the status reads it while a drive hangs

	mu sync.Mutex
	// required have been written since the start. A new key waits for them, but not for a drive that
	// had failed before.
	required map[string]bool
}

// runningCopies are those of this process's container, which its gateway uses.
var runningCopies atomic.Pointer[keyringCopies]

// CopyKeyring updates the copies. The gateway calls it before it uses a new key.
func CopyKeyring() error {
	if k := runningCopies.Load(); k != nil {
		return k.update()
	}
	return nil
}

// KeyringProblem names a copy that is out of date, for the cluster's status, or returns "".
func KeyringProblem() string {
	if k := runningCopies.Load(); k != nil {
		return k.stale()
	}
	return ""
}

func (k *keyringCopies) stale() string {
	problem, _ := k.problem.Load().(string)
	return problem
}

// update tries all copies, and returns the error of a required one.
func (k *keyringCopies) update() (failed error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	text, err := textfile.Read(k.keyring)
	if err == nil {
		_, err = keyring.Parse(text)
	}
	if err != nil { // the gateway reports that, and the copies may be all that is left
		return fmt.Errorf("%s cannot be loaded", k.keyring)
	}
	problem := ""
	for _, path := range k.paths {
		// A drive that hangs or is not mounted is an offline disk in the status.
		_, err := timedpath.Stat(filepath.Join(filepath.Dir(path), "disks"))
		mounted := !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, timedpath.ErrNoResponse)
		if mounted {
			err = copyKeyring(text, path)
		}
		if err == nil {
			k.required[path] = true
			continue
		}
		if mounted {
			problem = fmt.Sprintf("%s differs from the keyring, so do not rely on it for a recovery: %v", path, err)
		}
		if k.required[path] {
			failed = fmt.Errorf("%s cannot be updated. Repair that drive, or restart the container to continue without this copy (%w)", path, err)
		}
	}
	k.problem.Store(problem)
	return failed
}

// follow repeats update until ctx ends.
func (k *keyringCopies) follow(ctx context.Context) {
	for ashlar.Sleep(ctx, keyringCopyEvery) == nil {
		_ = k.update() // the status shows a failure
	}
}

// copyKeyring never replaces a newer copy, and keeps one that may have a key that the keyring lacks.
func copyKeyring(text []byte, to string) error {
	stored, err := os.ReadFile(to)
	old, unopened := secrets.Open(stored)
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return err
	case unopened != nil:
		if err := ashlar.WriteFile(fmt.Sprintf("%s.before-%.8x", to, sha256.Sum256(stored)), stored, 0o600); err != nil {
			return err
		}
	case bytes.Equal(old, text):
		return reseal(to)
	case setup.IsOlderKeyring(text, old):
		if bytes.HasPrefix(old, text) { // it has all keys; the last one may have been removed on purpose
			return reseal(to)
		}
		return errors.New("it has a later key: if the first drive was restored from a snapshot, add that key to the keyring, and otherwise stop the container and rename the copy")
	case !bytes.HasPrefix(text, old):
		// A fixed name for each text, because the next write may fail again and again.
		if err := writeSealed(fmt.Sprintf("%s.before-%.8x", to, sha256.Sum256(old)), old); err != nil {
			return err
		}
	}
	return writeSealed(to, text)
}

// keyringCopyPaths includes those of earlier starts: the store keeps using a drive that the command no longer names.
func (c *container) keyringCopyPaths() []string {
	var paths []string
	if c.Record != nil {
		paths = slices.Clone(c.Record.Container.KeyringCopies)
	}
	for _, disks := range c.drives {
		if path := filepath.Join(filepath.Dir(disks), "keyring.copy"); disks != volumeDiskDir && !slices.Contains(paths, path) {
			paths = append(paths, path)
		}
	}
	return paths
}

// respondingCopies is keyringCopyPaths without those on a drive that hangs.
func (c *container) respondingCopies() []string {
	return slices.DeleteFunc(c.keyringCopyPaths(), func(path string) bool { return driveHangs(filepath.Dir(path)) })
}

// copyKeyringToDrives writes the copies now, and follows the keyring until ctx ends. A drive that has
// failed does not stop the start.
func (c *container) copyKeyringToDrives(ctx context.Context) error {
	state, paths := c.Record.Container, c.keyringCopyPaths()
	if state.Recovering || len(paths) == 0 {
		return nil
	}
	k := &keyringCopies{keyring: c.ConfigPath(setup.KeyringFile), paths: paths, required: map[string]bool{}}
	_ = k.update() // none is required yet, and the gateway reports a keyring that cannot be loaded
	if problem := k.stale(); problem != "" {
		c.Say("Warning: %s. The copy is tried again every %v.", problem, keyringCopyEvery)
	}
	runningCopies.Store(k)
	go k.follow(ctx)
	state.KeyringCopies = paths
	return c.SaveRecord()
}

// checkNoNewerCopy keeps a recovery from using the copy of a drive that has missed a key.
func (c *container) checkNoNewerCopy(ring []byte) error {
	for _, path := range c.keyringCopyPaths() {
		if other, err := secrets.ReadFile(path); err == nil && setup.IsOlderKeyring(ring, other) {
			return denied("--keyring is older than %s, which has a later key: name that file", path)
		}
	}
	return nil
}

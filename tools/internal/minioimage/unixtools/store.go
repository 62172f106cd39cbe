package unixtools

// Scripts for MinIO treat its volumes as plain files. These checks keep them from destroying a store.

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/minioimage/minioserver"
)

// checkNotObjects fails if rm finds no files where MinIO keeps a bucket or objects, because those stay.
// Without a running server it only warns, so that an entry point still reaches the server's command.
func (v *invocation) checkNotObjects(path string) error {
	store, name := objectAt(path)
	isBucket := !strings.Contains(name, "/")
	entries, err := os.ReadDir(path)
	hasFiles := len(entries) > 0 || errors.Is(err, syscall.ENOTDIR)
	if name == "" || isBucket && !v.Has("r") || !isBucket && hasFiles {
		return nil
	}
	// Without the final slash, `mc rm -r` would delete every key that begins with the name.
	text := fmt.Sprintf("objects are not files here, so those of %s stay. Use `mc rm ALIAS/BUCKET/KEY`, "+
		"`mc rm -r --force ALIAS/BUCKET/FOLDER/` or `mc rb --force ALIAS/BUCKET`", path)
	if !hasFiles && checkNotInUse(store) != nil {
		return exit.Errorf(exit.Rejected, "%s", text)
	}
	fmt.Fprintln(v.Err, "rm:", text)
	return nil
}

// objectAt returns the directory of a store and BUCKET or BUCKET/KEY, if a path would mean that at MinIO.
func objectAt(path string) (store, name string) {
	for dir := filepath.Dir(path); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if store = minioserver.StoreOf(dir); !isStoreEntry(store + "/state") {
			continue
		}
		name = path[len(dir)+1:]
		if bucket, _, _ := strings.Cut(name, "/"); bucket[0] == '.' || isStoreEntry(filepath.Join(dir, bucket)) {
			break
		}
		return store, name
	}
	return "", ""
}

// checkNotInUse fails if a path lies in the store of a server that runs, or contains a volume of it.
// At MinIO, `rm -rf /data/*` removes only the buckets.
func checkNotInUse(path string) error {
	// This also covers a symbolic link to a volume, which the walk does not follow.
	if err := checkNotInStore(filepath.Join(path, "disks")); err != nil {
		return err
	}
	return filepath.WalkDir(path, func(below string, e fs.DirEntry, err error) error {
		if err != nil || e.Name() != "disks" || !isStoreEntry(below) { // what cannot be read cannot be removed either
			return nil
		}
		return checkVolume(filepath.Dir(below))
	})
}

// checkNotInStore fails if a path is or lies in one of the entries of a store whose server runs.
func checkNotInStore(path string) error {
	for ; path != filepath.Dir(path); path = filepath.Dir(path) {
		if isStoreEntry(path) {
			return checkVolume(filepath.Dir(path))
		}
	}
	return nil
}

// checkVolume looks for the lock that a server holds on each of its volumes, also while it starts.
func checkVolume(volume string) error {
	disks, err := os.Open(filepath.Join(volume, "disks"))
	if err != nil {
		return nil
	}
	defer disks.Close()
	if syscall.Flock(int(disks.Fd()), syscall.LOCK_SH|syscall.LOCK_NB) == syscall.EWOULDBLOCK {
		return exit.Errorf(exit.Rejected, "the server uses the store in %s: to remove a bucket, run `mc rb --force`", volume)
	}
	return nil
}

// isStoreEntry reports whether a path is one of those that a store has in its first volume, or in a further one.
func isStoreEntry(path string) bool {
	beside := func(name string) bool {
		_, err := os.Stat(filepath.Join(filepath.Dir(path), name))
		return err == nil
	}
	inFirstVolume := func() bool { // a first start creates the folders before the file
		return beside("config/gateway.toml") || beside("config") && beside("state") && beside("disks")
	}
	switch name := filepath.Base(path); {
	case name == "config", name == "state":
		return inFirstVolume()
	case name == "disks":
		return inFirstVolume() || beside("keyring.copy")
	case strings.HasPrefix(name, "keyring.copy"): // earlier copies have a suffix
		return beside("disks")
	}
	return false
}

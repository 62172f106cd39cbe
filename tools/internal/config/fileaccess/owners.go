package fileaccess

// Files that root has restored without their owner. A service would mistake them for damaged ones.

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"
)

// Self returns the account of this process, for Unreadable.
func Self() Account { return Account{UID: strconv.Itoa(os.Geteuid())} }

// Unreadable returns the first file or directory in a tree that the account cannot read, or "".
func (a Account) Unreadable(dir string) (found string) {
	_ = filepath.WalkDir(dir+"/", func(path string, _ fs.DirEntry, _ error) error { // the services report other errors
		if a.mayRead(path) {
			return nil
		}
		found = filepath.Clean(path)
		return fs.SkipAll
	})
	return found
}

// UnreadableAmong is Unreadable for a directory and only those of its entries whose names match a pattern.
func (a Account) UnreadableAmong(dir string, patterns ...string) string {
	if !a.mayRead(dir) {
		return dir
	}
	for _, pattern := range patterns {
		names, _ := fs.Glob(os.DirFS(dir), pattern) // a bad pattern matches nothing
		for _, name := range names {
			path := filepath.Join(dir, name)
			if !a.mayRead(path) {
				return path
			}
			if found := a.Unreadable(path); found != "" {
				return found
			}
		}
	}
	return ""
}

// mayRead asks the kernel where it can, because a network file system may not decide by the mode.
func (a Account) mayRead(path string) bool {
	if a.UID == Self().UID {
		return !errors.Is(unix.Access(path, unix.R_OK), fs.ErrPermission)
	}
	info, err := os.Stat(path)
	return err != nil || a.allowedBy(readACL(path, info), info) || hasForeignACL(path)
}

// Chown returns the command that gives a tree to the account.
func (a Account) Chown(dir string) string {
	if target, err := filepath.EvalSymlinks(dir); err == nil { // chown -R follows no link
		dir = target
	}
	return fmt.Sprintf("chown -R %s:%[1]s %s", a.Name, quote(dir))
}

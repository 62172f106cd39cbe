package fileaccess

// Files that root has restored without their owner. A service would mistake them for damaged ones.

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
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

// CanUse reports whether the account can use a directory and the trees in it whose names match a pattern.
func (a Account) CanUse(dir string, patterns ...string) bool {
	entries, _ := os.ReadDir(dir) // the services report other errors
	return a.mayRead(dir) && !slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		matches := slices.ContainsFunc(patterns, func(pattern string) bool {
			ok, _ := filepath.Match(pattern, e.Name()) // a bad pattern matches nothing
			return ok
		})
		path := filepath.Join(dir, e.Name())
		return matches && (!a.mayRead(path) || a.Unreadable(path) != "")
	})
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

// Package fileaccess finds out why the user of a service cannot read a file, and corrects it.
//
// A file is reached through directories and links, as certbot's are: live/ has links into
// archive/, and both are closed to all but root. The remedy gives the service's group the
// right to pass those directories and to read the file, and nothing to anybody else. Certbot
// keeps the group and mode of a key when it renews.
package fileaccess

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// Account is the user of a service. Its primary group has the same name.
type Account struct {
	Name     string
	UID, GID string
	Groups   []string
}

// Lookup finds a user of this machine.
func Lookup(name string) (Account, error) {
	u, err := user.Lookup(name)
	if err != nil {
		return Account{}, err
	}
	groups, err := u.GroupIds()
	return Account{Name: name, UID: u.Uid, GID: u.Gid, Groups: groups}, err
}

// May reports whether the account may read a file or pass a directory.
func (a Account) May(info fs.FileInfo) bool {
	owner, ok := info.Sys().(*syscall.Stat_t)
	mode, need := info.Mode().Perm(), needed(info)
	switch {
	case !ok:
		return true
	case strconv.Itoa(int(owner.Uid)) == a.UID:
		return mode&(need<<3) != 0
	case slices.Contains(a.Groups, strconv.Itoa(int(owner.Gid))):
		return mode&need != 0
	}
	return mode&(need>>3) != 0
}

// needed is the permission bit of the group.
func needed(info fs.FileInfo) fs.FileMode {
	if info.IsDir() {
		return 0o010
	}
	return 0o040
}

// route lists the directories that lead to a file, through its links, and the file.
func route(path string) (all []string) {
	const linksMax = 40
	path, _ = filepath.Abs(path) // on failure there is nothing to report
	at, rest := "/", strings.Split(path, "/")
	for links := 0; len(rest) > 0 && links < linksMax; {
		next := filepath.Join(at, rest[0])
		rest = rest[1:]
		if target, err := os.Readlink(next); err == nil {
			if links++; filepath.IsAbs(target) {
				at = "/"
			}
			rest = append(strings.Split(target, "/"), rest...)
			continue
		}
		if at = next; !slices.Contains(all, at) {
			all = append(all, at)
		}
	}
	return all
}

type obstacle struct {
	path string
	info fs.FileInfo
}

func (a Account) obstacles(path string) (all []obstacle) {
	for _, step := range route(path) {
		if info, err := os.Stat(step); err == nil && !a.May(info) {
			all = append(all, obstacle{step, info})
		}
	}
	return all
}

// hidden are the directories that the sandbox of the units hides.
var hidden = []string{"/home", "/root", "/run/user", "/tmp", "/var/tmp"}

// Hidden returns the directory on the way to a path that the sandbox hides, or "".
func Hidden(path string) string {
	for _, step := range route(path) {
		if slices.Contains(hidden, step) {
			return step
		}
	}
	return ""
}

// CheckGrantable rejects a file that a change of its group would not open, or would close to
// another service.
func (a Account) CheckGrantable(path string) error {
	if dir := Hidden(path); dir != "" {
		return fmt.Errorf("%s cannot be read by the service, whose sandbox hides %s: move it, for example to /etc/ashlar", path, dir)
	}
	for _, o := range a.obstacles(path) {
		if gid := o.info.Sys().(*syscall.Stat_t).Gid; gid != 0 && o.info.Mode()&needed(o.info) != 0 {
			group := strconv.Itoa(int(gid))
			if g, err := user.LookupGroupId(group); err == nil {
				group = g.Name
			}
			return fmt.Errorf("%s cannot be read by the user %s: run usermod -aG %s %s", path, a.Name, group, a.Name)
		}
	}
	return nil
}

// Advice returns the commands that let the account read a file, or "" if it can.
func (a Account) Advice(path string) string {
	var commands []string
	for _, o := range a.obstacles(path) {
		mode := "g=r"
		if o.info.IsDir() {
			mode = "g=x"
		}
		commands = append(commands, fmt.Sprintf("chgrp %s %s && chmod %s %s", a.Name, o.path, mode, o.path))
	}
	return strings.Join(commands, " && ")
}

// Grant does what Advice says.
func (a Account) Grant(path string) error {
	gid, err := strconv.Atoi(a.GID)
	if err != nil {
		return err
	}
	for _, o := range a.obstacles(path) {
		if err := errors.Join(os.Chown(o.path, -1, gid), os.Chmod(o.path, o.info.Mode()&^0o070|needed(o.info))); err != nil {
			return err
		}
	}
	return nil
}

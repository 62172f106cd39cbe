// Package fileaccess finds out why the user of a service cannot read a file, and corrects it.
//
// A file is reached through directories and links, as certbot's are: live/ has links into
// archive/, and both are closed to all but root. The remedy lets the service pass those
// directories and read the file, and changes nothing for anybody else. A directory gets an
// ACL entry. A file gets the service's group, because certbot keeps the group and mode of a key
// when it renews, but not its ACL.
package fileaccess

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"regexp"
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

// May reports whether the mode lets the account read a file or pass a directory.
func (a Account) May(info fs.FileInfo) bool { return a.allowedBy(aclOfMode(info.Mode()), info) }

func (a Account) allowedBy(list acl, info fs.FileInfo) bool {
	owner, ok := info.Sys().(*syscall.Stat_t)
	return !ok || list.allows(a, owner, needed(info))
}

// needed is the permission bit: x for a directory, r for a file.
func needed(info fs.FileInfo) uint16 {
	if info.IsDir() {
		return 1
	}
	return 4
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
			links++
			if filepath.IsAbs(target) {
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
	acl  acl
}

// byACL reports whether the remedy is an ACL entry, and not the service's group.
func (o obstacle) byACL() bool { return o.acl.extended() || o.acl.supported && o.info.IsDir() }

// obstacles leaves out the directories on the way whose ACL it cannot evaluate.
func (a Account) obstacles(path string) (all []obstacle) {
	steps := route(path)
	for i, step := range steps {
		info, err := os.Stat(step)
		if err != nil || i < len(steps)-1 && hasForeignACL(step) {
			continue
		}
		if list := readACL(step, info); !a.allowedBy(list, info) {
			all = append(all, obstacle{step, info, list})
		}
	}
	return all
}

func (a Account) uid() uint32 {
	uid, _ := strconv.ParseUint(a.UID, 10, 32) // decimal on Linux
	return uint32(uid)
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

// CheckGrantable rejects a file that Grant would not open, or only by changing what others may do.
func (a Account) CheckGrantable(path string) error {
	if dir := Hidden(path); dir != "" {
		return fmt.Errorf("%s cannot be read by the service, whose sandbox hides %s: move it, for example to /etc/ashlar", path, dir)
	}
	return a.CheckHarmless(path)
}

// CheckHarmless fails, and names the remedies, if the Commands for a file would change what others may do.
func (a Account) CheckHarmless(path string) error {
	for _, o := range a.obstacles(path) {
		gid := o.info.Sys().(*syscall.Stat_t).Gid
		switch {
		case o.byACL() && o.acl.withholds(needed(o.info), a.uid()):
			return fmt.Errorf("%s cannot be read by the user %s, and a wider ACL mask on %s would give others access too: review `getfacl %s`",
				path, a.Name, o.path, quote(o.path))
		case !o.byACL() && gid != 0 && o.acl.mask()&needed(o.info) != 0:
			group := strconv.Itoa(int(gid))
			if g, err := user.LookupGroupId(group); err == nil {
				group = g.Name
			}
			return fmt.Errorf("%s cannot be read by the user %s, because %s belongs to the group %s. If that group needs its access, run usermod -aG %[4]s %[2]s; otherwise run %[5]s",
				path, a.Name, o.path, group, a.command(o))
		}
	}
	return nil
}

func (a Account) command(o obstacle) string {
	need := needed(o.info)
	if o.byACL() {
		return fmt.Sprintf("setfacl -m u:%s:%s,m::%s %s", a.Name, letters(need), letters(o.acl.mask()|need), quote(o.path))
	}
	return fmt.Sprintf("chgrp %s %s && chmod g=%s %[2]s", a.Name, quote(o.path), strings.ReplaceAll(letters(need), "-", ""))
}

var plainWord = regexp.MustCompile(`^[A-Za-z0-9_./@+=:,-]+$`)

// quote makes a path one word for a shell.
func quote(path string) string {
	if plainWord.MatchString(path) {
		return path
	}
	return "'" + strings.ReplaceAll(path, "'", `'\''`) + "'"
}

// Commands returns those that let the account read a file: one for each file or directory to change.
func (a Account) Commands(path string) (commands []string) {
	for _, o := range a.obstacles(path) {
		commands = append(commands, a.command(o))
	}
	return commands
}

// Advice returns the Commands as one line, or "" if the account can read the file.
func (a Account) Advice(path string) string { return strings.Join(a.Commands(path), " && ") }

// Grant does what Advice says.
func (a Account) Grant(path string) error {
	gid, err := strconv.Atoi(a.GID)
	if err == nil {
		err = a.CheckHarmless(path)
	}
	if err != nil {
		return err
	}
	for _, o := range a.obstacles(path) {
		if o.byACL() {
			err = o.acl.with(a.uid(), needed(o.info)).write(o.path)
		} else {
			err = errors.Join(os.Chown(o.path, -1, gid), os.Chmod(o.path, o.info.Mode()&^0o070|fs.FileMode(needed(o.info))<<3))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

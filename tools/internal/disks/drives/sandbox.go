package drives

// The daemon's unit sees all file systems read-only. A drop-in opens each directory that is a disk.

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/tools/internal/config/fileaccess"
)

const (
	dropInDir     = "/etc/systemd/system/ashlar-daemon.service.d"
	restartDaemon = "systemctl restart ashlar-daemon"
)

// daemonAccount returns the user of the daemon's unit, if root runs this on a server with the package.
func daemonAccount() (fileaccess.Account, bool) {
	account, err := fileaccess.Lookup("ashlar")
	return account, err == nil && os.Geteuid() == 0 && !Missing("/run/systemd/system")
}

// CheckSandbox rejects a directory that OpenSandbox could not open to the daemon.
func CheckSandbox(dir diskmgr.Directory) (err error) {
	account, installed := daemonAccount()
	switch {
	case strings.ContainsAny(dir.Path, `"\*?[`) || strings.ContainsFunc(dir.Path, unicode.IsControl):
		err = fmt.Errorf(`%q: use a path without control characters and " \ * ? [`, dir.Path)
	case !installed:
	case fileaccess.Hidden(dir.Path) != "":
		err = fmt.Errorf("the daemon's sandbox hides %s: use a directory elsewhere, such as below /srv or /mnt", fileaccess.Hidden(dir.Path))
	default:
		err = account.CheckGrantable(dir.Path)
	}
	if err != nil {
		return ashlar.E("disk", "", ashlar.Denied, err)
	}
	return nil
}

// checkReachable rejects a directory whose parents keep the daemon out. They are not Ashlar's, so
// only the operator may open them, or setup after it has asked.
func checkReachable(dir diskmgr.Directory) error {
	account, installed := daemonAccount()
	if advice := account.Advice(filepath.Dir(dir.Path)); installed && advice != "" {
		return ashlar.E("disk", "", ashlar.Denied, fmt.Errorf("the user %s cannot reach %s: run %s", account.Name, dir.Path, advice))
	}
	return nil
}

// OpenSandbox lets the daemon's unit use the disk file of a directory. It reports whether a
// running daemon must restart for that.
func OpenSandbox(ctx context.Context, file string) (restart bool, err error) {
	account, installed := daemonAccount()
	if !installed || !diskmgr.InDirectory(file) {
		return false, nil
	}
	dir, err := diskmgr.StatDirectory(filepath.Dir(file))
	if err == nil {
		err = CheckSandbox(dir)
	}
	if err == nil {
		err = checkReachable(dir)
	}
	if err == nil {
		err = giveFiles(dir, account)
	}
	if err != nil {
		return false, err
	}
	mount, err := exec.CommandContext(ctx, "systemd-escape", "--path", "--suffix=mount", dir.Mount.Point).Output()
	if err != nil {
		return false, fmt.Errorf("systemd-escape: %w", err)
	}
	// The daemon waits for the mount, but starts without it: it may have other disks.
	text := fmt.Sprintf("# Written by ashlar for a directory that is a disk.\n[Unit]\nAfter=remote-fs.target zfs-mount.service %s\n[Service]\nReadWritePaths=\"-%s\"\n",
		mount, strings.ReplaceAll(dir.Path, "%", "%%"))
	path := filepath.Join(dropInDir, dropInName(dir.Path))
	restart = Missing(path) || hiddenFromDaemon(ctx, dir.File())
	if err := errors.Join(os.MkdirAll(dropInDir, 0o755), ashlar.WriteFile(path, []byte(text), 0o644)); err != nil {
		return false, err
	}
	if out, err := exec.CommandContext(ctx, "systemctl", "daemon-reload").CombinedOutput(); err != nil {
		return false, fmt.Errorf("systemctl daemon-reload: %w: %s", err, out)
	}
	return restart && !bindIntoDaemon(ctx, dir), nil
}

func dropInName(dir string) string {
	return fmt.Sprintf("directory-%.6x.conf", sha256.Sum256([]byte(dir)))
}

// ClosedFiles returns the disk files among the disks of daemon.toml that need OpenSandbox, as after a restore on
// a new machine or without owners. It changes nothing.
func ClosedFiles(ctx context.Context, disks []string) []string {
	account, installed := daemonAccount()
	if !installed {
		return nil
	}
	out, err := exec.CommandContext(ctx, "systemctl", "show", "--property=ReadWritePaths", "--value", "ashlar-daemon").Output()
	if err != nil { // nothing shows that the sandbox is closed
		out = []byte("/")
	}
	return closedFiles(disks, account, dropInDir, string(out))
}

// listedPath is a word of `systemctl show`, which quotes those with spaces.
var listedPath = regexp.MustCompile(`"[^"]*"|\S+`)

// covers reports whether a value of ReadWritePaths names a file or one of its parents.
func covers(readWritePaths, file string) bool {
	file, err := filepath.EvalSymlinks(file)
	return err == nil && slices.ContainsFunc(listedPath.FindAllString(readWritePaths, -1), func(word string) bool {
		path, err := filepath.EvalSymlinks(strings.TrimLeft(strings.Trim(word, `"`), "-+"))
		return err == nil && strings.HasPrefix(file+"/", strings.TrimSuffix(path, "/")+"/")
	})
}

func closedFiles(disks []string, account fileaccess.Account, dropIns, readWritePaths string) (files []string) {
	paths, _ := diskmgr.Places(disks) // the daemon reports a bad pattern
	for _, path := range paths {
		file := Resolve(path)
		if _, err := os.Stat(file); err != nil || !diskmgr.InDirectory(file) { // the status reports a missing or failed disk
			continue
		}
		// The operator may have opened the directory with an override.
		open := !Missing(filepath.Join(dropIns, dropInName(filepath.Dir(file)))) || covers(readWritePaths, file)
		if !open || account.Advice(file) != "" {
			files = append(files, file)
		}
	}
	return files
}

// bindIntoDaemon mounts a directory in the sandbox of the running daemon, and reports whether that has worked.
// It needs systemd 248.
func bindIntoDaemon(ctx context.Context, dir diskmgr.Directory) bool {
	err := exec.CommandContext(ctx, "systemctl", "bind", "ashlar-daemon.service", dir.Path).Run()
	return err == nil && !hiddenFromDaemon(ctx, dir.File())
}

// giveDevice lets the daemon open a device at once. The udev rule does the same, but only for those that it watches.
func giveDevice(path string) error {
	account, installed := daemonAccount()
	if !installed || !isDevice(path) {
		return nil
	}
	gid, _ := strconv.Atoi(account.GID)
	var errs []error
	for _, node := range Paths(path) {
		errs = append(errs, os.Chown(node, -1, gid), os.Chmod(node, 0o660))
	}
	return errors.Join(errs...)
}

// withdrawDevice undoes giveDevice.
func withdrawDevice(path string) error {
	if _, installed := daemonAccount(); !installed || !isDevice(path) {
		return nil
	}
	var errs []error
	for _, node := range Paths(path) {
		errs = append(errs, os.Chown(node, -1, 0))
	}
	return errors.Join(errs...)
}

// hiddenFromDaemon reports whether the running daemon cannot reach a file. Its sandbox keeps the file
// system that a directory had at its start, also after another one was mounted in its place.
func hiddenFromDaemon(ctx context.Context, file string) bool {
	out, _ := exec.CommandContext(ctx, "systemctl", "show", "--property=MainPID", "--value", "ashlar-daemon").Output()
	pid, _ := strconv.Atoi(strings.TrimSpace(string(out))) // 0 if it does not run, or systemctl failed
	return pid > 0 && hiddenBelow(fmt.Sprintf("/proc/%d/root", pid), file)
}

// hiddenBelow reports whether the path of a file leads elsewhere for a process with another root.
func hiddenBelow(root, file string) bool {
	ours, err := os.Stat(file)
	if err != nil {
		return false
	}
	theirs, err := os.Stat(filepath.Join(root, file))
	if err != nil { // a file system that has failed returns any error
		return !os.IsPermission(err)
	}
	return !os.SameFile(ours, theirs)
}

// giveFiles leaves the directory to its owner, so the daemon cannot create a missing reserve itself.
func giveFiles(dir diskmgr.Directory, account fileaccess.Account) error {
	reserve := filepath.Join(dir.Path, diskmgr.ReserveFile)
	if Missing(reserve) {
		if err := ashlar.WriteFile(reserve, nil, 0o600); err != nil {
			return err
		}
	}
	uid, _ := strconv.Atoi(account.UID) // decimal on Linux
	gid, _ := strconv.Atoi(account.GID)
	return errors.Join(os.Lchown(dir.File(), uid, gid), os.Lchown(reserve, uid, gid), account.Grant(dir.Path))
}

// Package secrets keeps a container's secrets off its volume.
//
// A secret from the environment stays in memory (memory.go). A secret that has to be stored, such as a
// keyring or a private key, is sealed with a key from the environment (sealed.go). The commands that
// run in the container get both from the server's process, because a start script may have set
// variables that they lack.
//
// Package container supplies the secrets and the keys. All code that reads or replaces a keyring or a
// private key calls this package. Outside a container there is no key, and files pass unchanged.
// The placement members also seal the settings of alerts in this format, with a key of their own.
package secrets

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// InMemory precedes the name of a secret of Hold where a configuration expects a path.
const InMemory = "memory:"

const memfdPrefix = "ashlar-secret-"

// held has a file without a directory entry for each name. They stay open until the process ends.
var held struct {
	sync.Mutex
	files map[string]*os.File
}

// Hold keeps a secret in memory, or replaces it. Only those who may read this process's environment can read it.
func Hold(name string, secret []byte) error {
	fd, err := unix.MemfdCreate(memfdPrefix+name, unix.MFD_CLOEXEC)
	if err != nil {
		return fmt.Errorf("%s cannot be kept in memory: allow the system call memfd_create (%w)", name, err)
	}
	f := os.NewFile(uintptr(fd), name)
	_, err = f.Write(secret)
	if err := errors.Join(err, f.Chmod(0o600)); err != nil {
		return errors.Join(err, f.Close())
	}
	held.Lock()
	defer held.Unlock()
	if old := held.files[name]; old != nil { // its path stays valid
		return errors.Join(unix.Dup3(fd, int(old.Fd()), unix.O_CLOEXEC), f.Close())
	}
	if held.files == nil {
		held.files = map[string]*os.File{}
	}
	held.files[name] = f
	return nil
}

// Path returns where to read a secret that this process holds, or another one in the same container.
// If none does, the error is fs.ErrPermission, as for any file that only a service can read.
func Path(name string) (string, error) {
	held.Lock()
	f := held.files[name]
	held.Unlock()
	if f != nil {
		return fmt.Sprint("/proc/self/fd/", f.Fd()), nil
	}
	own, _ := os.Readlink("/proc/self/ns/mnt") // without /proc there are no processes either
	processes, _ := filepath.Glob("/proc/[0-9]*")
	for _, process := range processes {
		if mounts, err := os.Readlink(process + "/ns/mnt"); err != nil || mounts != own {
			continue
		}
		files, _ := filepath.Glob(process + "/fd/*")
		for _, file := range files {
			if target, _ := os.Readlink(file); strings.TrimSuffix(target, " (deleted)") == "/memfd:"+memfdPrefix+name {
				return file, nil
			}
		}
	}
	return "", fmt.Errorf("%s%s: %w: only the running container has it, and shares it with commands of the same user", InMemory, name, fs.ErrPermission)
}

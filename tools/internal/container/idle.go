package container

// The evidence that a container's command will not start a server. A process locks its own directory
// in /proc, which needs no writable file system, and ends with the process.

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

const idleLock = "/proc/%d"

// MarkIdle declares that this process is a client that will do nothing more until it is stopped. It ignores
// failures, because they only leave the container unhealthy.
func MarkIdle() (unmark func()) {
	dir, err := os.Open(fmt.Sprintf(idleLock, os.Getpid()))
	if err != nil {
		return func() {}
	}
	_ = unix.Flock(int(dir.Fd()), unix.LOCK_EX)
	return func() { dir.Close() }
}

// IsIdle reports whether the container's command has called MarkIdle, and has no child process. The mark of any
// other process does not count, because that process has not seen the command's script.
func IsIdle() bool {
	children, err := childProcesses()
	if err != nil {
		return false
	}
	command := 1
	if isInit(1) && len(children[1]) == 1 {
		command = children[1][0]
	}
	return len(children[command]) == 0 && isLocked(fmt.Sprintf(idleLock, command))
}

// isInit recognizes the programs that the option --init adds. They only wait for the container's command.
func isInit(pid int) bool {
	line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)) // empty if the process has ended
	program, _, _ := strings.Cut(string(line), "\x00")
	return slices.Contains([]string{"docker-init", "podman-init"}, filepath.Base(program))
}

// childProcesses returns the running processes by the id of their parent.
func childProcesses() (map[int][]int, error) {
	files, err := filepath.Glob("/proc/[0-9]*/stat")
	children := map[int][]int{}
	for _, file := range files {
		line, err := os.ReadFile(file)
		if err != nil { // the process has ended
			continue
		}
		var pid, parent int
		var state string
		afterName := line[bytes.LastIndexByte(line, ')')+1:]
		id, _, _ := bytes.Cut(line, []byte(" "))
		if _, err := fmt.Sscan(string(id)+string(afterName), &pid, &state, &parent); err != nil {
			return nil, err
		}
		if state != "Z" {
			children[parent] = append(children[parent], pid)
		}
	}
	return children, err
}

package container

// The evidence that a container's command will not start a server. A process locks one of its own directories
// in /proc, which needs no writable file system, and ends with the process.

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

const idleLock, waitingLock = "/proc/%d", "/proc/%d/task"

// noteDir has the note that outlasts a server that fails before it creates a store.
const noteDir = "/dev/shm"

// serverNote returns the note's path. It has the start time of process 1, because containers can share noteDir.
func serverNote() (string, error) {
	const startTime = 19 // the index among the fields after the program's name; see proc_pid_stat(5)
	line, err := os.ReadFile("/proc/1/stat")
	if err != nil {
		return "", err
	}
	fields := strings.Fields(string(line[bytes.LastIndexByte(line, ')')+1:]))
	if len(fields) <= startTime {
		return "", errors.New("process 1 has no start time")
	}
	return filepath.Join(noteDir, "ashlar-server-"+fields[startTime]), nil
}

// MarkIdle declares that this process will do nothing more until it is stopped.
func MarkIdle() (unmark func()) { return lockOwn(idleLock) }

// MarkWaiting declares that this process will do nothing until its child process ends.
func MarkWaiting() (unmark func()) { return lockOwn(waitingLock) }

// lockOwn ignores failures, because they only leave the container unhealthy.
func lockOwn(pattern string) (unlock func()) {
	dir, err := os.Open(fmt.Sprintf(pattern, os.Getpid()))
	if err != nil {
		return func() {}
	}
	_ = unix.Flock(int(dir.Fd()), unix.LOCK_EX)
	return func() { dir.Close() }
}

// NoteServer keeps IsIdle false until the container restarts.
func NoteServer() {
	if note, err := serverNote(); err == nil {
		_ = os.WriteFile(note, nil, 0o644) // a failure must not stop the server
	}
}

// IsIdle reports whether the container's command has started no server, and will never start one. The processes
// of `docker exec` and of health checks do not count, because they do not descend from process 1.
func IsIdle() bool {
	children, err := childProcesses()
	if err != nil || !isIdle(1, children) {
		return false
	}
	note, err := serverNote()
	if err != nil || unix.Access(noteDir, unix.W_OK) != nil { // a note that cannot be written is always absent
		return false
	}
	_, err = os.Lstat(note)
	return os.IsNotExist(err)
}

func isIdle(pid int, children map[int][]int) bool {
	if len(children[pid]) == 0 {
		return isLocked(fmt.Sprintf(idleLock, pid))
	}
	if slices.ContainsFunc(children[pid], func(child int) bool { return !isIdle(child, children) }) {
		return false
	}
	return isLocked(fmt.Sprintf(waitingLock, pid)) || isInit(pid)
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

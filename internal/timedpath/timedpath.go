// Package timedpath looks up paths that may be on a file system that hangs, such as a share whose server is down.
//
// Such a lookup cannot be cancelled, and keeps its thread. So the caller stops waiting for it, and no further
// lookup of that path, or of one below it, begins until it has ended.
//
// The limit is for each lookup, so two paths on one such file system can each cost a wait.
package timedpath

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"
)

// Timeout is long enough for a drive that has to spin up.
const Timeout = 15 * time.Second

// ErrNoResponse is the cause in the error of a lookup that has timed out, or that was
// rejected because a lookup of the same path or a parent has timed out and still runs.
var ErrNoResponse = errors.New("its file system does not respond")

// overdue counts the lookups of each path that have timed out, and still run.
var overdue = struct {
	sync.Mutex
	lookups map[string]int
}{lookups: map[string]int{}}

// Stat is os.Stat with a time limit.
func Stat(path string) (fs.FileInfo, error) { return Look(path, os.Stat) }

// EvalSymlinks is filepath.EvalSymlinks with a time limit.
func EvalSymlinks(path string) (string, error) { return Look(path, filepath.EvalSymlinks) }

// Glob is filepath.Glob without the matches in directories that do not respond. Hung has those directories, or the
// pattern for their entries. A malformed pattern matches nothing.
func Glob(pattern string) (matches, hung []string) {
	dirs, name := filepath.Split(pattern)
	if !strings.ContainsAny(dirs, "*?[") {
		matches, err := Look(pattern, filepath.Glob)
		if errors.Is(err, ErrNoResponse) {
			return nil, []string{pattern}
		}
		return matches, nil
	}
	parents, hung := Glob(strings.TrimSuffix(dirs, "/"))
	for _, dir := range parents {
		entries, err := Look(dir, os.ReadDir)
		if errors.Is(err, ErrNoResponse) {
			hung = append(hung, dir)
		}
		for _, entry := range entries {
			if matched, _ := filepath.Match(name, entry.Name()); matched {
				matches = append(matches, filepath.Join(dir, entry.Name()))
			}
		}
	}
	return matches, hung
}

// Look returns the result of look, unless that takes longer than Timeout or an earlier lookup of the path still does.
// The function must change nothing, because it may continue after the call has returned.
func Look[T any](path string, look func(path string) (T, error)) (T, error) {
	var none T
	noResponse := &fs.PathError{Op: "look up", Path: path, Err: ErrNoResponse}
	if Hangs(path) {
		return none, noResponse
	}
	var result T
	var err error
	ended := make(chan struct{})
	go func() { // ends when the file system responds
		defer close(ended)
		result, err = look(path)
	}()
	timer := time.NewTimer(Timeout)
	defer timer.Stop()
	select {
	case <-ended:
		return result, err
	case <-timer.C:
	}
	addOverdue(path, 1)
	go func() {
		<-ended
		addOverdue(path, -1)
	}()
	return none, noResponse
}

// Hangs reports whether a lookup of the path or a parent has timed out, and still runs.
func Hangs(path string) bool {
	overdue.Lock()
	defer overdue.Unlock()
	for hung := range overdue.lookups {
		if path == hung || strings.HasPrefix(path, strings.TrimSuffix(hung, "/")+"/") {
			return true
		}
	}
	return false
}

func addOverdue(path string, n int) {
	overdue.Lock()
	defer overdue.Unlock()
	overdue.lookups[path] += n
	if overdue.lookups[path] == 0 {
		delete(overdue.lookups, path)
	}
}

package placement

// The engine usually runs on a full volume, because its log and store are preallocated. If a write does
// fail, it can only end the process. It leaves an empty file then, and the next start waits for space instead
// of failing again. Meanwhile the member responds, so that the status names the cause.

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"ashlar"
	"ashlar/placement/internal/marks"
	"ashlar/placement/topology"
)

// resumeBytes is the space for the engine's next log segment and snapshot.
const resumeBytes = walSegmentBytes + ashlar.MiB

// storeMarginBytes is how far the store can grow on a full volume.
const storeMarginBytes = 2 * ashlar.MiB

// preallocateStore allocates the blocks that the store will use next: its file is sparse. It takes
// and returns the size of the store at its last success.
func (m *Member) preallocateStore(doneBytes int64) int64 {
	size, _ := m.store()
	if size == doneBytes {
		return doneBytes
	}
	file, err := os.OpenFile(m.storeFile(), os.O_WRONLY, 0)
	if err != nil {
		return doneBytes
	}
	defer file.Close()
	if unix.Fallocate(int(file.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, size+storeMarginBytes) != nil {
		return doneBytes // the store works without
	}
	return size
}

// spaceWait is the state of a member that waits for space.
type spaceWait struct {
	// stored is only for the status: it has not been compared with the other members. It may be nil.
	stored *topology.Map
}

func fullMarker(cfg *Config) string { return filepath.Join(cfg.Dir, "volume-was-full") }

// saysFull examines a message, because the engine's fatal errors are only text.
func saysFull(message string) bool {
	return strings.Contains(message, syscall.ENOSPC.Error()) || strings.Contains(message, syscall.EDQUOT.Error())
}

// noteIfFull makes the next start wait if the engine has failed for lack of space.
func noteIfFull(cfg *Config, message string) {
	// Reading the log frees its unused end and allocates it again. If another program took the space in
	// between, the file stays shorter, and the next start needs less.
	if !saysFull(message) || strings.Contains(message, "failed to read WAL") {
		return
	}
	_ = os.WriteFile(fullMarker(cfg), nil, 0o600) // if no file can be created, lacksSpace sees that too
}

// lacksSpace reports whether the engine would fail on its volume.
func lacksSpace(cfg *Config) bool {
	probe, err := os.CreateTemp(cfg.Dir, ".ashlar-check-")
	if err != nil {
		return saysFull(err.Error())
	}
	defer probe.Close()
	_ = os.Remove(probe.Name()) // an empty file does no harm
	if _, err := os.Stat(fullMarker(cfg)); err != nil {
		return false
	}
	var volume unix.Statfs_t
	if unix.Statfs(cfg.Dir, &volume) == nil && volume.Bavail*uint64(volume.Bsize) < resumeBytes {
		return true
	}
	err = unix.Fallocate(int(probe.Fd()), 0, 0, resumeBytes) // a quota shows only here
	return err != nil && saysFull(err.Error())
}

// awaitSpace returns when the engine can write, or the member stops. It calls waits if that takes time.
func (m *Member) awaitSpace(d *marks.Directory, waits func()) {
	if !lacksSpace(&m.cfg) {
		return
	}
	wait := &spaceWait{}
	if d != nil {
		wait.stored, _ = storedMap(d) // readDirectory has reported any error
	}
	m.spaceWait.Store(wait)
	defer m.spaceWait.Store(nil)
	m.log.Error("waiting for free space on the volume of the member's directory", "dir", m.cfg.Dir, "needs", ashlar.FormatSize(resumeBytes))
	waits()
	for ashlar.Sleep(m.ctx, tendEvery) == nil && lacksSpace(&m.cfg) {
		m.away.look(time.Now(), false) // services must not wait here for a map that others have
	}
}

package diskmgr

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"ashlar"
	"ashlar/diskmgr/blockdev"
)

const (
	// reserveMin is the reserve of an empty disk. Its last reserveForOpening are for the label, the
	// anchor and the footers: a copy-on-write file system needs space to overwrite them.
	reserveMin        = 8 * ashlar.MiB
	reserveForOpening = 4 * ashlar.MiB
	// reserveStep is released beyond what a write needs, for the file system's own records. It is
	// small, because another program may take it.
	reserveStep = 128 * ashlar.KiB
	// forMetadata stays free while a segment is copied.
	forMetadata = 4 * ashlar.MiB
	// forStart is what the services write and preallocate when they start.
	forStart = 32 * ashlar.MiB
	// The reserve also covers the blocks that ext4 keeps for root, unless they exceed forRootMax.
	forRootMax = 2 * ashlar.GiB
	// overshoot covers the pieces that were admitted last.
	overshoot   = 64 * ashlar.MiB
	refillPause = 5 * time.Second
)

// keptFree is the part of a file system that pieces may not take. It exceeds what a state directory
// keeps free, so pieces are rejected before metadata on the same file system is.
func keptFree(bytes int64) int64 { return min(bytes/10, 2*ashlar.GiB) + overshoot }

// Space is the file system of a disk in a directory. It implements segment.Space.
//
// Other programs can fill the file system entirely. So the ReserveFile occupies what deleting needs:
// space for tombstones and the copy of one segment. It shrinks when a write needs that, and no piece
// is accepted until it is complete again. That also finds a quota which statfs does not show.
type Space struct {
	path   string
	others atomic.Int64 // see ShareWith

	mu           sync.Mutex
	disk         *os.File // for its attributes
	reserve      *os.File
	reserved     int64
	long         bool // the reserve had a length at the opening, which backups copy
	segmentBytes int64
	kept         int64 // the part of the reserve that is kept for the next opening; 0 during this one
	failed       time.Time
}

// openDevice holds the device at path. Space is nil unless that is the file of a directory.
func openDevice(path string, engine blockdev.Engine) (held, error) {
	device, err := blockdev.OpenWith(path, blockdev.Options{Engine: engine, Sparse: InDirectory(path)})
	switch {
	case !InDirectory(path):
		return held{Device: device}, err
	case ashlar.Is(err, ashlar.NotFound):
		return held{}, missingFile(path)
	case err != nil:
		return held{}, err
	}
	h := held{Device: device, space: &Space{path: path}}
	if err := h.space.open(); err != nil {
		h.Close()
		return held{}, ashlar.E("diskmgr: reserve", "", ashlar.Unavailable, err)
	}
	if file := device.Packed(); file != nil {
		h.shrinker = startShrinker(file, h.space)
	}
	return h, nil
}

func (s *Space) open() (err error) {
	if s.disk, err = os.Open(s.path); err != nil {
		return err
	}
	if s.reserve, err = os.OpenFile(filepath.Join(filepath.Dir(s.path), ReserveFile), os.O_WRONLY|os.O_CREATE|unix.O_NOFOLLOW, 0o600); err != nil {
		return err
	}
	info, err := s.reserve.Stat()
	if err != nil {
		return err
	}
	s.reserved = blockdev.Reserved(info)
	if s.reserved > info.Size() {
		s.reserved -= s.reserved % ashlar.MiB // without the file system's own records
	}
	s.long = info.Size() > 0
	return nil
}

func (s *Space) close() {
	s.disk.Close()
	s.reserve.Close()
}

// held is an open device whose writes may use the reserve.
type held struct {
	*blockdev.Device
	space     *Space
	shrinker  *shrinker // nil unless the file is packed
	protected bool      // see openOrProtected
}

func (h held) WriteAt(p []byte, off int64) (int, error) {
	for step := int64(reserveStep); ; step *= 2 {
		n, err := h.Device.WriteAt(p, off)
		if h.space == nil || !ashlar.Is(err, ashlar.Full) || !h.space.release(int64(len(p))+step) {
			return n, err
		}
	}
}

func (h held) Discard(off, length int64) error {
	if h.shrinker != nil {
		defer h.shrinker.wake()
	}
	return h.Device.Discard(off, length)
}

func (h held) Close() error {
	if h.shrinker != nil {
		h.shrinker.close()
	}
	if h.space != nil {
		h.space.close()
	}
	return h.Device.Close()
}

// usage is the state of the disk file and its file system.
type usage struct {
	stored, bytes, free int64
	deleted             bool
	// ext4 keeps blocks for root. If root has used them, what others free pays them back first.
	ext4    bool
	forRoot int64
}

func (s *Space) usage() (u usage, err error) {
	conn, err := s.disk.SyscallConn()
	if err != nil {
		return u, err
	}
	var file unix.Stat_t
	var about unix.Statfs_t
	closed := conn.Control(func(fd uintptr) { err = errors.Join(unix.Fstat(int(fd), &file), unix.Fstatfs(int(fd), &about)) })
	if err := errors.Join(closed, err); err != nil {
		return u, err
	}
	u = usage{stored: file.Blocks * 512, deleted: file.Nlink == 0, ext4: about.Type == unix.EXT4_SUPER_MAGIC}
	u.bytes, u.free = sizesOf(&about)
	if n := int64(about.Bfree-about.Bavail) * int64(about.Frsize); u.ext4 && n <= forRootMax {
		u.forRoot = n
	}
	return u, nil
}

// deleted reports whether the file will vanish when it is closed.
func (s *Space) deleted() bool {
	u, _ := s.usage() // reading the label reports a file system that has failed
	return u.deleted
}

// Stored returns how much space the disk file takes, or 0 if that is unknown.
func (s *Space) Stored() int64 {
	u, _ := s.usage()
	return u.stored
}

// Free completes the reserve if it can. It returns how many bytes pieces may still take, and how
// many compaction may use for a moment.
func (s *Space) Free() (pieces, compaction int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.kept = reserveForOpening
	u, err := s.usage()
	if err != nil {
		return directoryBytesMax, 0 // the next write reports a file system that has failed
	}
	if s.long && u.free > keptFree(u.bytes)+overshoot+s.reserved {
		s.shortenLocked()
	}
	compaction = u.free + s.reserved - s.kept
	missing := reserveMin + min(u.stored, s.segmentBytes+u.forRoot)&^(ashlar.MiB-1) - s.reserved
	pieces = u.free - keptFree(u.bytes) - max(0, missing)
	if pieces > 0 {
		// Until the reserve has its final size, it grows by as much as the pieces take.
		growth := max(0, reserveMin+s.segmentBytes+u.forRoot-s.reserved-max(0, missing))
		pieces = max(pieces/2, pieces-growth) / (1 + s.others.Load())
	}
	if missing <= 0 {
		return pieces, compaction
	}
	if time.Since(s.failed) < refillPause {
		return 0, s.reserved - s.kept
	}
	if pieces < -overshoot {
		return 0, compaction
	}
	if err := blockdev.Reserve(s.reserve, s.reserved, s.reserved+missing); err != nil {
		_ = blockdev.Release(s.reserve, s.reserved) // otherwise the next release does it
		if !errors.Is(err, unix.ENOSPC) && !errors.Is(err, unix.EDQUOT) {
			return pieces, compaction
		}
		s.failed = time.Now()
		return 0, s.reserved - s.kept // a quota keeps it from the free space
	}
	s.reserved += missing
	return pieces, compaction
}

// shortenLocked empties a reserve that has a length, so that Free completes it without one. It first proves
// that this will work: a quota may hide behind the free space, and not every file system can do it.
func (s *Space) shortenLocked() {
	s.long = false
	err := blockdev.Reserve(s.reserve, s.reserved, s.reserved+reserveMin)
	info, statErr := s.reserve.Stat()
	if err == nil && statErr == nil && info.Size() != s.reserved+reserveMin && s.reserve.Truncate(0) == nil {
		s.reserved = 0
		return
	}
	_ = blockdev.Release(s.reserve, s.reserved) // otherwise the next release does it
}

// ShareWith says how many other disks are on the file system. Free then returns an equal share for pieces.
func (s *Space) ShareWith(others int) { s.others.Store(int64(others)) }

// Prepare makes that many bytes free, so that compaction does not take the last ones from the metadata.
func (s *Space) Prepare(bytes int64) {
	for bytes += forMetadata; ; {
		// Only on ext4 is the effect checked. Others may count freed blocks much later.
		if u, err := s.usage(); err != nil || u.free >= bytes || !s.release(bytes-u.free) || !u.ext4 {
			return
		}
	}
}

// FreeForStart shrinks the reserve of a disk among the paths that is not open yet, if it shares a
// full file system with a state directory. Services that cannot start delete nothing.
func FreeForStart(stateDir string, paths []string) {
	state, err := StatDirectory(stateDir)
	if err != nil || state.FreeBytes >= forStart {
		return
	}
	if dir := state.Sibling(paths); dir != "" {
		s := &Space{path: FileOf(dir), kept: reserveMin}
		defer s.close()
		if s.open() == nil { // otherwise Open reports it
			s.Prepare(forStart)
		}
	}
}

// release shrinks the reserve, and reports whether it could.
func (s *Space) release(bytes int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	keep := max(s.kept, s.reserved-bytes)
	keep -= keep % blockdev.BlockBytesMin
	if keep >= s.reserved || blockdev.Release(s.reserve, keep) != nil {
		return false
	}
	s.reserved = keep
	_ = s.reserve.Sync() // some file systems reuse blocks only after a commit
	return true
}

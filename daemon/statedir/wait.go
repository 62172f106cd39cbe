package statedir

import (
	"context"
	"errors"
	"sync"
	"syscall"
	"time"

	"ashlar"
)

const (
	retryEvery = 250 * time.Millisecond
	logEvery   = time.Minute
	// The ballast is released in steps that double. The first is small, because another program
	// may take what a write leaves.
	releaseBytesMin, releaseBytesMax = 8 * ashlar.KiB, ashlar.MiB
)

// stall is the writes that wait for space.
type stall struct {
	sync.Mutex
	writes        int
	since, logged time.Time
}

func isFull(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// withSpace repeats a write for as long as it fails for lack of space.
func (d *Dir) withSpace(write func() error) error {
	err := write()
	for step := int64(releaseBytesMin); isFull(err) && d.release(step); step = min(2*step, releaseBytesMax) {
		err = write()
	}
	if !isFull(err) {
		return d.checkVolume(err)
	}
	d.beginWait(err)
	defer d.endWait()
	for isFull(err) {
		_ = ashlar.Sleep(context.Background(), retryEvery) // Pebble cannot be told to give up
		d.release(releaseBytesMax)                         // what was reclaimed meanwhile
		err = write()
	}
	return d.checkVolume(err)
}

func (d *Dir) beginWait(cause error) {
	d.stall.Lock()
	defer d.stall.Unlock()
	if d.stall.writes == 0 {
		d.stall.since = time.Now()
	}
	d.stall.writes++
	if time.Since(d.stall.logged) >= logEvery {
		d.stall.logged = time.Now()
		d.log.Error("waiting for free space on the volume of the state directory", "dir", d.path, "error", cause)
	}
}

func (d *Dir) endWait() {
	d.stall.Lock()
	defer d.stall.Unlock()
	d.stall.writes--
}

// Waiting returns since when writes have waited for space, or the zero time if none does.
func (d *Dir) Waiting() time.Time {
	d.stall.Lock()
	defer d.stall.Unlock()
	if d.stall.writes == 0 {
		return time.Time{}
	}
	return d.stall.since
}

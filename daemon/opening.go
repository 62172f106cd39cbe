package daemon

// A disk that has lost its index reads the footers of all its segments, which takes a hard disk
// up to half an hour. A slow drive, or one with bad sectors, may need minutes to open. The host does not wait
// for either if it has another disk to serve. A drive that hangs never opens, and gets even less time.

import (
	"context"
	"sync"
	"time"

	"ashlar"
	"ashlar/diskmgr"
)

// A start waits briefWait for indexes that are being rebuilt, and for a few drives that do not respond at all. It
// waits openWait for any other disk.
const (
	briefWait = 5 * time.Second
	openWait  = 45 * time.Second
)

// opening is the first opening of a host's disks.
type opening struct {
	cancel context.CancelFunc
	wg     sync.WaitGroup
	// all makes the start wait for every disk. After a recovery all indexes are lost, and disks that joined
	// late would count as missing and be rebuilt elsewhere.
	all bool
	// arrivals have appeared since the start, and are not among the slots yet. disks.mu guards them.
	arrivals []arrival
}

// openAll opens all slots at once, and returns the errors and the number that have opened. Those
// that take too long continue until they are open or the disks are closed.
func (d *disks) openAll(ctx context.Context) (errs []error, opened int) {
	run, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer context.AfterFunc(ctx, cancel)()
	d.opening.cancel = cancel
	results := make(chan error, len(d.slots))
	for _, s := range d.slots {
		s.started = make(chan struct{})
		d.opening.wg.Go(func() {
			err := d.open(run, s)
			if err != nil {
				d.log.Error("disk left out at start", "path", s.path, "error", err)
			}
			close(s.started)
			results <- err
		})
	}
	began, look := time.Now(), time.After(briefWait)
	for left := len(d.slots); left > 0; {
		select {
		case err := <-results:
			left--
			if err != nil {
				errs = append(errs, err)
			} else {
				opened++
			}
		case <-look:
			if opened > 0 && !d.opening.all && len(d.indexing()) == left {
				d.log.Warn("the host starts without the disks whose index is being rebuilt; they join when that is done", "disks", left)
				return errs, opened
			}
			fewAreSilent := d.expectsPromptDrives() && opened > left && len(d.indexing())+d.countSilent() >= left
			if fewAreSilent || opened > 0 && !d.opening.all && time.Since(began) >= openWait {
				d.noteLate()
				return errs, opened
			}
			look = time.After(watchEvery)
		}
	}
	return errs, opened
}

// expectsPromptDrives is false if the start needs every disk, or drives may have to spin up.
func (d *disks) expectsPromptDrives() bool { return !d.opening.all && !d.cfg.SpinDown }

// locateAtStart is locate, but does not wait long for other drives if it has found most of the host's disks. The
// search for new disks finds the rest.
func (d *disks) locateAtStart(ctx context.Context, paths []string) map[ashlar.DiskID][]diskmgr.Sighting {
	if expected := len(d.withoutSlot()); expected > 0 && d.expectsPromptDrives() {
		brief, cancel := context.WithTimeout(ctx, briefWait)
		defer cancel()
		if located := d.locate(brief, paths); brief.Err() == nil || 2*len(located) > expected {
			return located
		}
	}
	return d.locate(ctx, paths)
}

// countSilent counts the slots for which isSilent holds.
func (d *disks) countSilent() (n int) {
	for _, s := range d.all() {
		if s.isSilent() {
			n++
		}
	}
	return n
}

// isSilent reports whether the opening at the host's start still waits for the drive to read or write its label.
func (s *slot) isSilent() bool {
	select {
	case <-s.started:
		return false
	default:
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.started != nil && s.label.Disk == ashlar.DiskID{}
}

// hangs reports whether closing the disk would probably wait for the drive.
func (s *slot) hangs() bool {
	silent := s.isSilent()
	s.mu.Lock()
	defer s.mu.Unlock()
	return silent || s.hung != ""
}

// noteLate lets the status say why the disks that are still being opened are missing.
func (d *disks) noteLate() {
	for _, s := range d.all() {
		s.mu.Lock()
		if s.disk == nil && s.reason == "" {
			s.reason = "it is still being opened; the drive may hang, be slow or have bad sectors"
			d.log.Warn("the host starts without a disk that is slow to open; it joins later", "path", s.path)
		}
		s.mu.Unlock()
	}
}

// indexing returns the progress of each disk whose index is being rebuilt.
func (d *disks) indexing() (all []string) {
	for _, s := range d.all() {
		s.mu.Lock()
		if s.rebuilt != "" {
			all = append(all, s.rebuilt)
		}
		s.mu.Unlock()
	}
	return all
}

// watchStarted is watch for a slot that the host started with, which may not be open yet.
func (d *disks) watchStarted(ctx context.Context, s *slot, host ashlar.HostID) {
	select {
	case <-s.started:
		d.setHostOf(s, host)
		d.watch(ctx, s)
	case <-ctx.Done():
	}
}

// end stops the openings that are still under way, and waits for them.
func (o *opening) end() {
	if o.cancel != nil {
		o.cancel()
	}
	o.wg.Wait()
}

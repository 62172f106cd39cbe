package daemon

// A host as a service: what it waits for before it starts, what it tells systemd, and how it ends
// while its stores cannot write.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"ashlar"
	"ashlar/internal/lateaddr"
	"ashlar/systemd/notify"
)

const (
	// spaceEvery is how often the service checks whether its stores wait for space.
	spaceEvery = time.Second
	// handOverAfter is how long they may wait in a cluster of at least handOverHosts. The daemon then
	// ends, because it would remain the leader of shards that it cannot write.
	handOverAfter, handOverHosts = 3 * time.Second, 3
	// A stop that lasts for abandonAfter has written the journal and handed over the shards, and waits for a disk.
	// The others then get closeWait.
	abandonAfter, closeWait = stopTimeout + 2*time.Second, 5 * time.Second
	// hangingWait is how long a stop continues after that handover if a disk is known to hang.
	hangingWait = 2 * time.Second
)

// errDiscarded ends a host that is to start again.
var errDiscarded = errors.New("a recovery replaces the damaged metadata store")

// Main runs a host until ctx ends. It waits for the host's addresses first. A store that waits for space or whose
// write has failed cannot be closed, nor can a disk that hangs. They are left as after a crash, so the process
// must end when Main returns.
func Main(ctx context.Context, cfg Config, opt Options) error {
	opt.Log = cmp.Or(opt.Log, slog.New(slog.DiscardHandler))
	opt.Status = notify.Status(opt.Log)
	service := &manager{log: opt.Log}
	defer service.follow(ctx)()
	for {
		h, err := newHost(cfg, opt)
		if err != nil {
			return err
		}
		if err := lateaddr.Await(ctx, h.log, opt.Status, lateaddr.TCP, cfg.Listen, cfg.ListenRPC); err != nil {
			return err
		}
		if err := h.supervise(ctx, opt, service); err != errDiscarded {
			return err
		}
	}
}

// serve runs the host from its start to its stop, and closes started in between. It calls failed if the host
// stops by itself.
func (h *Host) serve(ctx context.Context, opt Options, started chan<- struct{}, failed func(error)) (err error) {
	if err := h.startOrKill(ctx, opt, failed); err != nil {
		return err
	}
	close(started)
	select {
	case <-ctx.Done():
	case err = <-h.failed:
		failed(err)
	}
	h.Stop()
	return err
}

// supervise runs serve, and keeps systemd informed. A host that waits for space counts as started
// and alive: the gateway's unit is ordered after this one, and a restart would not help.
func (h *Host) supervise(ctx context.Context, opt Options, service *manager) error {
	service.host.Store(h)
	started, ended := make(chan struct{}), make(chan error, 1)
	starting := started // nil afterwards
	writeFailed := make(chan error)
	h.state.HaltOnFailure(func(err error) { writeFailed <- err })
	stopping, failed := context.WithCancelCause(ctx)
	defer failed(nil)
	go func() { ended <- h.serve(ctx, opt, started, failed) }()
	overdue := make(chan struct{})
	defer context.AfterFunc(stopping, func() { h.awaitOverdue(); close(overdue) })()
	var running, shown string
	for {
		select {
		case err := <-ended:
			return err
		case err := <-writeFailed:
			return err
		case <-overdue:
			return h.abandon(ctx, ended, context.Cause(stopping))
		case <-starting:
			starting = nil
			running = fmt.Sprintf("host %s (%v): %d disks", h.cfg.Name, h.id, len(h.disks.all()))
		case <-time.After(ashlar.PollPause(ctx, spaceEvery)):
		}
		status := running
		if h.waitsForSpace() {
			if ctx.Err() != nil {
				return nil
			}
			if err := h.mayKeepWaiting(starting == nil); err != nil {
				return ashlar.E("daemon: state directory", h.cfg.Dir, ashlar.Full, err)
			}
			status = "waiting for free space on the volume of " + h.cfg.Dir
		}
		if status != "" && status != shown {
			service.show(status)
			shown = status
		}
	}
}

// awaitOverdue returns when a stop that has just begun has had enough time.
func (h *Host) awaitOverdue() {
	limit, cancel := context.WithTimeout(context.Background(), abandonAfter)
	defer cancel()
	select {
	case <-h.shardsClosed:
		if slices.ContainsFunc(h.disks.all(), (*slot).hangs) {
			_ = ashlar.Sleep(limit, hangingWait)
			return
		}
	case <-limit.Done():
	}
	<-limit.Done()
}

// mayKeepWaiting returns why a host whose stores wait for space must end, or nil.
func (h *Host) mayKeepWaiting(started bool) error {
	since := h.state.Waiting()
	if since.IsZero() {
		return nil
	}
	if started && time.Since(since) >= handOverAfter && len(h.place.Map().Hosts) >= handOverHosts {
		return errors.New("the volume is full: the daemon ends, so that other hosts lead its metadata shards, and its next start waits for free space")
	}
	return nil
}

// abandon ends a stop that is overdue. Unless ctx has ended, the host has stopped by itself for a cause.
func (h *Host) abandon(ctx context.Context, ended <-chan error, cause error) error {
	closed := make(chan struct{}) // once the disks that respond are, if another hangs
	go func() {                   // a start may still be running, and end during closeWait
		<-h.startEnded
		if h.disks != nil && h.disks.abandon() {
			close(closed)
		}
	}()
	select {
	case err := <-ended:
		if err != errDiscarded { // the disks may still be closing, so no other host may start in this process
			return err
		}
	case <-closed:
		h.log.Warn("the daemon ends although its stop is not complete, because a disk hangs")
	case <-time.After(closeWait):
		h.log.Warn("the daemon ends although its stop is not complete, probably because a disk or a damaged metadata store does not respond")
	}
	if ctx.Err() != nil {
		return nil
	}
	return fmt.Errorf("the stop is not complete: %w", cause) // wrapped, or Main would start a host beside this one
}

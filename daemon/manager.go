package daemon

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/systemd/notify"
)

// systemd waits four times TimeoutStopSec for a dead process that a hanging drive keeps in the kernel. So that
// limit is only stopGrace, and a daemon that is still stopping asks for more every extendEvery.
const stopGrace, extendEvery = 3 * time.Second, 500 * time.Millisecond

// extendFor is longer than any stop that makes progress. systemd then kills one that hangs.
const extendFor = abandonAfter + closeWait

// manager keeps systemd informed about the process, in which one host may follow another.
type manager struct {
	log      *slog.Logger
	host     atomic.Pointer[Host]
	stopping func() // nil until the service is ready
}

// show sets the line of status. The first one makes the service ready.
func (m *manager) show(status string) {
	if m.stopping != nil {
		notify.Status(m.log)(status)
		return
	}
	m.stopping = notify.Service(m.log, status, func() bool {
		h := m.host.Load()
		return h.serving.Load() == nil || h.beating() || h.waitsForSpace()
	})
}

// follow extends systemd's limit for extendFor from the end of ctx, or until the returned function is called.
func (m *manager) follow(ctx context.Context) (end func()) {
	running, cancel := context.WithCancel(context.Background())
	forget := context.AfterFunc(ctx, func() {
		keepExtending(running, func() { notify.Extend(m.log, stopGrace) })
	})
	return func() {
		forget()
		cancel()
		if m.stopping != nil {
			m.stopping()
		}
	}
}

func keepExtending(ctx context.Context, extend func()) {
	ctx, cancel := context.WithTimeout(ctx, extendFor)
	defer cancel()
	for ; ctx.Err() == nil; _ = ashlar.Sleep(ctx, extendEvery) {
		extend()
	}
}

package container

import (
	"context"
	"errors"
	"net"
	"slices"
	"time"

	"ashlar/tools/internal/setup"
)

// supervisor runs the services in this process. If one ends by itself, so does the process,
// and RunChild decides what follows.
type supervisor struct {
	run     func(ctx context.Context, service string) error
	fail    context.CancelCauseFunc
	running []supervised
}

// serviceStopped names a service that has ended by itself.
type serviceStopped string

func (s serviceStopped) Error() string { return "the " + string(s) + " service has stopped" }

type supervised struct {
	name string
	stop context.CancelFunc
	done chan error
}

func (s *supervisor) start(ctx context.Context, name string) error {
	if ctx.Err() != nil || slices.ContainsFunc(s.running, func(o supervised) bool { return o.name == name }) {
		return ctx.Err()
	}
	ctx, stop := context.WithCancel(context.WithoutCancel(ctx))
	done := make(chan error, 1)
	s.running = append(s.running, supervised{name, stop, done})
	go func() {
		err := s.run(ctx, name)
		switch {
		case ctx.Err() == nil:
			s.fail(errors.Join(serviceStopped(name), err))
			err = nil
		case errors.Is(err, context.Canceled):
			err = nil
		}
		done <- err
	}()
	awaitListener(ctx, name)
	return nil
}

// listenerWait bounds awaitListener: a daemon may need its peers, or rebuild an index.
const listenerWait = 2 * time.Second

// awaitListener saves the next service the back-off after a rejected connection.
func awaitListener(ctx context.Context, name string) {
	port := map[string]int{setup.PlacementService.Name: setup.UsualPorts.Placement, setup.DaemonService.Name: setup.UsualPorts.Daemon}[name]
	if port == 0 {
		return
	}
	_ = setup.Await(ctx, listenerWait, name, func() error { // without it, the start is only slower
		conn, err := net.DialTimeout("tcp", hostPort("127.0.0.1", port), listenerWait)
		if err == nil {
			conn.Close()
		}
		return err
	})
}

// stop ends the services in the reverse order of their start, so that requests in flight finish.
func (s *supervisor) stop() (err error) {
	for _, one := range slices.Backward(s.running) {
		one.stop()
		err = errors.Join(err, <-one.done)
	}
	return err
}

package setup

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

// supervisor runs the services in this process. If one ends by itself, so does the container,
// and the restart policy of its runtime applies.
type supervisor struct {
	run     func(ctx context.Context, service string) error
	fail    context.CancelCauseFunc
	running []supervised
}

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
			s.fail(errors.Join(fmt.Errorf("the %s service has stopped", name), err))
			err = nil
		case errors.Is(err, context.Canceled):
			err = nil
		}
		done <- err
	}()
	return nil
}

// stop ends the services in the reverse order of their start, so that requests in flight finish.
func (s *supervisor) stop() (err error) {
	for _, one := range slices.Backward(s.running) {
		one.stop()
		err = errors.Join(err, <-one.done)
	}
	return err
}

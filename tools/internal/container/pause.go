package container

import (
	"context"
	"slices"
	"sync"
	"time"

	"ashlar"
)

const (
	pauseLease   = time.Minute
	pauseRenewal = 5 * time.Second
	// resumeTime bounds the start of the services after a pause.
	resumeTime = 5 * time.Minute
)

// renewPause keeps the containers paused until stop is called.
func (r *Running) renewPause(ctx context.Context, peers []string) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var all sync.WaitGroup
	for _, peer := range peers {
		all.Go(func() {
			for ashlar.Sleep(ctx, pauseRenewal) == nil {
				r.ask(ctx, peer, nil) // the next instruction finds a container whose lease has ended
			}
		})
	}
	return func() { cancel(); all.Wait() }
}

// endAbandonedPause releases a paused container whose lease has ended.
func (c *container) endAbandonedPause() {
	held := c.Record.Container.Hold
	if held != nil && held.Paused && time.Since(*c.lastAsked.Load()) > pauseLease && c.take(instruction{Do: instructionRelease}) {
		c.Say("S3 starts again, because `ashlar container restore` was interrupted. It has changed nothing in this container.")
	}
}

// resuming reports whether a pause has just ended, so that the store may be about to serve again.
func (s survey) resuming() bool {
	return slices.ContainsFunc(s.all, func(c standing) bool { return time.Since(c.Resumed) < resumeTime })
}

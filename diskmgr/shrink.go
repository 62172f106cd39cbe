package diskmgr

import (
	"context"
	"time"

	"ashlar"
	"ashlar/diskmgr/internal/packed"
)

const (
	// shrinkAfter lets new writes take the freed slots, which saves moving others there.
	shrinkAfter = 5 * time.Second
	// A file is shortened when it can lose slackMin and a share of its content.
	slackMin, slackShare = 4 * ashlar.MiB, 8
	// Writes wait for each step, so the pause after it is shrinkRest times as long.
	shrinkRest = 4
	// shrinkAtClose bounds the work for a backup that may follow the stop.
	shrinkAtClose = time.Second
)

// shrinker shortens a packed file after discards, and when it is closed.
type shrinker struct {
	file      *packed.File
	space     *Space
	discarded chan struct{} // of capacity 1
	stop      context.CancelFunc
	ended     chan struct{} // closed by run
}

func startShrinker(file *packed.File, space *Space) *shrinker {
	ctx, stop := context.WithCancel(context.Background())
	s := &shrinker{file: file, space: space, discarded: make(chan struct{}, 1), stop: stop, ended: make(chan struct{})}
	go s.run(ctx)
	return s
}

func (s *shrinker) wake() {
	select {
	case s.discarded <- struct{}{}:
	default:
	}
}

func (s *shrinker) run(ctx context.Context) {
	defer close(s.ended)
	for ctx.Err() == nil || len(s.discarded) > 0 {
		select {
		case <-ctx.Done():
		case <-s.discarded:
			_ = ashlar.Sleep(ctx, shrinkAfter)
			s.shrink(ctx)
		}
	}
	if s.file.Trim() {
		s.shrink(ctx)
	}
}

// shrink leaves a failure to the next discard. The disk's own I/O reports a device that has failed.
func (s *shrinker) shrink(ctx context.Context) {
	slack, used := s.file.Slack()
	if slack < max(slackMin, used/slackShare) {
		return
	}
	for left := shrinkAtClose; slack > 0 && left > 0; slack, _ = s.file.Slack() {
		began := time.Now()
		if u, err := s.space.usage(); err != nil || u.free < forStart+packed.MovesMax*packed.ChunkBytes || s.file.Shrink() != nil {
			return
		}
		took := time.Since(began)
		if ashlar.Sleep(ctx, shrinkRest*took) != nil {
			left -= took
		}
	}
}

// close does not wait for a device that hangs. Closing that ends the goroutine.
func (s *shrinker) close() {
	s.stop()
	_ = ashlar.SleepUnless(context.Background(), 3*shrinkAtClose, s.ended)
}

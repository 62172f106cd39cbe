package main

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

// The values of a campaign's queue, which the list explains.
const (
	queueFirst      = ""
	queueSecond     = "second"
	queueBackground = "background"
	queueAlone      = "alone"
)

var concurrentQueues = []string{queueFirst, queueSecond, queueBackground}

// runner runs campaigns, and saves each outcome.
type runner struct {
	options
	values map[string]string
	ready  []campaign
	mu     struct {
		sync.Mutex
		out      io.Writer
		progress *progress
		started  int
		counted  time.Time // until when progress has the elapsed time
	}
}

// runQueues lets some campaigns compute while others wait, and then runs those that need an idle machine.
func (r *runner) runQueues(ctx context.Context, out io.Writer, p *progress) error {
	r.mu.out, r.mu.progress, r.mu.counted = out, p, time.Now()
	group, groupCtx := errgroup.WithContext(ctx)
	for _, queue := range concurrentQueues {
		group.Go(func() error { return r.runQueue(groupCtx, queue) })
	}
	if err := group.Wait(); err != nil {
		return err
	}
	return r.runQueue(ctx, queueAlone)
}

func (r *runner) runQueue(ctx context.Context, queue string) error {
	for _, c := range r.ready {
		if c.Queue != queue || ctx.Err() != nil {
			continue
		}
		r.announce(c)
		if err := r.record(c, c.run(ctx, r.options, r.values)); err != nil {
			return err
		}
	}
	return nil
}

func (r *runner) announce(c campaign) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.started++
	fmt.Fprintf(r.mu.out, "%d of %d: %s: %s\n", r.mu.started, len(r.ready), c.Name, c.Command)
}

func (r *runner) record(c campaign, last outcome) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := r.mu.progress
	if p.Commit != uncommitted && commitOf(r.root) != p.Commit {
		return fmt.Errorf("the source changed while %s ran: return to %s, and continue", c.Name, p.Commit)
	}
	fmt.Fprintf(r.mu.out, "  %s: %s after %v\n", c.Name, last.Result, last.Took)
	p.record(c.Name, last)
	p.Elapsed += time.Since(r.mu.counted)
	r.mu.counted = time.Now()
	return p.save(r.logs)
}

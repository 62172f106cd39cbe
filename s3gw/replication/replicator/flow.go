package replicator

import (
	"context"
	"sync"
	"time"

	"ashlar"
	"ashlar/s3gw/internal/replication/transfer"
)

const (
	// flowEvery is how often a lane saves its progress during a batch, and flowFor how long a flow counts then.
	flowEvery, flowFor = 2 * time.Second, 30 * time.Second
)

// flow is how a lane's transfers advance. Its Done is the part of the lag that the running batch has sent.
type flow struct {
	transfer.Reading
	At time.Time
}

// flowOf returns the flow to save with a progress. It is zero while nothing moves, so an idle lane saves nothing.
func (l *lane) flowOf(p *progress) flow {
	reading := l.meter.Read()
	if before := l.doneBefore.Load(); before != nil {
		reading.Done -= *before
	} else {
		reading.Done = 0
	}
	if reading == (transfer.Reading{}) || p.lag().Objects == 0 {
		return flow{}
	}
	return flow{reading, time.Now()}
}

// reportFlow saves the flow and the open uploads of a batch, until stop is called.
func (l *lane) reportFlow(ctx context.Context) (stop func()) {
	l.doneBefore.Store(new(l.meter.Read().Done))
	running, cancel := context.WithCancel(ctx)
	var reporter sync.WaitGroup
	reporter.Go(func() {
		for ashlar.Sleep(running, flowEvery) == nil {
			_ = l.save(ctx, nil, func(*progress) {}) // a failure must not interrupt the transfers
		}
	})
	return func() {
		cancel()
		reporter.Wait()
		l.doneBefore.Store(nil)
	}
}

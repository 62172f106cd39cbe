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

// flow is how a lane's transfers advance. Its Done is the part of the lag that the batches of the window have sent.
type flow struct {
	transfer.Reading
	At time.Time
}

// flowOf returns the flow to save with a progress. It is zero while nothing moves, so an idle lane saves nothing.
func (l *lane) flowOf(p *progress) flow {
	reading := l.meter.Read()
	reading.Done -= l.doneSaved.Load()
	if reading == (transfer.Reading{}) || p.lag().Objects == 0 {
		return flow{}
	}
	return flow{reading, time.Now()}
}

// reportFlow saves the flow and the open uploads until pauseFlow or endFlow is called.
func (l *lane) reportFlow(ctx context.Context) {
	if l.stopFlow != nil {
		return
	}
	running, cancel := context.WithCancel(ctx)
	var reporter sync.WaitGroup
	reporter.Go(func() {
		for ashlar.Sleep(running, flowEvery) == nil {
			_ = l.save(ctx, nil, func(*progress) {}) // a failure must not interrupt the transfers
		}
	})
	l.stopFlow = func() {
		cancel()
		reporter.Wait()
	}
}

func (l *lane) pauseFlow() {
	if l.stopFlow != nil {
		l.stopFlow()
		l.stopFlow = nil
	}
}

func (l *lane) endFlow() {
	l.pauseFlow()
	l.doneSaved.Store(l.meter.Read().Done)
}

// transfers are those of the running jobs. A key has one such job at most.
type transfers struct {
	mu    sync.Mutex
	byKey map[string][]*transfer.Transfer
}

func (ts *transfers) add(key string, t *transfer.Transfer) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if ts.byKey == nil {
		ts.byKey = map[string][]*transfer.Transfer{}
	}
	ts.byKey[key] = append(ts.byKey[key], t)
}

// end forgets the transfers of a key, and returns what the meter has counted for them.
func (ts *transfers) end(key string) (bytes int64) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	for _, t := range ts.byKey[key] {
		bytes += t.Done()
	}
	delete(ts.byKey, key)
	return bytes
}

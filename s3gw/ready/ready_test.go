package ready

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/placement/topology"
)

// cluster is what a Watcher asks.
type cluster struct {
	m       atomic.Pointer[topology.Map]
	quorum  atomic.Pointer[error]
	keys    atomic.Pointer[error]
	silent  atomic.Int32 // so many shards do not respond, from the first
	started atomic.Int32
	asked   atomic.Int32
	log     logBuffer
}

// logBuffer is a log that the test reads while a Watcher writes it.
type logBuffer struct {
	mu   sync.Mutex
	text string
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.text += string(p)
	return len(p), nil
}

// take returns what was written since the last call.
func (b *logBuffer) take() (text string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	text, b.text = b.text, ""
	return text
}

func (c *cluster) watch(t *testing.T) *Watcher {
	w := New(Config{
		Maps: c.m.Load, Placement: []string{"10.0.0.1:7102", "10.0.0.2:7102"}, First: func() { c.started.Add(1) },
		Log: slog.New(slog.NewTextHandler(&c.log, nil)),
		Quorum: func(context.Context) error {
			if err := c.quorum.Load(); err != nil {
				return *err
			}
			return nil
		},
		Keys: func(context.Context) error {
			if err := c.keys.Load(); err != nil {
				return *err
			}
			return nil
		},
		Shard: func(ctx context.Context, shard ashlar.ShardID) error {
			c.asked.Add(1)
			for int32(shard) < c.silent.Load() { // the real client repeats the call too
				if err := ashlar.Sleep(ctx, 70*time.Millisecond); err != nil {
					return err
				}
			}
			return nil
		},
	})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); w.Run(ctx) }()
	t.Cleanup(func() { cancel(); <-done })
	return w
}

func (c *cluster) says(t *testing.T, want ...string) {
	t.Helper()
	log := c.log.take()
	for _, s := range want {
		if !strings.Contains(log, s) {
			t.Errorf("%q is not in the log:\n%s", s, log)
		}
	}
}

func formed() *topology.Map {
	return &topology.Map{Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, 4), Hosts: make([]topology.Host, 3)}
}

// TestFromNothingToServing: each thing that a gateway waits for is named, with where it
// was looked for and what to do.
func TestFromNothingToServing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{}
		unreachable := errors.New("connection refused")
		c.quorum.Store(&unreachable)
		c.silent.Store(4)
		w := c.watch(t)
		time.Sleep(4 * time.Second)
		if log := c.log.take(); log != "" {
			t.Errorf("a start that takes seconds is nobody's business: %s", log)
		}
		time.Sleep(2 * time.Second)
		c.says(t, "s3gw-no-quorum", "10.0.0.1:7102 10.0.0.2:7102", "connection refused", "gateway.toml")
		time.Sleep(50 * time.Second)
		if log := c.log.take(); log != "" {
			t.Errorf("it repeats itself: %s", log)
		}
		time.Sleep(15 * time.Second)
		c.says(t, "s3gw-no-quorum")
		c.quorum.Store(nil)
		time.Sleep(2 * time.Second)
		c.says(t, "s3gw-not-formed", "0 hosts", "ashlar status")
		c.m.Store(formed())
		time.Sleep(8 * time.Second)
		c.says(t, "s3gw-no-hosts", "listen-rpc")
		if w.Ready() || c.started.Load() != 0 {
			t.Error("ready without a shard that answers")
		}
		c.keys.Store(new(errors.New("not sealed yet")))
		c.silent.Store(3)
		time.Sleep(5 * time.Second)
		c.says(t, "s3gw-no-keys", "not sealed yet")
		if w.Ready() {
			t.Error("ready without its keys")
		}
		c.keys.Store(nil)
		time.Sleep(5 * time.Second)
		c.says(t, "the gateway serves")
		if !w.Ready() || c.started.Load() != 1 {
			t.Errorf("one shard answers: ready %v, started %d times", w.Ready(), c.started.Load())
		}
	})
}

// TestLostAndFound: an election is ridden out, a partition is not.
func TestLostAndFound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{}
		c.m.Store(formed())
		w := c.watch(t)
		time.Sleep(time.Second)
		if !w.Ready() {
			t.Fatal("not ready")
		}
		before := c.asked.Load()
		time.Sleep(10 * time.Second)
		if n := c.asked.Load() - before; n > 11 {
			t.Errorf("%d questions in 10 s to a cluster that is well", n)
		}
		c.silent.Store(4)
		time.AfterFunc(3*time.Second, func() { c.silent.Store(0) })
		for range 60 {
			time.Sleep(100 * time.Millisecond)
			if !w.Ready() {
				t.Fatal("given up for an election")
			}
		}
		c.silent.Store(4)
		time.Sleep(12 * time.Second)
		if w.Ready() {
			t.Error("ready while nothing answers")
		}
		c.says(t, "s3gw-no-hosts")
		c.silent.Store(0)
		time.Sleep(5 * time.Second)
		if !w.Ready() || c.started.Load() != 1 {
			t.Errorf("ready %v, started %d times", w.Ready(), c.started.Load())
		}
	})
}

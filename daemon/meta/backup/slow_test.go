package backup

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// forgetful is a host with one large row in each shard. It drops a pinned state after two idle minutes.
type forgetful struct {
	wire.Shards
	mu   sync.Mutex
	used map[ashlar.ShardID]time.Time
}

func (h *forgetful) Backup(_ context.Context, req wire.BackupRequest) (reply wire.BackupReply, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch req.Step {
	case wire.BackupPin:
		h.used[req.Shard] = time.Now()
	case wire.BackupRelease:
		delete(h.used, req.Shard)
	case wire.BackupExport:
		if time.Since(h.used[req.Shard]) > 2*time.Minute {
			return reply, ashlar.E("test", "", ashlar.Stale, nil)
		}
		h.used[req.Shard] = time.Now()
		if req.Start == nil {
			reply.Page = meta.ScanPage{Rows: []meta.Row{{Key: []byte("k"), Value: make([]byte, 2*ashlar.MiB)}}, Next: []byte("l")}
		}
	}
	return reply, nil
}

type slowWriter struct{ io.Writer }

func (w slowWriter) Write(p []byte) (int, error) {
	time.Sleep(5 * time.Minute)
	return w.Writer.Write(p)
}

func TestSlowBackupKeepsItsPins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, info, _ := image(t)
		host := &forgetful{used: map[ashlar.ShardID]time.Time{}}
		var out bytes.Buffer
		_, err := Create(t.Context(), Cluster{
			Maps: func() *topology.Map { return info.Map },
			Dial: func(ashlar.HostID) (wire.Shards, error) { return host, nil },
		}, slowWriter{&out})
		if err != nil {
			t.Fatal(err)
		}
		if got, err := Read(&out, Visitor{}); err != nil || got.Rows != 2 || len(host.used) > 0 {
			t.Errorf("%d rows, %d pins left: %v", got.Rows, len(host.used), err)
		}
	})
}

// electing is a quorum that has no leader until then.
type electing struct {
	Place
	until time.Time
}

func (q electing) Restore(context.Context, ashlar.ID, ashlar.ID, time.Time, *topology.Map) error {
	if time.Now().Before(q.until) {
		return ashlar.E("test", "", ashlar.Unavailable, nil)
	}
	return nil
}

func TestRestoreWaitsForALeader(t *testing.T) {
	for election, want := range map[time.Duration]string{10 * time.Second: "adopted", time.Hour: "start its members"} {
		synctest.Test(t, func(t *testing.T) {
			file, _, _ := image(t)
			open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(file)), nil }
			_, err := Restore(t.Context(), electing{until: time.Now().Add(election)}, nil, open, func() error { return errors.New("adopted") })
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("an election of %v: %v", election, err)
			}
		})
	}
}

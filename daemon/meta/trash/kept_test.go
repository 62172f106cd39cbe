package trash

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ashlar"
)

func TestKeptEntriesAreNoFailuresAndDelayNoOthers(t *testing.T) {
	b := newBench(t)
	b.limit.SetLimit(1e9)
	var log strings.Builder
	b.Log = slog.New(slog.NewTextHandler(&log, nil))
	var looks atomic.Int64
	b.MayFree = func(_ context.Context, _ ashlar.BucketID, key string) error {
		if key != "lost" {
			return nil
		}
		looks.Add(1)
		return ashlar.E("free", key, ashlar.Busy, errors.New("it is unreadable"))
	}
	settle := func() {
		for b.round(t.Context()) {
		}
	}
	const kept = rowsPerPage*pagesPerPass + 10
	for i := range kept {
		b.throw(t, 1, "lost", 2*time.Hour-time.Duration(i), extents(1, 1))
	}
	for i := 1; i <= 2; i++ { // the clock stands still, so nothing waits for a pause
		b.throw(t, 1, "readable", 2*time.Hour-time.Duration(i)*time.Minute, extents(1, 1))
		settle()
		if b.disks.deleted["readable"] != i {
			t.Fatalf("entry %d waits behind those that are kept", i)
		}
	}
	const pages = pagesPerPass + 1 // the entries of a key in one page share a look
	if looks.Load() != pages || b.disks.deleted["lost"] > 0 || b.Stats().Errors > 0 || log.Len() > 0 {
		t.Fatalf("%d looks at %d entries, deleted %v, %+v, log %q", looks.Load(), kept, b.disks.deleted, b.Stats(), &log)
	}
	b.MayFree, b.now = nil, b.now.Add(keptPause)
	settle()
	if b.disks.deleted["lost"] != kept {
		t.Errorf("%d of %d entries are freed after the pause", b.disks.deleted["lost"], kept)
	}
}

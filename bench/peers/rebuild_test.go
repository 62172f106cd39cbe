package peers

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"ashlar/bench/s3"
)

func TestRowsDuringARebuild(t *testing.T) {
	t.Parallel()
	a, b, other := newTestServer(t), newTestServer(t), newTestServer(t)
	o := quick(a.describe("slow"), b.describe("fast"), other.describe("remote"))
	o.Rounds, o.RebuildBytes = 1, 5000
	o.Rows = []Row{{Operation: s3.Put, ObjectBytes: 1000, Concurrent: 2, Rebuild: true}}
	var rebuilding atomic.Bool
	a.spoil = func(_ http.ResponseWriter, r *http.Request) bool {
		if r.Method == "PUT" && strings.Contains(r.URL.Path, "/put/") != rebuilding.Load() {
			t.Errorf("PUT %s, while rebuilding is %v", r.URL.Path, rebuilding.Load())
		}
		return false
	}
	o.Servers[0].DuringRebuild = func(_ context.Context, turn func()) (Rebuild, error) {
		if n := a.left(); n != 1+5 {
			t.Errorf("the disk fails with %d buckets and objects stored, want 1 and 5", n)
		}
		rebuilding.Store(true)
		defer rebuilding.Store(false)
		turn()
		return Rebuild{Seconds: 12, TurnBytes: 2 << 20, LeftBytes: 1 << 20}, nil
	}
	o.Servers[1].DuringRebuild = func(_ context.Context, turn func()) (Rebuild, error) {
		turn()
		return Rebuild{}, errors.New("it ended early")
	}
	c, err := Run(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	turns := c.Rows[0].Turns
	if failed, _ := c.Failures(); failed != 1 || turns[0][0].Report == nil || turns[1][0].Report != nil || other.puts+a.left()+b.left() != 0 {
		t.Errorf("%d turns failed: %+v", failed, turns)
	}
	for _, want := range []string{"slow: the rebuild took 12.0 s; the new disk got 2 MiB during the turn, and 1 MiB after", "fast: 1 of 1 turns failed: it ended early", "remote: not measured: the command did not start it"} {
		if n := strings.Count(printed(t, c), want); n != 2 {
			t.Errorf("%q is there %d times, want it in the table and on the page", want, n)
		}
	}
}

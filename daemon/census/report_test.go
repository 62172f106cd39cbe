package census

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

func TestEachFailureOfACheckIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newObjects(t)
		o.add("a")
		o.down = true
		first := o.heartbeats(20, &health.CheckRequest{})
		later := o.heartbeats(60, &health.CheckRequest{})
		if first.Failed.IsZero() || !later.Failed.After(first.Failed) {
			t.Errorf("the failures are of %v and %v", first.Failed, later.Failed)
		}
	})
}

// beats returns the report of a leader after a minute in which a check is wanted.
func beats(c *Census) (r *health.Check) {
	for range 60 {
		r = c.Report(&health.CheckRequest{})
		time.Sleep(time.Second)
	}
	return r
}

func TestAResultThatCannotBeStoredIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newObjects(t)
		rows := &failingStore{Store: o.store}
		rows.commits.Store(true)
		c := o.another(t.Context(), func(cfg *Config) {
			cfg.Store = rows
			cfg.Leads = func() bool { return true }
		})
		if r := beats(c); !strings.Contains(r.Error, "cannot be stored") || r.Failed.IsZero() {
			t.Errorf("while commits fail: %+v", r)
		}
		rows.commits.Store(false)
		if r := beats(c); r.Error != "" {
			t.Errorf("afterwards: %+v", r)
		}
	})
}

func TestOnlyACheckThatAdvancesCountsSteps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newObjects(t)
		o.m.Shards = o.m.Shards[:1]
		o.m.Hosts = []topology.Host{*o.m.Host(2)} // so that it sorts the rows itself
		o.publish()
		next := make(chan struct{}, 1)
		c := o.another(t.Context(), func(cfg *Config) {
			cfg.Leads = func() bool { return true }
			cfg.Rows = func(ctx context.Context, _ []ashlar.ShardID, fn func(ashlar.BucketID, string, []ashlar.Extent) error) error {
				for {
					select {
					case <-next:
						_ = fn(ashlar.BucketID{}, "k", nil)
					case <-ctx.Done():
						return ctx.Err()
					}
				}
			}
		})
		first := beats(c)
		if r := beats(c); !r.Running || r.Steps != first.Steps || r.Steps == 0 {
			t.Errorf("a scan hangs: %+v after %+v", r, first)
		}
		next <- struct{}{}
		if r := beats(c); r.Steps == first.Steps {
			t.Errorf("a row was read: %+v", r)
		}
	})
}

package journaling

import (
	"context"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/internal/stall"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

func TestADiskIsReportedUntilItIsCompared(t *testing.T) {
	withJournal(t, 1, 3, func(r *rig) {
		want := func(step string, want bool, disk ashlar.DiskID) {
			r.Helper()
			if r.w.Comparing([]ashlar.DiskID{disk}) != want {
				r.Errorf("%s: comparing is %t", step, !want)
			}
		}
		r.self = 1
		release := r.hold("describe")
		r.restart()
		want("after a start", true, diskID(0))
		release()
		sleep(sec)
		want("after the first comparison", false, diskID(0))
		want("a disk that the map lacks", true, diskID(9))

		r.editMap(func(m *topology.Map) { m.Disks[0].State = topology.DiskFailed })
		want("offline", false, diskID(0))
		r.fail("get claim", errFault)
		r.editMap(func(m *topology.Map) {
			m.Disks[0].State, m.Disks[0].Since, m.Disks[0].Doubt = topology.DiskUp, time.Now(), m.Epoch
		})
		want("listed, but the shard does not respond", true, diskID(0))
		r.heal()
		sleep(time.Minute)
		want("the shard responds", false, diskID(0))

		r.watch()
		r.editMap(func(*topology.Map) {})
		sleep(time.Hour)
		r.wantAt("describe")
		r.hold("describe")
		r.editMap(func(m *topology.Map) { m.Disks[0].Doubt = 0 })
		want("the end of a doubt", false, diskID(0))
	})
}

func TestAComparisonThatFailsNamesItsCause(t *testing.T) {
	for call, cause := range map[string]string{"describe": "disk ", "get claim": "metadata shard 1 "} {
		withJournal(t, 1, 3, func(r *rig) {
			r.self = 1
			r.restart()
			sleep(time.Minute)
			r.fail(call, errFault)
			r.editMap(func(m *topology.Map) { m.Disks[0].Since = time.Now() })
			sleep(stall.Limit + 2*time.Minute)
			if got := r.w.ComparingFailure(); !strings.HasPrefix(got, cause) {
				r.Errorf("%s fails: %q", call, got)
			}
			r.heal()
			sleep(2 * time.Minute)
			if got := r.w.ComparingFailure(); got != "" {
				r.Errorf("%s works again: %q", call, got)
			}
		})
	}
}

// allDisks lists the disks of a cluster as those of one host.
type allDisks struct{ diskHost }

func (h allDisks) ListPieces(ctx context.Context, req wire.ListRequest) (all []wire.DiskList, _ error) {
	for h.disk = range h.c.pieces {
		lists, err := h.diskHost.ListPieces(ctx, req)
		if err != nil {
			return nil, err
		}
		all = append(all, lists...)
	}
	return all, nil
}

func (h allDisks) DescribePiece(ctx context.Context, at wire.PieceRange) (wire.Piece, error) {
	h.disk = int(at.Index) // copy i is on disk i
	return h.diskHost.DescribePiece(ctx, at)
}

func (h allDisks) GetPiece(ctx context.Context, at wire.PieceRange, b []byte) error {
	h.disk = int(at.Index)
	return h.diskHost.GetPiece(ctx, at, b)
}

func TestAHostReadsItsDisksInParallelAndFewCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const stripes = 300
		c := newCluster(t)
		c.editMap(func(m *topology.Map) { m.Disks[1].Host, m.Disks[2].Host = 1, 1 })
		for n := range uint32(stripes) {
			c.plant(journal.Stream{Session: 1}.Key(), n, uint64(n), 0, 1, 2)
		}
		cfg := c.config()
		cfg.Self = 1
		cfg.Counters = func(ashlar.HostID) (wire.Pieces, error) { return allDisks{diskHost{c: c}}, nil }
		cfg.Dial = func(ashlar.HostID) (wire.Pieces, error) { return allDisks{diskHost{c: c}}, nil }
		c.delay("describe", sec)
		in := &inspection{cfg: &cfg, listed: &sync.Map{}, found: map[ashlar.ShardID]*traces{}}
		began := time.Now()
		err := in.list(t.Context(), c.current())
		took, reads := time.Since(began), len(c.called("describe"))
		if err != nil || took > stripes/2*sec || reads > stripes*3/2 || in.found[0].indexes[1] != stripes-1 {
			t.Errorf("%d reads in %v have found %v: %v", reads, took, in.found[0].indexes, err)
		}
	})
}

// The restore of a backup leaves such journals, of the shards that were added after the backup.
func TestAJournalThatTheMapLacksIsReportedOnlyOnceItsShardIsAdded(t *testing.T) {
	withJournal(t, 1, 3, func(r *rig) {
		want := func(step string, want bool) {
			r.Helper()
			sleep(time.Minute)
			if r.w.Comparing([]ashlar.DiskID{diskID(0)}) != want {
				r.Errorf("%s: comparing is %t", step, !want)
			}
		}
		shards := r.current().Shards
		r.stop()
		r.editMap(func(m *topology.Map) { m.Shards = shards[:1] })
		r.self = 1
		r.start()
		want("the map lacks the shard", false)
		r.fail("get claim", errFault)
		r.editMap(func(m *topology.Map) { m.Shards = shards })
		want("the added shard does not respond", true)
		r.heal()
		sleep(time.Minute)
		want("the added shard responds", false)
	})
}

func TestOnlyALastingFailureIsReportedDuringALongListing(t *testing.T) {
	for failing, want := range map[time.Duration]bool{time.Minute: false, 8 * time.Minute: false, 15 * time.Minute: true} {
		withJournal(t, 1, 3, func(r *rig) {
			r.self = 1
			r.restart()
			sleep(time.Minute)
			for n := range uint32(2000) {
				r.plant(journal.Stream{Shard: 9, Session: 1}.Key(), n, uint64(n), 0)
			}
			r.fail("describe", errFault)
			r.editMap(func(m *topology.Map) { m.Disks[0].Since = time.Now() })
			sleep(failing)
			r.heal()
			r.delay("describe", sec)
			for minute := range 20 {
				sleep(time.Minute)
				if got := r.w.ComparingFailure(); (got != "") != want {
					r.Errorf("%d minutes after failures for %v: %q", minute+1, failing, got)
				}
			}
		})
	}
}

func TestAComparisonThatHangsIsReported(t *testing.T) {
	withJournal(t, 1, 3, func(r *rig) {
		r.self = 1
		r.restart()
		sleep(time.Minute)
		released := make(chan struct{})
		r.inject("describe", func(context.Context, call) error { <-released; return nil })
		r.editMap(func(m *topology.Map) { m.Disks[0].Since = time.Now() })
		sleep(stall.Limit + time.Minute)
		if r.w.ComparingFailure() == "" {
			r.Error("nothing is reported")
		}
		close(released)
		sleep(time.Hour)
		if got := r.w.ComparingFailure(); got != "" {
			r.Errorf("after the comparison: %q", got)
		}
	})
}

func TestAReplacedReplicaThatCannotBeComparedIsReported(t *testing.T) {
	withJournal(t, 1, 3, func(r *rig) {
		m := &topology.Map{Epoch: 2, NextReplica: 3, Hosts: []topology.Host{{ID: 1}, {ID: 2}}, Groups: make([]topology.Group, 1)}
		m.Shards = []topology.Shard{{}, {Replicas: []topology.Replica{{ID: 2, Host: 2}}}}
		r.host.Update(m)
		sleep(stall.Limit + 3*time.Minute)
		if got := r.w.ComparingFailure(); !strings.HasPrefix(got, "metadata shard 1 cannot be compared with its replaced replica") {
			r.Errorf("with %d replaced replicas: %q", len(r.host.Retired()), got)
		}
	})
}

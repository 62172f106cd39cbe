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
	"ashlar/placement/health"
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

// diskStates has what the map can say of a disk. It does not show that a disk is full.
var diskStates = map[string]topology.Disk{
	"up":                    {},
	"draining":              {Drain: true},
	"slow or failing":       {LastResort: true},
	"read-only or hanging":  {State: topology.DiskFailed, LastResort: true},
	"mostly lost":           {State: topology.DiskFailed, LastResort: true, MostlyLost: true},
	"read-only and out":     {State: topology.DiskOut, LastResort: true},
	"replaced, as a source": {State: topology.DiskOut, LastResort: true, Drain: true},
	"failed":                {State: topology.DiskFailed},
	"out":                   {State: topology.DiskOut},
}

// setDisk changes the state of disk 5 as the quorum does: Since follows only State.
func (r *rig) setDisk(to topology.Disk) {
	sleep(sec)
	r.editMap(func(m *topology.Map) {
		d := &m.Disks[5]
		if d.State != to.State {
			d.Since = time.Now()
		}
		d.State, d.Drain, d.LastResort, d.MostlyLost = to.State, to.Drain, to.LastResort, to.MostlyLost
	})
}

// plantOtherHistory gives disk 5 a session that the shard does not know.
func (r *rig) plantOtherHistory() { r.plant(r.changesOf(r.session()+999), 0, 1, 5) }

func TestADiskThatReturnsIsComparedInEveryStateThatServesReads(t *testing.T) {
	for first, before := range diskStates {
		for second, after := range diskStates {
			t.Run(first+", then "+second, func(t *testing.T) {
				withJournal(t, 1, 3, func(r *rig) {
					r.self = 6
					r.setDisk(before)
					r.restart()
					sleep(time.Minute)
					r.setDisk(topology.Disk{State: max(before.State, topology.DiskFailed)})
					r.plantOtherHistory()
					release := r.hold("describe")
					r.setDisk(after)
					readable, comparing := r.current().Readable(5), r.w.Comparing([]ashlar.DiskID{diskID(5)})
					release()
					sleep(time.Minute)
					if stopped := r.term.Forked(); comparing != readable || stopped != readable {
						t.Errorf("readable is %t, but comparing is %t, and stopped is %t", readable, comparing, stopped)
					}
				})
			})
		}
	}
}

func TestAStartComparesADiskInEveryState(t *testing.T) {
	for name, state := range diskStates {
		t.Run(name, func(t *testing.T) {
			withJournal(t, 1, 3, func(r *rig) {
				r.setDisk(state)
				r.plantOtherHistory()
				r.restart()
				sleep(time.Minute)
				r.wantState(health.JournalNewer)
			})
		})
	}
}

// A recovery waits for the end of this report, because the host compares the recovered shard too.
func TestADiskThatHasStoppedAShardIsStillReported(t *testing.T) {
	withJournal(t, 1, 3, func(r *rig) {
		r.self = 6
		r.restart()
		sleep(time.Minute)
		r.setDisk(diskStates["failed"])
		r.plantOtherHistory()
		r.setDisk(diskStates["up"])
		sleep(sec)
		if stopped, comparing := r.term.Forked(), r.w.Comparing([]ashlar.DiskID{diskID(5)}); !stopped || !comparing {
			r.Errorf("stopped is %t, and comparing is %t", stopped, comparing)
		}
	})
}

func TestADyingDiskIsReportedAndStopsNoShard(t *testing.T) {
	for _, name := range []string{"list", "describe", "read"} {
		for how, dying := range map[string]fault{
			"fails": func(context.Context, call) error { return errFault },
			"hangs": func(ctx context.Context, _ call) error { return ashlar.Sleep(ctx, time.Hour) },
		} {
			t.Run(name+" "+how, func(t *testing.T) {
				withJournal(t, 0, 3, func(r *rig) { // shard 0 records the comparison
					want := func(step string, reported bool) {
						t.Helper()
						sleep(stall.Limit + 3*time.Minute)
						r.put(step, "row")
						comparing, failure := r.w.Comparing([]ashlar.DiskID{diskID(5)}), r.w.ComparingFailure()
						if held := r.status().State.Held(); held || comparing != reported || (failure != "") != reported {
							t.Errorf("%s: held is %t, comparing is %t, and the failure is %q", step, held, comparing, failure)
						}
					}
					r.self = 6
					r.plant(r.changesOf(r.session()), 0, 0, 5)
					r.setDisk(diskStates["read-only or hanging"])
					r.inject(name, func(ctx context.Context, this call) error {
						if this.disk != 5 {
							return nil
						}
						return dying(ctx, this)
					})
					r.restart()
					want("dying", true)
					r.setDisk(diskStates["failed"])
					want("pulled", false)
				})
			})
		}
	}
}

func TestBadSectorsDoNotDelayTheComparison(t *testing.T) {
	for _, name := range []string{"describe", "read"} {
		withJournal(t, 1, 3, func(r *rig) {
			r.self = 6
			r.plant(r.changesOf(r.session()), 0, 0, 5)
			r.setDisk(diskStates["mostly lost"])
			r.fail(name, ashlar.E(name, "", ashlar.Corrupt, errFault), 5)
			r.restart()
			sleep(time.Minute)
			if r.w.Comparing([]ashlar.DiskID{diskID(5)}) || !r.w.Listed(diskID(5)) {
				r.Errorf("%s meets a bad sector, and the disk is not compared", name)
			}
		})
	}
}

func TestAComparisonThatFailsNamesItsCause(t *testing.T) {
	for call, cause := range map[string]string{"describe": "disk ", "get claim": "metadata shard 1 ", "get compared": "metadata shard 0 "} {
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

func TestADyingDiskHidesNothingOfAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.editMap(func(m *topology.Map) {
			m.Disks[0].State, m.Disks[0].LastResort, m.Disks[1].Host = topology.DiskFailed, true, 1
		})
		c.plant(journal.Stream{Session: 1}.Key(), 0, 7, 0, 1)
		c.plant(journal.Stream{Session: 1}.Key(), 1, 8, 0)
		cfg := c.config()
		cfg.Self = 1
		cfg.Counters = func(ashlar.HostID) (wire.Pieces, error) { return allDisks{diskHost{c: c}}, nil }
		cfg.Dial = cfg.Counters
		c.fail("read", errFault, 0)
		in := &inspection{cfg: &cfg, listed: &sync.Map{}, found: map[ashlar.ShardID]*traces{}}
		if err := in.list(t.Context(), c.current()); err == nil || in.found[0].indexes[1] != 7 {
			t.Errorf("found %v: %v", in.found[0].indexes, err)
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

//go:build integration

package simulation

// A recovery runs while the newest changes are offline, and no cluster map says so. They return later.

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/wire"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/store"
	"ashlar/tools/internal/recovery"
)

// requireJoin checks that the shard has stopped and stays so, and that a recovery names the loss and adds the objects.
func (h *histories) requireJoin(loss string) {
	h.wait(time.Minute)
	h.requireRolledBack("after the return")
	h.restartAll()
	h.wait(time.Minute)
	h.requireRolledBack("after a restart")
	if _, err := h.recoverWith(false); err == nil || !strings.Contains(err.Error(), loss) {
		h.t.Errorf("the loss is not named: %v", err)
	}
	if _, err := h.recoverWith(true); err != nil {
		h.t.Error(err)
	}
	h.wait(time.Minute)
	h.requireAll()
}

// leadAsVersion4 leaves the lineage as the import has written it, as a first session of version 4 does.
func (h *histories) leadAsVersion4() {
	h.wait(20 * time.Second)
	row, err := h.rows.Get(h.ctx, 0, journal.LineageKey())
	if err == nil {
		lineage := journal.DecodeLineage(row.Value)
		lineage[len(lineage)-1].To = 0
		err = h.rows.Commit(h.ctx, 0, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: []meta.Put{lineage.Row()}})
	}
	if err != nil {
		h.t.Error(err)
	}
}

// The server goes back with its disks, and its journal has gone on on added ones. Then it loses its metadata store.
func TestNewerJournalReturnsAfterAnImport(t *testing.T) {
	shape := Shape{Hosts: 1, Zones: 1, Disks: 2, Large: ashlar.Code{K: 1, M: 1}, Small: ashlar.Code{K: 1, M: 1}}
	importShard := func(h *histories) {
		server := h.hosts[0]
		h.power(server, 1)
		h.change(func() { server.eraseState(); h.wipe(server) })
		h.power(server, -1)
		h.wait(30 * time.Second)
		if _, err := h.recoverWith(true); err != nil {
			h.t.Error(err)
		}
	}
	importAll := func(h *histories) {
		var stream strings.Builder
		h.eraseQuorum()
		found, err := recovery.Examine(h.ctx, h.journal(h.disks[2:]...), recovery.Options{FS: vfs.NewMem()})
		if err == nil {
			err = found.WriteBackup(h.ctx, &stream)
		}
		if err == nil {
			err = h.restore(h.ctx, []byte(stream.String()))
		}
		if err != nil {
			h.t.Error(err)
		}
	}
	for name, test := range map[string]struct {
		restart     bool
		lost, later int
		recover     func(*histories)
	}{
		"same session":             {lost: 5, later: 2, recover: importShard},
		"later session":            {restart: true, lost: 5, recover: importShard},
		"checkpoints":              {lost: 150, later: 150, recover: importShard},
		"two imports":              {lost: 5, later: 2, recover: func(h *histories) { importShard(h); h.wait(20 * time.Second); importShard(h) }},
		"version 4":                {lost: 5, later: 2, recover: func(h *histories) { importShard(h); h.leadAsVersion4() }},
		"version 4, later session": {restart: true, lost: 5, recover: func(h *histories) { importShard(h); h.leadAsVersion4() }},
		"everything":               {lost: 5, later: 2, recover: importAll},
	} {
		t.Run(name, func(t *testing.T) {
			runHistories(t, shape, func(h *histories) {
				server, old := h.hosts[0], slices.Clone(h.disks)
				restore := h.imageOf(h.hosts, true, true)
				added := []*disk{h.addDisk(server, ""), h.addDisk(server, "")}
				h.wait(5 * time.Second)
				if _, _, err := h.operator.Drain(h.ctx, h.numbers(old), true); err != nil {
					t.Error(err)
				}
				h.wait(3 * time.Minute)
				if test.restart {
					h.restartAll()
					h.wait(20 * time.Second)
				}
				h.write("lost", test.lost)
				restore()
				h.change(func() { server.disks = old })
				h.power(server, -1)
				test.recover(h)
				h.wait(20 * time.Second)
				h.write("later", test.later)
				h.change(func() { server.disks = slices.Concat(old, added) })
				h.restartAll()
				h.requireJoin("second history")
			})
		})
	}
}

// The quorum and the journal go back to before a replica moved, and the host of the new one is offline during the recovery.
func TestUnlistedReplicaReturnsAfterARecovery(t *testing.T) {
	shape := Shape{Hosts: 4, Zones: 4, Disks: 1, Large: ashlar.Code{K: 1, M: 3}, Small: ashlar.Code{K: 1, M: 3}}
	for n := range 4 {
		oldReplica, lost := n&1 != 0, n&2 != 0
		t.Run(fmt.Sprintf("oldReplica=%t,lost=%t", oldReplica, lost), func(t *testing.T) {
			runHistories(t, shape, func(h *histories) {
				m := h.operator.Map()
				holder := func(i int) *host { return h.hostNamed(m.Host(m.Shards[0].Replicas[i].Host).Name) }
				wiped, lagging, from := holder(0), holder(1), holder(2)
				to := h.hosts[slices.IndexFunc(h.hosts, func(o *host) bool { return o != wiped && o != lagging && o != from })]
				restoreQuorum, restoreJournal := h.imageOf(nil, false, true), h.imageOfJournal()
				h.blockMaps(true)
				if _, _, _, err := h.operator.MoveReplica(h.ctx, 0, from.name, to.name); err != nil {
					t.Error(err)
				}
				h.wait(time.Minute)
				if !lost { // the snapshot that began the new replica's log would count as a change
					h.write("kept", 2)
					h.wait(time.Second)
				}
				h.power(lagging, 1)
				h.wait(15 * time.Second)
				if lost {
					h.write("lost", 10)
				} else {
					restoreJournal = func() {}
				}
				h.wait(2 * health.JournalLagMax)
				for _, one := range []*host{wiped, from, to} {
					h.power(one, 1)
				}
				h.change(func() {
					wiped.eraseState()
					if !oldReplica {
						lagging.eraseState()
						h.wipe(lagging)
					}
					h.wipe(wiped)
				})
				restoreJournal()
				restoreQuorum()
				h.blockMaps(false)
				for _, one := range []*host{wiped, lagging, from} {
					h.power(one, -1)
				}
				h.wait(time.Minute)
				if _, err := h.recoverWith(true); err != nil {
					t.Error(err)
				}
				h.wait(time.Minute)
				h.write("later", 3)
				h.power(to, -1)
				if lost {
					h.requireJoin("replaced replica on " + to.name)
				} else {
					h.wait(time.Minute)
					h.requireAll()
				}
				if sh := h.operator.Map().Shards[0]; len(sh.Replicas) != topology.ShardReplicas {
					t.Errorf("the shard has not healed: %+v", sh)
				}
			})
		})
	}
}

// Everything goes back to before a replica moved, except for that replica. The old ones serve without it.
func TestUnlistedReplicaStopsAnOlderShard(t *testing.T) {
	shape := Shape{Hosts: 4, Zones: 4, Disks: 1, Large: ashlar.Code{K: 1, M: 3}, Small: ashlar.Code{K: 1, M: 3}}
	for _, test := range []struct {
		offline bool
		writes  int
		// idle is the time until the power cut.
		idle time.Duration
	}{
		{false, 10, 2 * health.JournalLagMax}, {true, 10, 2 * health.JournalLagMax},
		{false, 10, time.Second}, {true, 10, time.Second}, {false, 1, time.Second}, {true, 1, time.Second},
		{false, 10, beforeFlush}, {true, 10, beforeFlush}, {false, 1, beforeFlush}, {true, 1, beforeFlush},
	} {
		t.Run(fmt.Sprintf("offline=%v,writes=%d,idle=%v", test.offline, test.writes, test.idle), func(t *testing.T) {
			runHistories(t, shape, func(h *histories) {
				m := h.operator.Map()
				var old []*host
				for _, r := range m.Shards[0].Replicas {
					old = append(old, h.hostNamed(m.Host(r.Host).Name))
				}
				to := h.hosts[slices.IndexFunc(h.hosts, func(o *host) bool { return !slices.Contains(old, o) })]
				restore, restoreJournal := h.imageOf(old, false, true), h.imageOfJournal()
				if _, _, _, err := h.operator.MoveReplica(h.ctx, 0, old[2].name, to.name); err != nil {
					t.Error(err)
				}
				h.wait(time.Minute)
				h.write("lost", test.writes)
				h.wait(test.idle)
				h.power(to, 1)
				restore()
				restoreJournal()
				for _, one := range old {
					h.power(one, -1)
				}
				h.startOperator()
				if test.offline {
					h.wait(time.Minute)
					h.write("later", 3)
				}
				h.power(to, -1)
				h.requireJoin("replaced replica on " + to.name)
			})
		})
	}
}

// beginSessionAt claims a session of shard 0 as a leader does whose clock shows another time.
func (h *histories) beginSessionAt(clock time.Time) {
	last, err := h.rows.Get(h.ctx, 0, journal.SessionRow(0).Key)
	if err != nil {
		h.t.Error(err)
		return
	}
	row, err := h.rows.Get(h.ctx, 0, journal.LineageKey())
	if err == nil {
		next := journal.Handover{From: journal.Mark{Session: binary.LittleEndian.Uint64(last.Value), Index: math.MaxUint64}, To: uint64(clock.UnixNano())}
		puts := []meta.Put{journal.SessionRow(next.To), append(journal.DecodeLineage(row.Value), next).Row()}
		err = h.rows.Commit(h.ctx, 0, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: puts})
	}
	if err != nil {
		h.t.Error(err)
	}
}

// onLine calls do when a line with some words is written.
type onLine struct {
	words string
	do    func()
}

func (w onLine) Write(b []byte) (int, error) {
	if strings.Contains(string(b), w.words) {
		w.do()
	}
	return len(b), nil
}

// interruptRecovery ends a recovery as soon as the cluster map makes the shard continue from a replica.
func (h *histories) interruptRecovery() {
	ctx, cancel := context.WithTimeout(h.ctx, 5*time.Minute)
	defer cancel()
	run := &recovery.Run{
		Place: h.operator, Hosts: h.operatorsHosts, WorkDir: h.dir, StartHosts: func() error { return nil },
		Out: onLine{"continues from its", cancel}, AcceptDataLoss: true,
	}
	if _, err := run.Recover(ctx, nil); !errors.Is(err, context.Canceled) {
		h.t.Errorf("the recovery was not interrupted: %v", err)
	}
}

// A recovery joins two histories while a disk with the end of one of them is offline.
func TestRestOfAJoinedHistoryReturns(t *testing.T) {
	shape := Shape{Hosts: 1, Zones: 1, Disks: 4, Large: ashlar.Code{K: 1, M: 2}, Small: ashlar.Code{K: 1, M: 2}}
	for n := range 12 {
		later, rest := []int{2, 150}[n%2], []string{"same session", "later session", "nothing"}[n/2%3]
		interrupted := n >= 6
		if interrupted && later == 2 { // the forgotten journal keeps its checkpoint, so the shard is imported
			continue
		}
		t.Run(fmt.Sprintf("later=%d,%s,interrupted=%t", later, rest, interrupted), func(t *testing.T) {
			runHistories(t, shape, func(h *histories) {
				seen, unseen := h.disks[2], h.disks[3]
				offline := func(by int, disks ...*disk) {
					for _, d := range disks {
						h.takeOffline(d, by)
					}
				}
				restore := h.imageOf(h.hosts, false, true)
				offline(1, h.disks[:2]...)
				h.wait(20 * time.Second)
				h.write("lost", 5)
				h.wait(2 * health.JournalLagMax)
				restoreSeen := h.imageOfDevice(seen)
				if rest == "later session" {
					h.restartAll()
					h.wait(20 * time.Second)
				}
				if rest != "nothing" {
					h.write("rest", 5)
				}
				restore()
				if rest != "nothing" {
					h.change(restoreSeen)
				}
				offline(-1, h.disks[:2]...)
				offline(1, seen, unseen)
				h.power(h.hosts[0], -1)
				h.wait(30 * time.Second)
				h.write("later", later)
				offline(-1, seen)
				h.wait(10 * time.Second)
				h.requireRolledBack("after the first return")
				if interrupted {
					h.interruptRecovery()
					h.restartAll()
					h.wait(30 * time.Second)
				}
				if _, err := h.recoverWith(true); err != nil {
					t.Error(err)
				}
				if _, err := h.s3.DeleteObject(h.ctx, bucket, "lost0", "", account, store.Conditions{}); err != nil {
					t.Error(err)
				}
				delete(h.want, "lost0")
				h.write("joined", 2)
				h.wait(time.Minute)
				if !h.serves() {
					t.Error("what the recovery has seen stops the shard again")
				}
				offline(-1, unseen)
				if rest == "nothing" {
					h.requireAll()
				} else {
					h.requireJoin("second history")
				}
				if _, err := h.s3.HeadObject(h.ctx, bucket, "lost0", ""); !notFound(err) {
					t.Errorf("a deleted object is back: %v", err)
				}
			})
		})
	}
}

// A recovery has stored its horizon, and has ended before it changed the cluster map.
func TestLeftoverHorizonDoesNotNarrowARollback(t *testing.T) {
	shape := Shape{Hosts: 1, Zones: 1, Disks: 4, Large: ashlar.Code{K: 1, M: 2}, Small: ashlar.Code{K: 1, M: 2}}
	runHistories(t, shape, func(h *histories) {
		offline := func(by int, disks []*disk) {
			for _, d := range disks {
				h.takeOffline(d, by)
			}
		}
		restore := h.imageOf(h.hosts, false, true)
		offline(1, h.disks[:2])
		h.wait(20 * time.Second)
		h.write("lost", 5)
		restore()
		offline(-1, h.disks[:2])
		offline(1, h.disks[2:])
		h.power(h.hosts[0], -1)
		h.wait(30 * time.Second)
		h.write("later", 2)
		offline(-1, h.disks[2:])
		h.wait(10 * time.Second)
		h.requireRolledBack("after the return")
		survivor := h.operator.Map().Shards[0].Replicas[0]
		sawNothing := append(binary.LittleEndian.AppendUint64(nil, uint64(survivor.ID)), "{}"...)
		host, err := h.operatorsHosts.Shards(survivor.Host)
		if err == nil {
			_, err = host.Backup(h.ctx, wire.BackupRequest{Step: wire.BackupHorizon, Start: sawNothing})
		}
		if err := errors.Join(err, h.operator.AcceptRollback(h.ctx, 0)); err != nil {
			t.Error(err)
		}
		maps.DeleteFunc(h.want, func(key, _ string) bool { return strings.HasPrefix(key, "lost") })
		h.requireAll()
	})
}

// So many devices go back that nothing shows the drain, and the shard serves until the added disks return.
func TestDrainedJournalReturnsToAShardThatServes(t *testing.T) {
	shape := Shape{Hosts: 1, Zones: 1, Disks: 4, Large: ashlar.Code{K: 2, M: 2}, Small: ashlar.Code{K: 1, M: 2}}
	for _, test := range []struct {
		devices, later int
		days           bool
	}{{3, 2, false}, {3, 150, false}, {4, 0, false}, {4, 2, true}, {4, 150, true}} {
		t.Run(fmt.Sprintf("%+v", test), func(t *testing.T) {
			runHistories(t, shape, func(h *histories) {
				server, old := h.hosts[0], slices.Clone(h.disks)
				restores := []func(){h.imageOf(h.hosts, false, true)}
				for _, d := range old[:test.devices] {
					restores = append(restores, h.imageOfDevice(d))
				}
				for range old {
					h.addDisk(server, "")
				}
				all := slices.Clone(server.disks)
				h.wait(5 * time.Second)
				if _, _, err := h.operator.Drain(h.ctx, h.numbers(old), true); err != nil {
					t.Error(err)
				}
				h.idle(3 * time.Minute)
				h.write("lost", 20)
				for _, restore := range restores {
					restore()
				}
				h.change(func() { server.disks = old })
				h.power(server, -1)
				h.wait(time.Minute)
				h.write("later", test.later)
				passDays := func() {
					for i := 0; test.days && i < garbageNaps; i++ {
						h.nap(napMax)
						h.wait(afterNap)
					}
				}
				passDays()
				h.change(func() { server.disks = all })
				h.restartAll()
				h.wait(time.Minute)
				h.requireRolledBack("with all disks")
				passDays()
				h.requireRolledBack("later")
				if _, err := h.recoverWith(true); err != nil {
					t.Error(err)
				}
				h.requireAll()
			})
		})
	}
}

// Two replicas and the journal go back. The third may return at once, before they have begun a session:
// the row that stops the shard must not make their logs outrank it.
func TestLastReplicaKeepsAWriteThatNoJournalHas(t *testing.T) {
	shape := Shape{Hosts: 3, Zones: 3, Disks: 1, Large: ashlar.Code{K: 1, M: 2}, Small: ashlar.Code{K: 1, M: 2}}
	// The power fails just after the replica's own flush (two ticks), some time later, or after the commit of the head.
	idles := []time.Duration{250 * time.Millisecond, 2 * time.Second, 2 * health.JournalLagMax}
	for n := range shape.Hosts * len(idles) {
		last, idle := n%shape.Hosts, idles[n/shape.Hosts]
		for _, delay := range []time.Duration{0, 100 * time.Millisecond, time.Second, 30 * time.Second} {
			t.Run(fmt.Sprintf("host=%d,idle=%v,delay=%v", last, idle, delay), func(t *testing.T) {
				runHistories(t, shape, func(h *histories) {
					newer, others := h.hosts[last], slices.Delete(slices.Clone(h.hosts), last, last+1)
					restore, restoreJournal := h.imageOf(others, false, true), h.imageOfJournal()
					h.write("lost", 1)
					h.wait(idle)
					h.power(newer, 1)
					restore()
					restoreJournal()
					for _, one := range others {
						h.power(one, -1)
					}
					if delay > 0 {
						h.wait(delay)
					}
					h.power(newer, -1)
					h.wait(time.Minute)
					if h.shows(health.ShardsUnavailable) || h.shows(health.ShardsRolledBack) {
						if _, err := h.recoverWith(true); err != nil {
							t.Error(err)
						}
					}
					h.requireAll()
				})
			})
		}
	}
}

//go:build integration

package simulation

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/internal/integrationtest"
	"ashlar/placement/health"
	"ashlar/s3gw/store"
	"ashlar/segment"
	"ashlar/tools/internal/recovery"
)

// Metadata stores that go back in time while the evidence of that is offline.

// beforeFlush is a wait after which every replica has the last write in its log, but has not flushed its effects.
const beforeFlush = 50 * time.Millisecond

// histories keeps its own list of acknowledged objects: the model allows no rollback that goes unnoticed.
type histories struct {
	*journalRun
	dir  string
	want map[string]string // the ETag of each key
}

func runHistories(t *testing.T, shape Shape, do func(*histories)) {
	integrationtest.Slow(t, "takes over a second")
	dir := t.TempDir()
	runJournal(t, shape, func(j *journalRun) {
		j.change(func() { j.ruined, j.diskBytes = true, j.diskBytes+16*ashlar.MiB })
		h := &histories{journalRun: j, dir: dir, want: map[string]string{}}
		h.write("before", 3)
		h.wait(2 * health.JournalLagMax)
		do(h)
	})
}

// wait lets d pass, and what is due at its last instant finish: the cluster's timers have round durations too.
func (h *histories) wait(d time.Duration) {
	h.setPace(fullPace, time.Time{})
	time.Sleep(d)
	synctest.Wait()
}

// idle lets minutes pass. The pace is slow once the map has rested and nothing moves, except at the end.
func (w *world) idle(d time.Duration) {
	const margin = 2 * slowPoll
	epoch, changed := w.operator.Map().Epoch, time.Now()
	for end := time.Now().Add(d - margin); time.Now().Before(end); time.Sleep(step) {
		if m := w.operator.Map(); m.Epoch != epoch || m.Filling() {
			epoch, changed = m.Epoch, time.Now()
		}
		if time.Since(changed) < margin {
			w.setPace(fullPace, time.Time{})
		} else {
			w.setPace(slowPace, time.Time{})
		}
	}
	w.setPace(fullPace, time.Time{})
	time.Sleep(margin)
}

func (h *histories) write(prefix string, n int) {
	for i := range n {
		ctx, cancel := context.WithTimeout(h.ctx, time.Minute)
		key := fmt.Sprint(prefix, i)
		o, err := h.s3.PutObject(ctx, &store.PutRequest{Bucket: bucket, Key: key, Owner: account}, newBody(randomContent(h.fork(), 100)))
		cancel()
		if err != nil {
			h.t.Errorf("PUT %s: %v", key, err)
			return
		}
		h.want[key] = o.ETag
	}
}

// imageOf copies the state directories of some hosts, and perhaps their disks and the placement
// quorum. What it returns sets them back, and leaves the hosts switched off.
func (h *histories) imageOf(hosts []*host, disks, quorum bool) (restore func()) {
	var states []*vfs.MemFS
	var restores []func()
	for _, one := range hosts {
		h.change(func() { states = append(states, h.copyState(one, 100)) })
		for _, d := range one.disks {
			if disks {
				restores = append(restores, h.imageOfDevice(d))
			}
		}
	}
	keys := h.quorum.store.snapshot()
	return func() {
		for i, one := range hosts {
			h.power(one, 1)
			h.change(func() { one.state = states[i] })
		}
		h.change(func() {
			for _, restore := range restores {
				restore()
			}
		})
		if quorum {
			h.depose()
			h.quorum.store.revert(keys)
			h.elect()
		}
	}
}

func (h *histories) imageOfDevice(d *disk) (restore func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	pieces, sequence := maps.Clone(d.pieces), d.sequence
	return func() { d.revert(pieces, sequence) }
}

func (h *histories) shows(code string) bool {
	h.status, _ = h.operator.Status(h.ctx)
	return h.raised(code)
}

func (h *histories) requireRolledBack(when string) {
	if !h.shows(health.ShardsRolledBack) || h.status.Verdict == health.Healthy {
		h.t.Errorf("%s: status %s, %+v", when, h.status.Verdict, h.status.Codes)
	}
}

func (h *histories) recoverWith(acceptLoss bool) (*recovery.Report, error) {
	ctx, cancel := context.WithTimeout(h.ctx, 5*time.Minute)
	defer cancel()
	var out strings.Builder
	run := &recovery.Run{Place: h.operator, Hosts: h.operatorsHosts, WorkDir: h.dir, StartHosts: func() error { return nil }, Out: &out, AcceptDataLoss: acceptLoss}
	report, err := run.Recover(ctx, nil)
	h.note("ashlar recover: %v\n%s", err, out.String())
	return report, err
}

// unlistedOn returns the replica of shard 0 that a host has and the map does not name, or 0.
func (h *histories) unlistedOn(host ashlar.HostID) ashlar.ReplicaID {
	shards, err := h.operatorsHosts.Shards(host)
	var reply wire.BackupReply
	if err == nil {
		reply, err = shards.Backup(h.ctx, wire.BackupRequest{Step: wire.BackupRetired})
	}
	if err != nil {
		h.t.Errorf("host %d: %v", host, err)
	}
	return ashlar.ReplicaID(reply.Index)
}

// requireAll checks the objects, also after a restart, and that the cluster becomes healthy.
func (h *histories) requireAll() {
	for range 2 {
		for i := 0; i < 40 && (i < 3 || h.shows(health.ShardsUnavailable) || h.status.Verdict != health.Healthy); i++ {
			h.wait(10 * time.Second)
		}
		if h.shows(health.ShardsRolledBack) || h.status.Verdict != health.Healthy {
			h.t.Errorf("status %s, %+v", h.status.Verdict, h.status.Codes)
			return
		}
		for key, tag := range h.want {
			found, _, err := h.fetch(h.gateways[0], &object{key: key})
			if err != nil || found.ETag != tag {
				h.t.Errorf("GET %s: ETag %q, want %q: %v", key, found.ETag, tag, err)
			}
		}
		h.restartAll()
	}
}

// One host lags, the second returns from a snapshot, and the third has the writes and is offline.
func TestNewerReplicaReturnsLate(t *testing.T) {
	shape := Shape{Hosts: 3, Zones: 3, Disks: 1, Large: ashlar.Code{K: 1, M: 2}, Small: ashlar.Code{K: 1, M: 2}}
	for name, test := range map[string]struct {
		meanwhile func(*histories)
		// noJournal: the third host's disk lacks the newer journal.
		noJournal, versioned, declaredLost bool
	}{
		"idle":             {meanwhile: func(*histories) {}},
		"only the replica": {meanwhile: func(*histories) {}, noJournal: true},
		"more writes":      {meanwhile: func(h *histories) { h.write("later", 40); h.write("lost", 2); h.write("before", 1) }},
		"more versions":    {meanwhile: func(h *histories) { h.write("lost", 2); h.write("before", 1) }, versioned: true, noJournal: true},
		"more terms": {noJournal: true, meanwhile: func(h *histories) {
			for range 3 {
				h.restartAll()
				h.wait(20 * time.Second)
				h.write("later", 15)
			}
		}},
		"given up": {meanwhile: func(h *histories) { h.write("later", 3) }, declaredLost: true},
		"days": {meanwhile: func(h *histories) {
			for range garbageNaps {
				h.nap(napMax)
				h.wait(afterNap)
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			shape.Versioned = test.versioned
			runHistories(t, shape, func(h *histories) {
				restored, lagging, newer := h.hosts[0], h.hosts[1], h.hosts[2]
				restore, journal := h.imageOf(h.hosts[:1], true, true), map[segment.Key]bool{}
				for _, r := range h.pieces("") {
					journal[r.Key] = true
				}
				h.power(lagging, 1)
				h.wait(15 * time.Second)
				h.write("lost", 20)
				h.wait(2 * health.JournalLagMax)
				h.power(newer, 1)
				if test.noJournal {
					h.change(func() {
						for key := range newer.disks[0].pieces {
							if key.Stripe.IsJournal() && !journal[key] {
								newer.disks[0].drop(key)
							}
						}
					})
				}
				restore()
				h.power(restored, -1)
				h.power(lagging, -1)
				h.wait(30 * time.Second)
				if !h.serves() {
					t.Error("two of three do not serve")
				}
				test.meanwhile(h)
				h.power(newer, -1)
				h.wait(30 * time.Second)
				h.requireRolledBack("after the return")
				h.restartAll()
				h.wait(time.Minute)
				h.requireRolledBack("after a restart")
				if test.declaredLost {
					maps.DeleteFunc(h.want, func(key, _ string) bool { return strings.HasPrefix(key, "lost") })
					if err := h.operator.AcceptRollback(h.ctx, 0); err != nil {
						t.Error(err)
					}
				} else if _, err := h.recoverWith(false); err != nil {
					t.Error(err)
				}
				h.requireAll()
			})
		})
	}
}

// The map on the data disks has the command that accepted the first rollback, and the restored rows are older than it.
func TestARecoveryDoesNotRepeatAnAcceptedRollback(t *testing.T) {
	runHistories(t, threeHosts, func(h *histories) {
		restore, restoreAgain := h.imageOf(h.hosts, false, true), h.imageOf(h.hosts, false, true)
		kept := maps.Clone(h.want)
		h.write("abandoned", 3)
		h.wait(2 * health.JournalLagMax)
		restore()
		h.want = kept
		h.powerOnAll()
		h.requireRolledBack("after the first restore")
		if err := h.operator.AcceptRollback(h.ctx, 0); err != nil {
			t.Error(err)
		}
		h.wait(time.Minute)
		h.write("later", 5)
		h.wait(2 * health.JournalLagMax)
		restoreAgain()
		h.powerOnAll()
		h.requireRolledBack("after the second restore")
		if _, err := h.recoverWith(false); err != nil {
			t.Error(err)
		}
		h.requireAll()
	})
}

// The quorum keeps the command that accepted a rollback, and the hosts return to the history that it abandoned.
func TestAnAcceptedRollbackDoesNotCoverALaterOne(t *testing.T) {
	runHistories(t, threeHosts, func(h *histories) {
		restore, kept := h.imageOf(h.hosts, false, true), maps.Clone(h.want)
		h.write("abandoned", 60) // this log is the longer one, so the map cannot tell that it is outdated
		h.wait(2 * health.JournalLagMax)
		restoreAbandoned := h.imageOf(h.hosts, false, false)
		restore()
		h.want = kept
		h.powerOnAll()
		if err := h.operator.AcceptRollback(h.ctx, 0); err != nil {
			t.Error(err)
		}
		h.wait(time.Minute)
		h.write("later", 2)
		h.wait(2 * health.JournalLagMax)
		restoreAbandoned()
		h.powerOnAll()
		h.requireRolledBack("after the second restore")
		if _, err := h.recoverWith(false); err != nil {
			t.Error(err)
		}
		h.requireAll()
	})
}

// The host with the newest replica stays offline until that has been replaced. No journal has its writes.
func TestReplacedReplicaReturns(t *testing.T) {
	shape := Shape{Hosts: 4, Zones: 4, Disks: 1, Large: ashlar.Code{K: 1, M: 3}, Small: ashlar.Code{K: 1, M: 3}}
	for name, test := range map[string]struct {
		forked bool
		// ahead is how far the clock goes back with the restore.
		ahead time.Duration
		// pending: the only newer write is in the replica's log, and not applied.
		pending bool
	}{
		"one history": {}, "forked": {forked: true}, "only in the log": {forked: true, pending: true},
		"clock behind": {forked: true, ahead: 24 * time.Hour}, "clock caught up": {forked: true, ahead: 3 * time.Minute},
	} {
		forked := test.forked
		t.Run(name, func(t *testing.T) {
			runHistories(t, shape, func(h *histories) {
				m := h.operator.Map()
				holder := func(i int) *host { return h.hostNamed(m.Host(m.Shards[0].Replicas[i].Host).Name) }
				restored, lagging, newer, replaced := holder(0), holder(1), holder(2), m.Shards[0].Replicas[2]
				if forked {
					restore, journal := h.imageOf([]*host{restored}, false, true), map[segment.Key]*segment.Record{}
					for _, d := range h.disks {
						h.change(func() { maps.Copy(journal, d.pieces) })
					}
					h.power(lagging, 1)
					h.wait(15 * time.Second)
					if test.ahead > 0 {
						h.beginSessionAt(time.Now().Add(test.ahead))
					}
					if test.pending {
						h.write("lost", 1)
					} else {
						h.write("lost", 5)
						h.wait(2 * health.JournalLagMax)
					}
					h.power(newer, 1)
					restore()
					h.change(func() {
						for _, d := range h.disks {
							for key := range d.pieces {
								if key.Stripe.IsJournal() && journal[key] == nil {
									d.drop(key)
								}
							}
						}
					})
					h.power(restored, -1)
					h.power(lagging, -1)
				} else {
					h.power(newer, 1)
				}
				h.idle(m.Settings.OutAfter - time.Minute)
				for i := 0; i < 20 && slices.Contains(h.operator.Map().Shards[0].All(), replaced); i++ {
					h.wait(time.Minute)
				}
				if slices.Contains(h.operator.Map().Shards[0].All(), replaced) {
					t.Error("the replica is not replaced")
				}
				if test.ahead > 0 {
					h.restartAll()
					h.wait(30 * time.Second)
				}
				h.write("later", 3)
				h.power(newer, -1)
				h.wait(40 * time.Second)
				if forked {
					h.requireRolledBack("after the return")
					h.restartAll()
					h.wait(40 * time.Second)
					if _, err := h.recoverWith(false); err == nil || !strings.Contains(err.Error(), "replaced replica") {
						t.Errorf("the replica is not named: %v", err)
					}
					if _, err := h.recoverWith(true); err != nil {
						t.Error(err)
					}
					h.wait(2 * time.Minute)
				}
				if id := h.unlistedOn(replaced.Host); id != 0 {
					t.Errorf("replica %d is not erased", id)
				}
				h.requireAll()
			})
		})
	}
}

// The lagging replica was only cut off, and the journal on a disk that was online all the time shows the loss.
func TestReplicaThatWasCutOffComparesBeforeItLeads(t *testing.T) {
	shape := Shape{Hosts: 5, Zones: 5, Disks: 1, Large: ashlar.Code{K: 1, M: 4}, Small: ashlar.Code{K: 1, M: 4}}
	runHistories(t, shape, func(h *histories) {
		m := h.operator.Map()
		holder := func(i int) *host { return h.hostNamed(m.Host(m.Shards[0].Replicas[i].Host).Name) }
		lagging, restored, newer := holder(0), holder(1), holder(2)
		restore := h.imageOf([]*host{restored}, false, true)
		cutOff := &cut{from: nodesOf([]*host{lagging}), to: nodesOf([]*host{restored, newer})}
		h.change(func() { h.cuts = append(h.cuts, cutOff, &cut{from: cutOff.to, to: cutOff.from}) })
		h.wait(15 * time.Second)
		h.write("lost", 5)
		h.wait(2 * health.JournalLagMax)
		h.power(newer, 1)
		restore()
		h.change(func() { h.cuts = nil })
		h.power(restored, -1)
		h.wait(30 * time.Second)
		if !h.shows(health.ShardsRolledBack) {
			t.Errorf("the old rows are served: %+v", h.status.Codes)
		}
		h.power(newer, -1)
		h.wait(30 * time.Second)
		if h.shows(health.ShardsRolledBack) {
			if _, err := h.recoverWith(false); err != nil {
				t.Error(err)
			}
		}
		h.requireAll()
	})
}

// The journal went on on disks that are offline when the state directory comes back.
func TestNewerJournalReturnsLate(t *testing.T) {
	shape := Shape{Hosts: 1, Zones: 1, Disks: 4, Large: ashlar.Code{K: 1, M: 2}, Small: ashlar.Code{K: 1, M: 2}}
	for name, test := range map[string]struct {
		before, meanwhile func(*histories)
		loss              string
	}{
		"same session":  {before: func(*histories) {}, meanwhile: func(*histories) {}},
		"later session": {before: func(h *histories) { h.restartAll() }, meanwhile: func(h *histories) { h.write("later", 30) }},
		"both restart": {before: func(h *histories) { h.restartAll() }, meanwhile: func(h *histories) {
			h.write("later", 3)
			h.restartAll()
			h.wait(20 * time.Second)
			h.write("lost", 3)
		}},
		"checkpoints": {before: func(*histories) {}, meanwhile: func(h *histories) { h.write("later", 150) }},
		"a delete": {before: func(*histories) {}, loss: `"before0"`, meanwhile: func(h *histories) {
			if _, err := h.s3.DeleteObject(h.ctx, bucket, "before0", "", account, store.Conditions{}); err != nil {
				h.t.Error(err)
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			runHistories(t, shape, func(h *histories) {
				offline := func(disks []*disk, by int) {
					for _, d := range disks {
						h.takeOffline(d, by)
					}
				}
				restore := h.imageOf(h.hosts, false, true)
				offline(h.disks[:2], 1)
				test.before(h)
				h.wait(20 * time.Second)
				h.write("lost", 20)
				restore()
				offline(h.disks[:2], -1)
				offline(h.disks[2:], 1)
				h.power(h.hosts[0], -1)
				h.wait(30 * time.Second)
				test.meanwhile(h)
				offline(h.disks[2:], -1)
				h.wait(10 * time.Second)
				h.requireRolledBack("after the return")
				_, err := h.recoverWith(false)
				if _, rejected := errors.AsType[recovery.Refusal](err); rejected && test.loss != "" && strings.Contains(err.Error(), test.loss) {
					_, err = h.recoverWith(true)
				} else if test.loss != "" {
					t.Errorf("the loss of %s is not named: %v", test.loss, err)
				}
				if err != nil {
					t.Error(err)
				}
				h.requireAll()
			})
		})
	}
}

func TestTheStatusNamesAHostThatComparesItsDisks(t *testing.T) {
	shape := Shape{Hosts: 1, Zones: 1, Disks: 4, Large: ashlar.Code{K: 1, M: 2}, Small: ashlar.Code{K: 1, M: 2}}
	runHistories(t, shape, func(h *histories) {
		offline := func(disks []*disk, by int) {
			for _, d := range disks {
				h.takeOffline(d, by)
			}
		}
		restore := h.imageOf(h.hosts, false, true)
		offline(h.disks[:2], 1)
		h.wait(20 * time.Second)
		h.write("lost", 20)
		restore()
		offline(h.disks[:2], -1)
		offline(h.disks[2:], 1)
		h.power(h.hosts[0], -1)
		h.wait(30 * time.Second)
		h.change(func() { h.disks[2].slowBy, h.disks[3].slowBy = time.Second, time.Second })
		offline(h.disks[2:], -1)
		named := false
		for end := time.Now().Add(searchLag); time.Now().Before(end) && !h.rolledBack(); {
			h.wait(time.Second)
			h.check()
			named = named || len(h.status.HostsComparing) > 0
			if h.status.Verdict == health.Healthy {
				t.Error("the status is HEALTHY before the shard has stopped")
			}
		}
		if !named {
			t.Error("the status has not named the host that compares its disks")
		}
		h.requireRolledBack("after the return")
	})
}

func TestANewerJournalReturnsOnReadOnlyDisks(t *testing.T) {
	shape := Shape{Hosts: 1, Zones: 1, Disks: 4, Large: ashlar.Code{K: 1, M: 2}, Small: ashlar.Code{K: 1, M: 2}}
	runHistories(t, shape, func(h *histories) {
		offline := func(disks []*disk, by int) {
			for _, d := range disks {
				h.takeOffline(d, by)
			}
		}
		restore := h.imageOf(h.hosts, false, true)
		offline(h.disks[:2], 1)
		h.wait(20 * time.Second)
		h.write("lost", 20)
		restore()
		offline(h.disks[:2], -1)
		offline(h.disks[2:], 1)
		h.power(h.hosts[0], -1)
		h.wait(30 * time.Second)
		for _, d := range h.disks[2:] {
			h.makeReadOnly(d, 1)
		}
		offline(h.disks[2:], -1)
		h.wait(10 * time.Second)
		h.requireRolledBack("after the return")
		if _, err := h.recoverWith(true); err != nil {
			t.Error(err)
		}
		h.restartAll()
		h.wait(time.Minute)
		if h.shows(health.ShardsRolledBack) {
			t.Error("the journal that the read-only disks cannot delete has stopped the shard again")
		}
		for _, d := range h.disks[2:] {
			h.makeReadOnly(d, -1)
		}
		h.requireAll()
	})
}

// The disks hold two histories when the only state directory is lost.
func TestTwoJournalsWithoutAReplica(t *testing.T) {
	shape := Shape{Hosts: 1, Zones: 1, Disks: 4, Large: ashlar.Code{K: 1, M: 2}, Small: ashlar.Code{K: 1, M: 2}}
	for name, test := range map[string]struct {
		later        int
		declaredLost bool
	}{"changes": {later: 2}, "checkpoints": {later: 150}, "given up": {later: 2, declaredLost: true}} {
		t.Run(name, func(t *testing.T) {
			runHistories(t, shape, func(h *histories) {
				server := h.hosts[0]
				offline := func(disks []*disk, by int) {
					for _, d := range disks {
						h.takeOffline(d, by)
					}
				}
				restore := h.imageOf(h.hosts, false, true)
				offline(h.disks[:2], 1)
				h.wait(20 * time.Second)
				h.write("lost", 20)
				restore()
				offline(h.disks[:2], -1)
				offline(h.disks[2:], 1)
				h.power(server, -1)
				h.wait(30 * time.Second)
				h.write("later", test.later)
				offline(h.disks[2:], -1)
				h.wait(10 * time.Second)
				if test.declaredLost {
					maps.DeleteFunc(h.want, func(key, _ string) bool { return strings.HasPrefix(key, "lost") })
					if err := h.operator.AcceptRollback(h.ctx, 0); err != nil {
						t.Error(err)
					}
					h.wait(10 * time.Second)
				}
				found, err := recovery.Examine(h.ctx, h.journal(), recovery.Options{FS: vfs.NewMem()})
				if err != nil || test.declaredLost != (len(found.Losses) == 0) || !test.declaredLost && found.Shards[0].Exact {
					t.Errorf("a full recovery finds %+v: %v", found, err)
				}
				h.power(server, 1)
				h.change(func() { server.eraseState(); h.wipe(server) })
				h.power(server, -1)
				h.wait(30 * time.Second)
				_, err = h.recoverWith(false)
				if !test.declaredLost {
					if err == nil || !strings.Contains(err.Error(), "second history") {
						t.Errorf("the other history is not named: %v", err)
					}
					_, err = h.recoverWith(true)
				}
				if err != nil {
					t.Error(err)
				}
				h.requireAll()
			})
		})
	}
}

// The journal has moved to disks that the restored configuration does not name.
func TestCheckpointOnNoDiskHoldsTheShard(t *testing.T) {
	shape := Shape{Hosts: 1, Zones: 1, Disks: 2, Large: ashlar.Code{K: 1, M: 1}, Small: ashlar.Code{K: 1, M: 1}}
	for _, operator := range []string{"waits", "overrules", "overrules before a restart"} {
		t.Run(operator, func(t *testing.T) {
			runHistories(t, shape, func(h *histories) {
				server, old := h.hosts[0], slices.Clone(h.disks)
				restore := h.imageOf(h.hosts, false, true)
				added := []*disk{h.addDisk(server, ""), h.addDisk(server, "")}
				h.wait(5 * time.Second)
				if _, _, err := h.operator.Drain(h.ctx, h.numbers(old), true); err != nil {
					t.Error(err)
				}
				h.idle(3 * time.Minute)
				h.write("lost", 20)
				restore()
				h.change(func() { server.disks = old })
				h.power(server, -1)
				h.wait(30 * time.Second)
				if h.serves() || !h.shows(health.ShardsUnavailable) {
					t.Errorf("the shard serves without its checkpoint: %+v", h.status.Codes)
				}
				if _, err := h.recoverWith(false); err == nil {
					t.Error("a recovery continues without the journal and without consent")
				}
				if operator == "overrules before a restart" {
					h.power(server, 1)
				}
				if operator != "waits" {
					if err := h.operator.AcceptRollback(h.ctx, 0); err != nil {
						t.Error(err)
					}
					if operator == "overrules before a restart" {
						h.power(server, -1)
					}
					h.wait(10 * time.Second)
					h.write("later", 60)
				}
				h.change(func() { server.disks = slices.Concat(old, added) })
				h.restartAll()
				h.wait(30 * time.Second)
				h.requireRolledBack("with all disks")
				if _, err := h.recoverWith(false); err != nil {
					t.Error(err)
				}
				h.requireAll()
			})
		})
	}
}

// Any hosts go back, with or without the quorum and one device. The operator follows the status.
func TestAnyStoresGoBack(t *testing.T) {
	for n := range 3 * 8 {
		hosts, quorum, device, othersStop := 1+n/8, n&1 != 0, n&2 != 0, n&4 != 0
		if hosts == 3 && othersStop {
			continue
		}
		t.Run(fmt.Sprintf("hosts=%d,quorum=%t,device=%t,othersStop=%t", hosts, quorum, device, othersStop), func(t *testing.T) {
			runHistories(t, threeHosts, func(h *histories) {
				restore, restoreDevice := h.imageOf(h.hosts[:hosts], false, quorum), h.imageOfDevice(h.disks[0])
				h.write("since", 10)
				h.wait(2 * health.JournalLagMax)
				off := h.hosts[:hosts]
				if othersStop {
					for _, other := range h.hosts[hosts:] {
						h.power(other, 1)
					}
					off = h.hosts
				}
				restore()
				if device {
					h.change(restoreDevice)
				}
				for _, one := range off {
					h.power(one, -1)
					h.wait(time.Second)
				}
				h.wait(40 * time.Second)
				if h.shows(health.ShardsUnavailable) {
					if _, err := h.recoverWith(false); err != nil {
						t.Error(err)
					}
				}
				h.requireAll()
			})
		})
	}
}

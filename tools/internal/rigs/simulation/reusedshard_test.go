//go:build integration

package simulation

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/store"
	"ashlar/tools/internal/recovery"
)

// A new shard that gets the number of a forgotten one, whose journal is on the data disks.

// addShard adds shard 1.
func (h *histories) addShard() {
	if _, err := h.operator.AddShards(h.ctx, 2); err != nil {
		h.t.Error(err)
	}
}

// fillShard adds shard 1, and commits a row there. What it returns reads that row.
func (h *histories) fillShard() (get func() error) {
	h.addShard()
	h.wait(30 * time.Second)
	row := meta.Put{Key: []byte("T1"), Value: []byte("acknowledged")}
	if err := h.rows.Commit(h.ctx, 1, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: []meta.Put{row}}); err != nil {
		h.t.Error(err)
	}
	h.wait(2 * health.JournalLagMax)
	return func() error {
		_, err := h.rows.Get(h.ctx, 1, row.Key)
		return err
	}
}

// writeToAddedShard moves a partition to shard 1, and writes objects.
func (h *histories) writeToAddedShard(prefix string) {
	b, err := h.s3.HeadBucket(h.ctx, bucket)
	if err == nil {
		err = errors.Join(h.s3.MovePartition(h.ctx, bucket, 0, 1), h.s3.Relocate(h.ctx, b.ID))
	}
	if err != nil {
		h.t.Error(err)
	}
	h.write(prefix, 10)
	h.wait(2 * health.JournalLagMax)
}

func (h *histories) takeAllOffline(disks []*disk, by int) {
	for _, d := range disks {
		h.takeOffline(d, by)
	}
}

func (h *histories) powerOnAll() {
	for _, one := range h.hosts {
		h.power(one, -1)
	}
	h.startOperator()
	h.restartGateways()
	h.wait(time.Minute)
}

// requireNeverEmpty accepts errors, but no response that the row does not exist.
func (h *histories) requireNeverEmpty(get func() error) {
	for end := time.Now().Add(30 * time.Second); time.Now().Before(end); h.wait(10 * time.Millisecond) {
		if err := get(); ashlar.Is(err, ashlar.NotFound) {
			h.t.Errorf("the empty shard serves: %v", err)
			return
		}
	}
}

func (h *histories) requireRecoveryOf(get func() error) {
	h.requireRolledBack("beside the forgotten journal")
	if _, err := h.recoverWith(true); err != nil {
		h.t.Error(err)
	}
	h.requireAll()
	if err := get(); err != nil {
		h.t.Errorf("the acknowledged row: %v", err)
	}
}

func TestShardAddedAfterAnAcceptedRollbackStops(t *testing.T) {
	for name, test := range map[string]struct{ restored, abandon bool }{
		"recovered": {}, "abandoned": {abandon: true}, "recovered after a restore": {restored: true},
	} {
		t.Run(name, func(t *testing.T) {
			runHistories(t, threeHosts, func(h *histories) {
				if test.restored {
					h.restoreFrom(h.createBackup())
					h.wait(time.Minute)
				}
				restore := h.imageOf(h.hosts, false, true)
				get := h.fillShard()
				restore()
				h.powerOnAll()
				if err := h.operator.AcceptRollback(h.ctx, 0); err != nil {
					t.Error(err)
				}
				h.wait(time.Minute)
				h.addShard()
				h.requireNeverEmpty(get)
				if !test.abandon {
					h.requireRecoveryOf(get)
					return
				}
				if err := h.operator.AcceptRollback(h.ctx, 1); err != nil {
					t.Error(err)
				}
				h.requireAll()
			})
		})
	}
}

// The map has the shard as new, and no host has its replica yet. So the quorum has nothing to reject.
func TestSnapshotFromBeforeAShardStartedStops(t *testing.T) {
	runHistories(t, threeHosts, func(h *histories) {
		restoreHosts := h.imageOf(h.hosts, false, false)
		h.addShard()
		restoreQuorum := h.imageOf(nil, false, true)
		get := h.fillShard()
		h.writeToAddedShard("forgotten")
		restoreHosts()
		restoreQuorum()
		h.powerOnAll()
		h.requireNeverEmpty(get)
		h.requireRecoveryOf(get)
	})
}

// Shard 0 serves from old rows, because all newer changes are on offline disks.
func TestJournalOfAForgottenShardReturnsLate(t *testing.T) {
	shape := Shape{Hosts: 1, Zones: 1, Disks: 4, Large: ashlar.Code{K: 1, M: 2}, Small: ashlar.Code{K: 1, M: 2}}
	for name, used := range map[string]bool{"the new shard is empty": false, "it has objects": true} {
		t.Run(name, func(t *testing.T) {
			runHistories(t, shape, func(h *histories) {
				restore := h.imageOf(h.hosts, false, true)
				h.takeAllOffline(h.disks[:2], 1)
				h.wait(20 * time.Second)
				get := h.fillShard()
				h.writeToAddedShard("forgotten")
				restore()
				h.takeAllOffline(h.disks[:2], -1)
				h.takeAllOffline(h.disks[2:], 1)
				h.powerOnAll()
				h.addShard()
				h.wait(30 * time.Second)
				if used {
					h.writeToAddedShard("later")
				}
				h.takeAllOffline(h.disks[2:], -1)
				h.wait(time.Minute)
				h.requireRecoveryOf(get)
			})
		})
	}
}

// Only one host has the newer map, replicas and journal. It is marked out when the shard is added.
func TestHostWithAForgottenShardReturnsLate(t *testing.T) {
	shape := Shape{Hosts: 3, Zones: 3, Disks: 1, Large: ashlar.Code{K: 1, M: 2}, Small: ashlar.Code{K: 1, M: 2}}
	runHistories(t, shape, func(h *histories) {
		old, newer := h.hosts[:2], h.hosts[2]
		restore := h.imageOf(old, true, true)
		get := h.fillShard()
		h.writeToAddedShard("forgotten")
		h.power(newer, 1)
		restore()
		for _, one := range old {
			h.power(one, -1)
		}
		h.startOperator()
		h.wait(time.Minute)
		if _, err := h.operator.AddShards(h.ctx, 2); !ashlar.Is(err, ashlar.Denied) {
			t.Errorf("beside an offline host: %v", err)
		}
		h.idle(h.operator.Map().Settings.OutAfter + time.Minute)
		h.addShard()
		h.wait(30 * time.Second)
		h.power(newer, -1)
		h.restartGateways()
		h.wait(2 * time.Minute)
		h.requireRecoveryOf(get)
	})
}

// A backup is meant to be older than the journals on the disks.
func TestShardAddedAfterARestoreIgnoresTheEarlierJournal(t *testing.T) {
	runHistories(t, threeHosts, func(h *histories) {
		stream := h.createBackup()
		get := h.fillShard()
		h.restoreFrom(stream)
		h.wait(time.Minute)
		h.addShard()
		h.wait(time.Minute)
		h.requireAll()
		if err := get(); !ashlar.Is(err, ashlar.NotFound) {
			t.Errorf("the row from before the restore: %v", err)
		}
	})
}

// recoverFromDisks recovers the entire cluster from the journal, without the missing disks.
func (h *histories) recoverFromDisks(missing ...*disk) {
	h.restoreFindings(h.examineDisks(missing...))
}

// recoverAsVersion5 is recoverFromDisks by a release whose map has a run and a generation, but no time of a restore.
func (h *histories) recoverAsVersion5(missing ...*disk) {
	found := h.examineDisks(missing...)
	found.Map.Restore, found.Map.Generation = topology.Restore{Run: ashlar.NewID()}, 0 // so there is no time to carry over
	h.restoreFindings(found)
}

// examineDisks erases the quorum, and reads the journal.
func (h *histories) examineDisks(missing ...*disk) *recovery.Findings {
	h.eraseQuorum()
	found, err := recovery.Examine(h.ctx, h.journal(missing...), recovery.Options{FS: vfs.NewMem()})
	if err != nil {
		h.t.Fatal(err)
	}
	return found
}

func (h *histories) restoreFindings(found *recovery.Findings) {
	var stream bytes.Buffer
	if err := found.WriteBackup(h.ctx, &stream); err != nil {
		h.t.Error(err)
	}
	h.restoreFrom(stream.Bytes())
	h.wait(time.Minute)
}

func TestRecoveriesDoNotBringBackAShardFromBeforeARestore(t *testing.T) {
	runHistories(t, threeHosts, func(h *histories) {
		stream := h.createBackup()
		get := h.fillShard()
		h.restoreFrom(stream)
		h.wait(time.Minute)
		h.recoverFromDisks()
		h.recoverFromDisks()
		h.addShard()
		h.wait(time.Minute)
		h.requireAll()
		if err := get(); !ashlar.Is(err, ashlar.NotFound) {
			t.Errorf("the row from before the restore: %v", err)
		}
	})
}

// The disks with the forgotten journal are offline during the recoveries, and when the shard is added again.
func TestJournalOfAForgottenShardReturnsAfterRecoveries(t *testing.T) {
	shape := Shape{Hosts: 1, Zones: 1, Disks: 4, Large: ashlar.Code{K: 1, M: 2}, Small: ashlar.Code{K: 1, M: 2}}
	for n := range 6 {
		restored, recoveries := n%2 != 0, n/2
		t.Run(fmt.Sprintf("restored=%t,recoveries=%d", restored, recoveries), func(t *testing.T) {
			runHistories(t, shape, func(h *histories) {
				if restored {
					h.restoreFrom(h.createBackup())
					h.wait(time.Minute)
				}
				restore := h.imageOf(h.hosts, false, true)
				h.takeAllOffline(h.disks[:2], 1)
				h.wait(20 * time.Second)
				get := h.fillShard()
				h.writeToAddedShard("forgotten")
				restore()
				h.takeAllOffline(h.disks[:2], -1)
				h.takeAllOffline(h.disks[2:], 1)
				h.powerOnAll()
				for range recoveries {
					h.recoverFromDisks(h.disks[2:]...)
				}
				h.addShard()
				h.wait(30 * time.Second)
				h.takeAllOffline(h.disks[2:], -1)
				h.wait(time.Minute)
				h.requireRecoveryOf(get)
			})
		})
	}
}

// The disks with the forgotten journal are offline during the recovery, and return before the shard is added again.
func TestShardAddedAfterARecoveryNeverServesEmpty(t *testing.T) {
	shape := Shape{Hosts: 1, Zones: 1, Disks: 4, Large: ashlar.Code{K: 1, M: 2}, Small: ashlar.Code{K: 1, M: 2}}
	runHistories(t, shape, func(h *histories) {
		restore := h.imageOf(h.hosts, false, true)
		h.takeAllOffline(h.disks[:2], 1)
		h.wait(20 * time.Second)
		get := h.fillShard()
		restore()
		h.takeAllOffline(h.disks[:2], -1)
		h.takeAllOffline(h.disks[2:], 1)
		h.powerOnAll()
		h.recoverFromDisks(h.disks[2:]...)
		h.takeAllOffline(h.disks[2:], -1)
		h.wait(time.Minute)
		if err := h.operator.AcceptRollback(h.ctx, 0); err != nil {
			t.Error(err)
		}
		h.wait(time.Minute)
		h.addShard()
		h.requireNeverEmpty(get)
		h.requireRecoveryOf(get)
	})
}

// requireConsentForJournal checks that `ashlar recover` does not use the journal of shard 1 unasked.
func (h *histories) requireConsentForJournal() {
	if _, err := h.recoverWith(false); err == nil || !strings.Contains(err.Error(), "may be from before the restore") {
		h.t.Errorf("without consent: %v", err)
	}
}

// The disks with the forgotten journal are offline while version 5 recovers the cluster.
func TestShardForgottenUnderVersion5IsNotLost(t *testing.T) {
	shape := Shape{Hosts: 1, Zones: 1, Disks: 4, Large: ashlar.Code{K: 1, M: 2}, Small: ashlar.Code{K: 1, M: 2}}
	for _, late := range []bool{false, true} {
		t.Run(fmt.Sprintf("late=%t", late), func(t *testing.T) {
			runHistories(t, shape, func(h *histories) {
				restore := h.imageOf(h.hosts, false, true)
				h.takeAllOffline(h.disks[:2], 1)
				h.wait(20 * time.Second)
				get := h.fillShard()
				if late { // a shard that has served is compared by its objects
					h.writeToAddedShard("forgotten")
				}
				restore()
				h.takeAllOffline(h.disks[:2], -1)
				h.takeAllOffline(h.disks[2:], 1)
				h.powerOnAll()
				h.recoverAsVersion5(h.disks[2:]...)
				if late { // the new shard serves before the disks return
					h.addShard()
					h.wait(30 * time.Second)
				}
				h.takeAllOffline(h.disks[2:], -1)
				h.wait(time.Minute)
				if !late {
					if err := h.operator.AcceptRollback(h.ctx, 0); err != nil {
						t.Error(err)
					}
					h.wait(time.Minute)
					h.addShard()
					h.requireNeverEmpty(get)
					h.requireConsentForJournal()
				}
				h.requireRecoveryOf(get)
			})
		})
	}
}

// A restore has abandoned the journal, but the map of version 5 cannot show that.
func TestOperatorDecidesOnAJournalThatMayPrecedeARestore(t *testing.T) {
	for _, discard := range []bool{false, true} {
		t.Run(fmt.Sprintf("discard=%t", discard), func(t *testing.T) {
			runHistories(t, threeHosts, func(h *histories) {
				stream := h.createBackup()
				get := h.fillShard()
				h.restoreFrom(stream)
				h.wait(time.Minute)
				h.recoverAsVersion5()
				found := h.examineDisks()
				if len(found.Shards) != 1 || len(found.Losses) != 1 || !strings.Contains(found.Losses[0], "ashlar shard add --total 2") {
					t.Errorf("%d shards, and the losses %q", len(found.Shards), found.Losses)
				}
				h.restoreFindings(found)
				h.addShard()
				h.requireNeverEmpty(get)
				h.requireConsentForJournal()
				if !discard {
					h.requireRecoveryOf(get)
					return
				}
				if err := h.operator.AcceptRollback(h.ctx, 1); err != nil {
					t.Error(err)
				}
				h.requireAll()
				if found = h.examineDisks(); len(found.Losses) > 0 {
					t.Errorf("after the decision, a recovery has the losses %q", found.Losses)
				}
				h.restoreFindings(found)
				if err := get(); !ashlar.Is(err, ashlar.NotFound) {
					t.Errorf("the discarded row: %v", err)
				}
			})
		})
	}
}

func TestShardWithoutAJournalStartsAfterVersion5(t *testing.T) {
	runHistories(t, threeHosts, func(h *histories) {
		h.recoverAsVersion5()
		h.fillShard()
		h.requireAll()
	})
}

// Version 5 has left out a shard on which a bucket has a partition.
func TestAnUndecidedShardThatABucketNeedsComesBack(t *testing.T) {
	runHistories(t, threeHosts, func(h *histories) {
		get := h.fillShard()
		h.writeToAddedShard("forgotten")
		found := h.examineDisks()
		found.Shards, found.Map.Shards = found.Shards[:1], found.Map.Shards[:1]
		found.Map.Restore, found.Map.Generation = topology.Restore{Run: ashlar.NewID()}, 0
		h.restoreFindings(found)
		h.wait(time.Minute)
		h.addShard()
		h.requireNeverEmpty(get)
		h.requireRecoveryOf(get)
	})
}

// A recovery has left out a shard on which a bucket has a partition, and the disks cannot bring that shard back.
func TestABucketServesAfterTheAdviceForAShardWithoutAJournal(t *testing.T) {
	for name, erased := range map[string]func(*journalStripe) bool{
		"no journal":    func(j *journalStripe) bool { return j.Shard == 1 },
		"no checkpoint": func(j *journalStripe) bool { return j.Shard == 1 && j.Kind == journal.Checkpoint },
	} {
		t.Run(name, func(t *testing.T) {
			runHistories(t, threeHosts, func(h *histories) {
				h.fillShard()
				h.writeToAddedShard("forgotten")
				found := h.examineDisks()
				found.Shards, found.Map.Shards = found.Shards[:1], found.Map.Shards[:1]
				pieces := h.piecesOfKeys("forgotten")
				h.eraseJournal(erased)
				h.restoreFindings(found)
				h.restartGateways()
				h.reportMissingShard()
				if _, err := h.recoverWith(true); err == nil || !strings.Contains(err.Error(), "ashlar shard add --total N") {
					t.Errorf("the advice: %v", err)
				}
				h.addShard()
				h.requireClosedPartitionShows()
				if _, err := h.recoverWith(false); err == nil || !strings.Contains(err.Error(), "--accept-data-loss") {
					t.Errorf("without consent: %v", err)
				}
				if _, err := h.recoverWith(true); err != nil {
					t.Error(err)
				}
				clear(h.want) // only the lost shard had their rows
				h.write("later", 10)
				h.requireAll()
				if left := h.piecesOfKeys("forgotten"); left == 0 || left != pieces {
					t.Errorf("%d of %d pieces of the lost objects are left", left, pieces)
				}
			})
		})
	}
}

// A partition that was created on the lost shard has guard 0, which holds on the empty shard too.
func TestABucketCreatedOnALostShardServesAfterTheAdvice(t *testing.T) {
	runHistories(t, threeHosts, func(h *histories) {
		h.fillShard()
		if err := h.s3.CreateBucketWith(h.ctx, account, "unmoved", "", store.BucketOptions{Slots: 2}); err != nil {
			h.t.Error(err)
		}
		h.wait(2 * health.JournalLagMax)
		found := h.examineDisks()
		found.Shards, found.Map.Shards = found.Shards[:1], found.Map.Shards[:1]
		h.eraseJournal(func(j *journalStripe) bool { return j.Shard == 1 })
		h.restoreFindings(found)
		h.restartGateways()
		h.reportMissingShard()
		// The next placement leader has only the map to go by.
		h.gateways[0].place.ReportMissingShard(func() health.BucketShard { return health.BucketShard{} })
		h.wait(time.Minute)
		h.depose()
		h.elect()
		h.wait(time.Minute)
		h.addShard()
		h.depose()
		h.elect()
		h.requireClosedPartitionShows()
		if _, err := h.recoverWith(false); err != nil {
			h.t.Error(err)
		}
		for i := range 10 {
			put := &store.PutRequest{Bucket: "unmoved", Key: fmt.Sprint("later", i), Owner: account}
			if _, err := h.s3.PutObject(h.ctx, put, newBody(randomContent(h.fork(), 100))); err != nil {
				h.t.Errorf("PUT %s: %v", put.Key, err)
				return
			}
		}
		h.requireAll()
	})
}

// requireClosedPartitionShows checks that the status is never HEALTHY, and comes to name the remedy.
func (h *histories) requireClosedPartitionShows() {
	for end := time.Now().Add(20 * time.Minute); !h.shows(health.CheckStalled) && time.Now().Before(end); h.wait(time.Second) {
		if h.status.Verdict == health.Healthy || h.status.Verdict == health.Repairing {
			h.t.Errorf("the status is %q while a partition rejects requests", h.status.Verdict)
			return
		}
	}
	if !strings.Contains(h.status.CheckError, "ashlar recover") || !strings.Contains(h.status.Next(), "ashlar recover") {
		h.t.Errorf("the error of the check is %q, and the next step %q", h.status.CheckError, h.status.Next())
	}
}

// The daemons have listed the journal of a shard that the map lacks, and then its disks die.
func TestAdviceEndsTheStopsForAJournalOnDeadDisks(t *testing.T) {
	shape := Shape{Hosts: 3, Zones: 3, Disks: 2, Large: ashlar.Code{K: 1, M: 2}, Small: ashlar.Code{K: 1, M: 2}}
	runHistories(t, shape, func(h *histories) {
		var dying, others []*disk
		for _, one := range h.hosts {
			dying, others = append(dying, one.disks[0]), append(others, one.disks[1])
		}
		h.takeAllOffline(others, 1)
		h.wait(20 * time.Second)
		h.fillShard()
		h.writeToAddedShard("forgotten")
		found := h.examineDisks(others...)
		found.Shards, found.Map.Shards = found.Shards[:1], found.Map.Shards[:1]
		h.restoreFindings(found)
		h.restartGateways()
		for _, d := range dying {
			h.destroyDisk(d)
		}
		h.takeAllOffline(others, -1)
		h.wait(time.Minute)
		h.addShard()
		h.wait(time.Minute)
		if _, err := h.recoverWith(true); err == nil || !strings.Contains(err.Error(), "restart every daemon") {
			t.Errorf("the advice: %v", err)
		}
		h.restartAll()
		h.wait(time.Minute)
		if _, err := h.recoverWith(true); err != nil {
			t.Error(err)
		}
		h.wait(2 * time.Minute)
		if h.shows(health.ShardsRolledBack) {
			t.Errorf("status %s, %+v", h.status.Verdict, h.status.Codes)
		}
		h.write("later", 10)
	})
}

// reportMissingShard stands in for the survey of the buckets, which simulated gateways do not run by themselves.
func (h *histories) reportMissingShard() {
	h.wait(time.Minute)
	needs, err := h.s3.Survey(h.ctx)
	if err != nil {
		h.t.Error(err)
	}
	h.gateways[0].place.ReportMissingShard(func() health.BucketShard {
		return health.BucketShard{Bucket: needs.Bucket, Shard: needs.LastShard}
	})
	h.wait(time.Minute)
	if !h.shows(health.ShardsMissing) {
		h.t.Errorf("status %s, %+v", h.status.Verdict, h.status.Codes)
	}
}

//go:build integration

package simulation

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta/backup"
	"ashlar/daemon/meta/journal"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/store"
	"ashlar/segment"
)

func (h *histories) createBackup() []byte {
	var stream bytes.Buffer
	if _, err := backup.Create(h.ctx, backup.Cluster{Maps: h.operator.Map, Dial: h.operatorsHosts.Shards}, &stream); err != nil {
		h.t.Error(err)
	}
	return stream.Bytes()
}

func (h *histories) restoreFrom(stream []byte) {
	h.eraseQuorum()
	h.elect()
	h.startOperator() // a new command does not know the map of an earlier restore
	if err := h.restore(h.ctx, stream); err != nil {
		h.t.Error(err)
	}
}

// The quorum goes back to before a restore. The disks are so slow that a short listing misses the newer journal.
func TestMetadataFromBeforeARestoreDoesNotServe(t *testing.T) {
	shape := threeHosts
	shape.DiskDelay = 400 * time.Millisecond
	for n := range 12 {
		second, soon, hosts := n&1 != 0, n&2 != 0, []string{"run", "restart", "go back"}[n/4]
		t.Run(fmt.Sprintf("second=%t,soon=%t,hosts=%s", second, soon, hosts), func(t *testing.T) {
			runHistories(t, shape, func(h *histories) {
				stream := h.createBackup()
				if second {
					h.restoreFrom(stream)
					h.wait(30 * time.Second)
					h.replaceReplica() // the older map has higher replica ids than the next restore gives out
				}
				h.restartAll()  // the last session is not that of the backup
				for range 100 { // each adds a stripe to the journal
					h.write("before", 1)
					h.wait(time.Second)
				}
				h.want = map[string]string{} // the backup has other versions
				var back []*host
				if hosts == "go back" {
					back = h.hosts
				}
				goBack := h.imageOf(back, false, true)
				h.restoreFrom(stream)
				h.write("later", 3)
				h.wait(health.JournalLagMax)
				if !soon {
					h.wait(time.Minute)
				}
				run := h.operator.Map().Restore.Run
				goBack()
				for _, one := range back {
					h.power(one, -1)
				}
				h.startOperator()
				if hosts == "restart" {
					h.restartAll()
				}
				h.requireNeverMissing("later0", 30*time.Second)
				h.requireRolledBack("with the older quorum")
				if _, err := h.recoverWith(false); err != nil || h.operator.Map().Restore.Run != run {
					t.Errorf("the map has the restore %v, not %v: %v", h.operator.Map().Restore.Run, run, err)
				}
				h.requireAll()
			})
		})
	}
}

// watchedPlace calls reached between the steps of a restore.
type watchedPlace struct {
	backup.Place
	reached func(moment string)
}

func (p watchedPlace) Wait(ctx context.Context, ok func(*topology.Map) bool) (*topology.Map, error) {
	defer p.reached("laid")
	return p.Place.Wait(ctx, ok)
}

func (p watchedPlace) Restored(ctx context.Context, id ashlar.ID) error {
	p.reached("imported")
	defer p.reached("finished")
	return p.Place.Restored(ctx, id)
}

// restoreWatched is restoreFrom that calls reached at each moment of the restore.
func (h *histories) restoreWatched(stream []byte, reached func(moment string)) {
	h.eraseQuorum()
	h.elect()
	h.startOperator()
	open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(stream)), nil }
	_, err := backup.RestoreAmended(h.ctx, watchedPlace{h.operator, reached}, h.operatorsHosts.Shards, open, func() error {
		reached("adopted")
		for i, one := range h.hosts {
			h.start(one)
			if i == 0 {
				h.wait(5 * time.Second)
				reached("joining")
			}
		}
		return nil
	}, nil, unlockBackup)
	if err != nil {
		h.t.Error(err)
	}
}

// forEachRestoreMoment copies some state directories at a moment of a restore, lets clients write, and sets the
// directories back. It then calls check.
func forEachRestoreMoment(t *testing.T, hosts string, quorum bool, check func(*histories)) {
	for _, moment := range []string{"adopted", "joining", "laid", "imported", "finished"} {
		t.Run(fmt.Sprintf("moment=%s,hosts=%s,quorum=%t", moment, hosts, quorum), func(t *testing.T) {
			runHistories(t, threeHosts, func(h *histories) {
				var back []*host
				if hosts == "go back" {
					back = h.hosts
				}
				var goBack func()
				stream := h.createBackup()
				h.restoreWatched(stream, func(now string) {
					if now == moment {
						goBack = h.imageOf(back, false, quorum)
					}
				})
				h.write("before", 1) // the backup has another version
				h.write("later", 3)
				h.wait(time.Minute)
				goBack()
				for _, one := range back {
					h.power(one, -1)
				}
				h.startOperator()
				if hosts == "restart" {
					h.restartAll()
				}
				if h.operator.Map().Restore.Importing { // the operator completes the restore again
					if err := h.restore(h.ctx, stream); err != nil {
						t.Error(err)
					}
				}
				h.requireNeverMissing("later0", 30*time.Second)
				check(h)
				h.requireAll()
			})
		})
	}
}

func TestMetadataFromDuringARestoreDoesNotServe(t *testing.T) {
	forEachRestoreMoment(t, "go back", true, func(h *histories) {
		h.requireRolledBack("with the snapshot")
		if _, err := h.recoverWith(false); err != nil {
			h.t.Error(err)
		}
	})
}

// The quorum is newer than the hosts, so the shards lack either replicas or rows.
func TestHostsFromDuringARestoreDoNotServe(t *testing.T) {
	forEachRestoreMoment(t, "go back", false, func(h *histories) {
		if _, err := h.recoverWith(false); err != nil {
			h.t.Error(err)
		}
	})
}

// Only the quorum goes back, so the rows of the hosts are newer than the backup.
func TestARepeatedRestoreKeepsNewerRows(t *testing.T) {
	for _, hosts := range []string{"run", "restart"} {
		forEachRestoreMoment(t, hosts, true, func(*histories) {})
	}
}

// Of the history that the restore has begun, the disks that the older quorum reaches have only the marker.
func TestMarkerAloneStopsMetadataFromBeforeARestore(t *testing.T) {
	for n := range 12 {
		second, added, hosts := n&1 != 0, n&2 != 0, []string{"run", "restart", "go back"}[n/4]
		t.Run(fmt.Sprintf("second=%t,added=%t,hosts=%s", second, added, hosts), func(t *testing.T) {
			runHistories(t, threeHosts, func(h *histories) {
				stream, old := h.createBackup(), slices.Clone(h.hosts)
				if second {
					h.restoreFrom(stream)
					h.wait(30 * time.Second)
				}
				var back []*host
				if hosts == "go back" {
					back = old
				}
				hideJournal, goBack := h.imageOfOlderJournal(), h.imageOf(back, false, true)
				h.restoreFrom(stream)
				if added {
					h.addHost(old[0].zone, 1)
				}
				h.write("later", 3)
				h.wait(time.Minute)
				showJournal := hideJournal()
				goBack()
				for _, one := range back {
					h.power(one, -1)
				}
				h.startOperator()
				if hosts == "restart" {
					h.restartAll()
				}
				h.requireNeverMissing("later0", 30*time.Second)
				h.requireRolledBack("with the older quorum")
				if _, err := h.recoverWith(false); err == nil || h.serves() {
					t.Errorf("the recovery has continued without the newer journal, and without consent: %v", err)
				}
				showJournal()
				if _, err := h.recoverWith(false); err != nil {
					t.Error(err)
				}
				h.requireAll()
			})
		})
	}
}

// The recovery examines the shard again after it has given the quorum the map from the disks.
func TestReportNamesTheMissingJournal(t *testing.T) {
	runHistories(t, threeHosts, func(h *histories) {
		stream := h.createBackup()
		hideJournal, goBack := h.imageOfOlderJournal(), h.imageOf(nil, false, true)
		h.restoreFrom(stream)
		h.write("later", 3)
		h.wait(time.Minute)
		hideJournal()
		goBack()
		h.startOperator()
		h.requireNeverMissing("later0", 30*time.Second)
		h.requireRolledBack("with the older quorum")
		report, err := h.recoverWith(true)
		if err != nil || !strings.Contains(strings.Join(report.Losses, "\n"), "has a newer journal, which is not on these disks") {
			t.Errorf("the report lacks the accepted loss: %+v, %v", report, err)
		}
	})
}

// imageOfOlderJournal returns a function that takes all later pieces of the journal off the disks, except
// for the restore markers. What that returns puts them back.
func (h *histories) imageOfOlderJournal() (hide func() (show func())) {
	taken := time.Now()
	return func() func() {
		hidden := map[*disk][]*segment.Record{}
		h.change(func() {
			for _, d := range h.disks {
				for key, r := range d.pieces {
					if key.Stripe.IsJournal() && r.Written.After(taken) && r.Owner.Key != journal.RestoreKey(0) {
						hidden[d] = append(hidden[d], r)
						d.drop(key)
					}
				}
			}
		})
		return func() {
			h.change(func() {
				for _, d := range h.disks {
					for _, r := range hidden[d] {
						d.put(r)
					}
				}
			})
		}
	}
}

// Until then, nothing would tell the metadata from before the restore that it lacks the write.
func TestWritesAfterARestoreWaitForTheJournal(t *testing.T) {
	for _, restart := range []bool{false, true} {
		t.Run(fmt.Sprintf("restart=%t", restart), func(t *testing.T) {
			runHistories(t, threeHosts, func(h *histories) {
				stall := func(by int) {
					h.change(func() {
						for _, d := range h.disks {
							d.stalled += by
						}
					})
				}
				settle := func() {
					h.wait(10 * time.Second)
					if restart {
						h.restartAll()
						h.wait(30 * time.Second)
					}
				}
				stream := h.createBackup()
				stall(1)
				h.restoreFrom(stream)
				settle()
				ctx, cancel := context.WithTimeout(h.ctx, 10*time.Second)
				defer cancel()
				if err := h.s3.SetVersioning(ctx, bucket, store.VersioningEnabled); err == nil {
					t.Error("a write was acknowledged before the journal had begun")
				}
				stall(-1)
				h.wait(30 * time.Second)
				stall(1) // three replicas need not wait any more
				settle()
				h.write("later", 3)
				stall(-1)
				h.requireAll()
			})
		})
	}
}

// replaceReplica erases a state directory, and waits for its replacement.
func (h *histories) replaceReplica() {
	last := h.hosts[len(h.hosts)-1]
	h.power(last, 1)
	h.change(func() { last.eraseState(); h.wipe(last) })
	h.power(last, -1)
	h.wait(time.Minute)
}

// requireNeverMissing accepts errors, but no response that the object does not exist.
func (h *histories) requireNeverMissing(key string, span time.Duration) {
	for end := time.Now().Add(span); time.Now().Before(end); h.wait(100 * time.Millisecond) {
		if _, content, err := h.fetch(h.gateways[0], &object{key: key}); content == nil && err == nil {
			h.t.Errorf("GET %s returns 404", key)
			return
		}
	}
}

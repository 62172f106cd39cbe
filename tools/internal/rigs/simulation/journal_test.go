//go:build integration

package simulation

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
	"ashlar/internal/integrationtest"
	"ashlar/placement/health"
	"ashlar/segment"
	"ashlar/tools/internal/recovery/journalread"
)

var (
	oneDisk    = Shape{Hosts: 1, Zones: 1, Disks: 1, Large: ashlar.Code{K: 1}, Small: ashlar.Code{K: 1}}
	twoHosts   = Shape{Hosts: 2, Zones: 2, Disks: 1, Large: ashlar.Code{K: 1, M: 1}, Small: ashlar.Code{K: 1, M: 1}}
	threeHosts = Shape{Hosts: 3, Zones: 3, Disks: 2, Large: ashlar.Code{K: 3, M: 3}, Small: ashlar.Code{K: 1, M: 1}}
)

// journalRun is a cluster with one shard. Its checks do not stop the run.
type journalRun struct {
	*world
	t *testing.T
	n int
}

func runJournal(t *testing.T, shape Shape, do func(*journalRun)) {
	shape.Groups, shape.Shards, shape.Objects, shape.Fill, shape.DiskDelay = 2, 1, 3, 2, cmp.Or(shape.DiskDelay, 10*time.Millisecond)
	r := run(t, Scenario{Shape: shape}, nil, func(w *world) {
		w.populate()
		do(&journalRun{world: w, t: t})
	})
	if r.Failure != nil || t.Failed() {
		t.Error(strings.Join(r.History, "\n"))
	}
}

// commit sends a put, a delete, an add and an append, and a transaction that is rejected.
func (j *journalRun) commit(valueBytes int) error {
	j.n++
	txn := &meta.Txn{
		ID:      ashlar.RequestID(ashlar.NewID()),
		Puts:    []meta.Put{{Key: fmt.Append(nil, "T", j.n%20), Value: bytes.Repeat([]byte{byte(j.n)}, valueBytes)}},
		Deletes: [][]byte{fmt.Append(nil, "T", (j.n*7)%20)},
		Adds:    []meta.Add{{Key: []byte("N"), Delta: 3}},
	}
	if j.n%5 == 0 {
		txn.Adds = append(txn.Adds, meta.Add{Key: []byte("S"), Delta: 2})
	}
	txn.Append([]byte("S"), []byte{byte(j.n)})
	txn.Append([]byte("R"), nil)
	ctx, cancel := context.WithTimeout(j.ctx, requestTimeout)
	defer cancel()
	if err := j.rows.Commit(ctx, 0, txn); err != nil {
		return err
	}
	rejected := &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Conds: []meta.Cond{{Key: []byte("N"), Kind: meta.CondAbsent}}, Deletes: [][]byte{[]byte("N")}}
	if err := j.rows.Commit(ctx, 0, rejected); !ashlar.Is(err, ashlar.Stale) {
		return fmt.Errorf("want a failed condition: %w", err)
	}
	return nil
}

func (j *journalRun) changes(n, valueBytes int) {
	for range n {
		if err := j.commit(valueBytes); err != nil {
			j.t.Error(err)
		}
	}
}

// compare requires that the set gives the rows that the shard has.
func (j *journalRun) compare(when string, set *journalread.Set) {
	want, got := map[string]string{}, map[string]string{}
	for row, err := range meta.Shard(j.rows, 0).Rows(j.ctx, meta.ScanRequest{Start: []byte{1}}) {
		if err != nil {
			j.t.Errorf("%s: %v", when, err)
		}
		want[string(row.Key)] = string(row.Value)
	}
	maps.DeleteFunc(want, func(key, _ string) bool { return !journal.Covers([]byte(key)) })
	sh, err := set.Shard(j.ctx, 0)
	if err == nil {
		err = sh.Rows(j.ctx, journalread.Options{}, func(row meta.Row) error {
			if row.Key[0] != journal.RowKind {
				got[string(row.Key)] = string(row.Value)
			}
			return nil
		})
	}
	if err != nil || len(sh.Gaps) > 0 || !maps.Equal(got, want) {
		j.t.Errorf("%s: the journal has %d rows that differ from the shard's %d: %v, %+v", when, len(got), len(want), err, sh)
	}
	if all, _ := set.Maps(j.ctx); len(all) == 0 || all[0].Err != nil {
		j.t.Errorf("%s: maps %+v", when, all)
	}
}

// pieces returns those of the journal whose owner's key contains a word.
func (j *journalRun) pieces(word string) (all []*segment.Record) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, d := range j.disks {
		for _, r := range d.pieces {
			if r.Stripe.IsJournal() && strings.Contains(r.Owner.Key, word) {
				all = append(all, r)
			}
		}
	}
	return all
}

func (j *journalRun) erase(all ...*segment.Record) {
	j.change(func() {
		for _, r := range all {
			for _, d := range j.disks {
				d.drop(r.Key)
			}
		}
	})
}

func (j *journalRun) hang(since time.Time) {
	j.change(func() {
		for _, d := range j.disks {
			d.hung = since
		}
	})
}

func TestJournalHasWhatFewReplicasShowed(t *testing.T) {
	twoOnOneMachine := threeHosts
	twoOnOneMachine.Zones, twoOnOneMachine.Hardware.HostsPerMachine = 1, 2
	for _, shape := range []Shape{oneDisk, twoHosts, twoOnOneMachine} {
		runJournal(t, shape, func(j *journalRun) {
			for i := range 6 {
				j.changes(1, i*10*ashlar.KiB)
				j.compare("after a response", j.journal())
			}
			j.hang(time.Now())
			j.clients.Go(func() { j.changes(1, 1) })
			time.Sleep(time.Second)
			ctx, cancel := context.WithTimeout(j.ctx, time.Second)
			defer cancel()
			if _, err := j.rows.Get(ctx, 0, []byte("N")); err == nil {
				t.Error("a row is shown that the journal lacks")
			}
			j.hang(time.Time{})
			j.clients.Wait()
			for _, h := range j.hosts {
				j.crash(h, 0)
				j.start(h)
			}
			j.changes(1, 1)
			j.compare("after a restart", j.journal())
		})
	}
}

func TestJournalFollowsLeadersAndStaysSmall(t *testing.T) {
	integrationtest.Slow(t, "takes over a second")
	runJournal(t, threeHosts, func(j *journalRun) {
		j.change(func() { j.diskBytes += 16 * ashlar.MiB })
		time.Sleep(health.JournalLagMax)
		first := j.pieces("checkpoint")[0].Owner.Key
		for _, h := range j.hosts {
			j.changes(7, 100)
			j.crash(h, 0)
			j.changes(3, 100)
			j.start(h)
			time.Sleep(health.JournalLagMax)
			j.compare("after the loss of "+h.name, j.journal())
		}
		if len(j.pieces(first)) != len(j.pieces("checkpoint")) {
			t.Error("a new leader wrote a checkpoint")
		}
		for range 30 {
			j.changes(5, 30*ashlar.KiB)
			time.Sleep(time.Second)
		}
		time.Sleep(time.Minute)
		j.compare("without m disks", j.journal(j.disks[0], j.disks[2], j.disks[5]))
		sum := 0
		for _, r := range j.pieces("") {
			sum += len(r.Data)
		}
		// 600 KiB of rows twice, and four copies of up to 1 MiB of changes. 4.4 MiB were written.
		if len(j.pieces(first)) > 0 || sum > 5500*ashlar.KiB {
			t.Errorf("the journal takes %d bytes, and %d pieces of its first checkpoint", sum, len(j.pieces(first)))
		}
		before := len(j.model.written)
		time.Sleep(2 * time.Minute)
		if n := len(j.model.written) - before; n > 0 {
			t.Errorf("an idle cluster wrote %d pieces", n)
		}
	})
}

func TestDamagedJournalIsReportedAndReplaced(t *testing.T) {
	runJournal(t, oneDisk, func(j *journalRun) {
		j.changes(3, 1)
		j.changes(1, 2)
		time.Sleep(10 * time.Second)
		all := j.pieces("changes")
		slices.SortFunc(all, func(a, b *segment.Record) int { return b.Written.Compare(a.Written) })
		j.erase(all[1])
		if sh, err := j.journal().Shard(j.ctx, 0); err != nil || len(sh.Gaps) != 1 || !sh.Until.Before(sh.Last) {
			t.Errorf("without a stripe of changes: %+v, %v", sh, err)
		}
		j.erase(j.pieces("checkpoint")...)
		if _, err := j.journal().Shard(j.ctx, 0); !ashlar.Is(err, ashlar.Corrupt) {
			t.Errorf("without a checkpoint: %v", err)
		}
		j.crash(j.hosts[0], 0)
		j.start(j.hosts[0])
		time.Sleep(10 * time.Second)
		if j.serves() {
			t.Error("it serves without the operator's consent, although its checkpoint is on no disk")
		}
		if err := j.operator.AcceptRollback(j.ctx, 0); err != nil {
			t.Error(err)
		}
		time.Sleep(30 * time.Second)
		j.compare("after a restart", j.journal())
	})
}

func TestResponsesWaitForAllCopies(t *testing.T) {
	runJournal(t, Shape{Hosts: 1, Zones: 1, Disks: 3, Large: ashlar.Code{K: 1, M: 2}, Small: ashlar.Code{K: 1, M: 2}}, func(j *journalRun) {
		for range 5 {
			j.commitOnce()
			sets := []*journalread.Set{j.journal(j.disks[:2]...), j.journal(j.disks[1:]...), j.journal(j.disks[0], j.disks[2])}
			for _, set := range sets {
				j.compare("without m disks", set)
			}
		}
		j.change(func() { j.disks[0].hung = time.Now() })
		began := time.Now()
		j.changes(20, 1)
		if time.Since(began) > 2*time.Second {
			t.Errorf("20 writes beside a disk that hangs took %v", time.Since(began))
		}
		j.hang(time.Time{})
	})
}

// commitOnce returns at the moment of a response.
func (j *journalRun) commitOnce() {
	j.n++
	txn := &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: []meta.Put{{Key: fmt.Append(nil, "T", j.n)}}}
	if err := j.rows.Commit(j.ctx, 0, txn); err != nil {
		j.t.Error(err)
	}
}

// Nothing tells the consistency check of this loss, and the data check leaves young stripes out.
func TestMissingPieceOfTheJournalIsRepaired(t *testing.T) {
	runJournal(t, threeHosts, func(j *journalRun) {
		j.changes(3, 1)
		j.pass(10 * time.Second)
		newest := slices.MaxFunc(j.pieces("changes"), func(a, b *segment.Record) int { return a.Written.Compare(b.Written) })
		var other *disk
		j.change(func() {
			other = j.disks[slices.IndexFunc(j.disks, func(d *disk) bool { return d.pieces[newest.Key] == nil })]
		})
		j.erase(newest)
		j.destroyDisk(other) // any change of the disks makes the leader look
		j.pass(30 * time.Second)
		if !slices.ContainsFunc(j.pieces("changes"), func(r *segment.Record) bool { return r.Key == newest.Key }) {
			t.Error("the piece is still missing")
		}
	})
}

func TestJournalOnOfflineDisksIsNotCalledComplete(t *testing.T) {
	runJournal(t, threeHosts, func(j *journalRun) {
		for _, by := range []int{1, -1} {
			for _, d := range j.disks {
				j.editDisk(d, func() { d.failed += by })
			}
			time.Sleep(20 * time.Second)
			j.check()
			if (j.status.Journal.Complete == 1) != (by < 0) {
				t.Errorf("disks offline %t: %v", by > 0, j.status.Journal)
			}
		}
	})
}

func TestTrashWaitsForTheJournal(t *testing.T) {
	for _, kind := range []ashlar.Kind{ashlar.Unavailable, ashlar.Full} {
		runJournal(t, threeHosts, func(j *journalRun) {
			journaled, late := j.model.objects[0], j.model.objects[1]
			stored := func(o *object) (there bool) {
				j.change(func() {
					for _, d := range j.disks {
						for _, r := range d.pieces {
							there = there || r.Owner.Key == o.key
						}
					}
				})
				return there
			}
			err := j.delete(journaled)
			time.Sleep(health.JournalLagMax)
			j.change(func() { j.reject = func(*segment.Record) error { return ashlar.E("disk", "", kind, nil) } })
			if err = errors.Join(err, j.delete(late)); err != nil {
				t.Error(err)
			}
			time.Sleep(health.JournalLagMax)
			j.nap(15 * time.Minute)
			j.pass(time.Minute)
			if !stored(late) || kind == ashlar.Full && stored(journaled) {
				t.Errorf("%v: the deletion that the journal lacks is freed: %t, the other: %t", kind, !stored(late), !stored(journaled))
			}
			j.pass(5 * time.Minute)
			if stored(late) == (kind == ashlar.Full) {
				t.Errorf("%v: minutes later it is freed: %t", kind, !stored(late))
			}
			j.change(func() { j.reject = nil })
			j.pass(4 * time.Minute)
			j.compare("afterwards", j.journal())
			if stored(late) || stored(journaled) {
				t.Errorf("%v: the trash is not freed", kind)
			}
		})
	}
}

func TestCheckpointThatDoesNotFitSparesTheReserve(t *testing.T) {
	runJournal(t, oneDisk, func(j *journalRun) {
		time.Sleep(health.JournalLagMax)
		taken := 0
		j.change(func() {
			j.reject = func(r *segment.Record) error { // as a full log does
				if r.Owner.Offset > 0 {
					return ashlar.E("disk", "", ashlar.Full, nil)
				}
				if strings.Contains(r.Owner.Key, "checkpoint") {
					taken++
				}
				return nil
			}
		})
		j.changes(40, 30*ashlar.KiB)
		j.pass(time.Minute)
		j.check()
		if !j.raised(health.JournalBehind) || taken > 0 {
			t.Errorf("failed checkpoints stored %d pieces; %v", taken, j.status.Journal)
		}
		j.compare("without a new checkpoint", j.journal())
	})
}

func TestOldJournalIsKeptUntilReleased(t *testing.T) {
	runJournal(t, oneDisk, func(j *journalRun) {
		time.Sleep(health.JournalLagMax)
		old := j.pieces("checkpoint")[0].Owner.Key
		j.loseAllMetadata()
		for _, released := range []bool{false, true} {
			if released {
				if err := j.operator.Release(j.ctx, j.operator.Map().Restore.Backup); err != nil {
					t.Error(err)
				}
			}
			for range garbageNaps {
				j.nap(napMax)
				j.pass(afterNap)
			}
			if kept := len(j.pieces(old)) > 0; kept == released {
				t.Errorf("released %t, and the previous checkpoint is kept: %t", released, kept)
			}
			j.compare("days after a recovery", j.journal())
		}
	})
}

func TestJournalLagIsReported(t *testing.T) {
	runJournal(t, threeHosts, func(j *journalRun) {
		time.Sleep(health.JournalLagMax)
		j.hang(time.Now())
		j.changes(1, 1)
		time.Sleep(health.JournalLagMax + 3*time.Second)
		j.check()
		if !j.raised(health.JournalBehind) || j.status.Journal.Lag <= health.JournalLagMax {
			t.Errorf("while the disks hang: %+v", j.status.Journal)
		}
		j.hang(time.Time{})
		time.Sleep(3 * time.Second)
		j.check()
		if j.raised(health.JournalBehind) || j.status.Journal.Complete != 1 {
			t.Errorf("afterwards: %+v", j.status.Journal)
		}
	})
}

func TestDeletesProceedWhenTheJournalHasNoSpace(t *testing.T) {
	runJournal(t, oneDisk, func(j *journalRun) {
		capacity := j.diskBytes
		j.change(func() { j.diskBytes = 1 })
		if err := j.delete(j.model.objects[0]); err != nil {
			t.Error(err)
		}
		ctx, cancel := context.WithTimeout(j.ctx, requestTimeout)
		defer cancel()
		put := &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: []meta.Put{{Key: []byte("T")}}}
		if err := j.rows.Commit(ctx, 0, put); !ashlar.Is(err, ashlar.Full) {
			t.Errorf("a write that cannot be journaled: %v", err)
		}
		j.change(func() { j.diskBytes = capacity })
		time.Sleep(health.JournalLagMax)
		j.changes(1, 1)
		j.compare("with space again", j.journal())
	})
}

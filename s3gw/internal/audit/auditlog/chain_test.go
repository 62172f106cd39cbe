package auditlog

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/internal/events/notifyqueue"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/notify"
	"ashlar/s3gw/store/row"
)

var errInjected = errors.New("injected")

// fuse fails one call. It is for one goroutine.
type fuse struct{ failAt, calls int }

func (f *fuse) next() error {
	f.calls++
	if f.calls == f.failAt {
		return errInjected
	}
	return nil
}

// disarm reports whether the call has failed.
func (f *fuse) disarm() bool {
	failed := f.calls >= f.failAt
	f.failAt = 0
	return failed
}

// sweep runs test with a fuse for the first call, for the second, and so on until none fails.
func sweep(t *testing.T, test func(w *world, f *fuse) (failed bool)) {
	for failAt, more := 1, true; more && !t.Failed(); failAt++ {
		inWorld(t, func(w *world) { more = test(w, &fuse{failAt: failAt}) })
		if t.Failed() {
			t.Logf("call %d has failed", failAt)
		}
	}
}

// intercept calls before ahead of each call of the metadata, which fails with its result. Reads have no txn.
func intercept(l *Log, before func(txn *meta.Txn) error) { interceptViews(l.Runner, before) }

func interceptViews(r *job.Runner, before func(txn *meta.Txn) error) {
	view := r.View
	r.View = func(options meta.Options, change *audit.Change) *job.Runner {
		v := view(options, change)
		interceptViews(v, before)
		return v
	}
	get, scan, commit := r.Get, r.Scan, r.Commit
	r.Get = func(ctx context.Context, shard ashlar.ShardID, key []byte) (*meta.Row, error) {
		if err := before(nil); err != nil {
			return nil, err
		}
		return get(ctx, shard, key)
	}
	r.Scan = func(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
		if err := before(nil); err != nil {
			return meta.ScanPage{}, err
		}
		return scan(ctx, shard, req)
	}
	r.Commit = func(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
		if err := before(txn); err != nil {
			return err
		}
		return commit(ctx, shard, txn)
	}
}

// beforeFirstCommit runs a rival between a log's reads and its next commit.
func beforeFirstCommit(l *Log, rival func()) {
	intercept(l, func(txn *meta.Txn) error {
		if txn != nil && rival != nil {
			rival()
			rival = nil
		}
		return nil
	})
}

func (w *world) store(puts ...meta.Put) {
	w.must(w.rows.Commit(w.Context(), 0, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: puts}))
}

// pend commits the record of a change of each resource.
func (w *world) pend(resources ...string) {
	for _, name := range resources {
		w.store((&audit.Record{Time: time.Now(), Resource: name, Result: audit.OK}).Txn().Puts...)
	}
}

// chained chains what is pending, and returns all records in the metadata.
func (w *world) chained(l *Log) (records []audit.Record) {
	w.Helper()
	_, err := l.chainAll(w.Context(), true)
	w.must(err)
	rows, err := l.after(w.Context(), sortRecord, 0, 4*pageRows)
	w.must(err)
	records = make([]audit.Record, len(rows))
	for i := range rows {
		w.must(json.Unmarshal(rows[i].Value, &records[i]))
	}
	return records
}

func resourcesOf(records []audit.Record) (names []string) {
	for _, r := range records {
		names = append(names, r.Resource)
	}
	return names
}

func (w *world) logWith(settings audit.Settings) *Log {
	l, _ := w.idleLog()
	w.must(l.ChangeSettings(w.Context(), nil, func(s *audit.Settings) error { *s = settings; return nil }))
	return l
}

func (w *world) expectQueue(l *Log, pending, lost int64) {
	w.Helper()
	if list, err := l.List(w.Context(), 1); err != nil || len(list) != 1 || list[0].Pending != pending || list[0].Lost != lost {
		w.Errorf("the queues are %+v, want %d pending and %d lost: %v", list, pending, lost, err)
	}
}

func TestChainingWithEachCallFailing(t *testing.T) {
	sweep(t, func(w *world, f *fuse) bool {
		l := w.logWith(audit.Settings{Notify: []string{"siem"}})
		w.pend("a", "b")
		w.commands = []string{"command"}
		intercept(l, func(*meta.Txn) error { return f.next() })
		_, err := l.chainAll(w.Context(), true)
		failed := f.disarm()
		if failed && !errors.Is(err, errInjected) || !failed && err != nil {
			w.Errorf("got %v", err)
		}
		if got := resourcesOf(w.chained(l)); !slices.Equal(got, []string{"command", "a", "b"}) {
			w.Errorf("the log has %q", got)
		}
		w.expectQueue(l, 3, 0)
		return failed
	})
}

// The keys of pending rows come from the gateways' clocks, which may differ.
func TestABurstIsChainedInTheOrderOfItsCommits(t *testing.T) {
	inWorld(t, func(w *world) {
		const recordBytesMax = 2000
		l, _ := w.idleLog()
		var want []string
		for i := range 2 * chainBytesMax / 1000 {
			r := &audit.Record{Time: time.Now(), Resource: fmt.Sprint(i, strings.Repeat("k", 1000))}
			w.store(meta.Put{Key: row.AuditKey(row.AuditPending, fmt.Appendf(nil, "%016d", 9999-i)), Value: r.Append(nil)})
			want = append(want, r.Resource)
		}
		intercept(l, func(txn *meta.Txn) error {
			if txn != nil && len(txn.Deletes)*1000 > chainBytesMax+recordBytesMax {
				return fmt.Errorf("one transaction chains %d records", len(txn.Deletes))
			}
			return nil
		})
		if got := resourcesOf(w.chained(l)); !slices.Equal(got, want) {
			w.Errorf("the log has %d of %d records, or another order", len(got), len(want))
		}
	})
}

func TestADamagedPendingRowCountsAsLost(t *testing.T) {
	for _, value := range []string{"", `{"time":`, `{"seq":7}`} {
		inWorld(t, func(w *world) {
			l, _ := w.idleLog()
			w.store(meta.Put{Key: row.AuditKey(row.AuditPending, make([]byte, 16)), Value: []byte(value)})
			w.pend("a")
			if got := w.chained(l); len(got) != 2 || got[0].Action != audit.ActionLost || got[0].Lost != 1 || got[1].Resource != "a" {
				w.Errorf("%q: the log has %+v", value, got)
			}
		})
	}
}

func TestAFullQueueDoesNotHoldUpTheLog(t *testing.T) {
	inWorld(t, func(w *world) {
		l := w.logWith(audit.Settings{Notify: []string{"siem"}})
		l.SetMax(2)
		w.pend("a", "b")
		w.chained(l)
		time.Sleep(notifyqueue.LookEvery)
		w.pend("c", "d", "e")
		if len(w.chained(l)) != 5 {
			w.Error("the log lacks records")
		}
		w.expectQueue(l, 5, 0)
	})
}

func TestATargetGetsARecordAtOnce(t *testing.T) {
	inWorld(t, func(w *world) {
		l, sent := w.logWith(audit.Settings{Notify: []string{"siem"}}), make(chan *notify.Event, 1)
		go l.Sender(notifyqueue.AuditQueue("siem"), func(_ context.Context, e *notify.Event) error { sent <- e; return nil }).Run(w.Context())
		synctest.Wait()
		w.pend("a")
		w.chained(l)
		synctest.Wait()
		if len(sent) != 1 {
			w.Error("the record waits for the next poll")
		}
	})
}

func TestAnExpiredMarkerIsAnInterruption(t *testing.T) {
	for _, renewed := range []bool{false, true} {
		inWorld(t, func(w *world) {
			l, _ := w.idleLog()
			mark := func() {
				w.store(put(row.AuditKey(sortMarker, make([]byte, 16)), marker{Gateway: "other", Records: 3, Expires: time.Now().Add(markerLife)}))
			}
			mark()
			time.Sleep(markerLife)
			if len(w.chained(l)) != 0 {
				w.Error("a marker is reported before it has expired")
			}
			time.Sleep(time.Nanosecond)
			if renewed {
				beforeFirstCommit(l, mark)
			}
			got := w.chained(l)
			if reported := len(got) == 1 && got[0].Via == "other" && got[0].Details["Waiting"] == "3"; reported == renewed || len(got) > 1 {
				w.Errorf("renewed meanwhile: %v; the log has %+v", renewed, got)
			}
		})
	}
}

func TestCommandsAndARecoveryAreChainedOnce(t *testing.T) {
	inWorld(t, func(w *world) {
		l, _ := w.idleLog()
		commands := strings.Fields("a b c d e f g") // more than one response of the quorum
		w.commands = slices.Clone(commands)
		w.generation.Add(1)
		for range 2 {
			if got := w.chained(l); len(got) == 0 || got[0].Action != audit.ActionRecovered || !slices.Equal(resourcesOf(got[1:]), commands) {
				w.Errorf("the log has %+v", got)
			}
		}
	})
}

// damagedQuorum has a record that cannot be read.
type damagedQuorum struct{}

func (damagedQuorum) CollectAudit(context.Context, []string) ([][]byte, error) {
	return [][]byte{[]byte("{")}, nil
}

func TestAnUnreadableCommandStaysInTheQuorum(t *testing.T) {
	inWorld(t, func(w *world) {
		l, _ := w.idleLog()
		l.Quorum = damagedQuorum{}
		w.pend("a")
		if got := resourcesOf(w.chained(l)); !slices.Equal(got, []string{"a"}) {
			w.Errorf("the log has %q", got)
		}
	})
}

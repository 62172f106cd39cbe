//go:build integration

package simulation

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
)

// plantBadHead makes the head of the journal list its checkpoint for deletion, and restarts the host.
func plantBadHead(w *world) error {
	time.Sleep(time.Minute) // until the journal is idle
	ctx, cancel := context.WithTimeout(w.ctx, requestTimeout)
	defer cancel()
	row, err := w.rows.Get(ctx, 0, []byte{journal.RowKind, 'h'})
	var head map[string]json.RawMessage
	if err = errors.Join(err, json.Unmarshal(row.Value, &head)); err != nil {
		return err
	}
	head["old_extents"] = json.RawMessage("[" + string(head["checkpoint"]) + "]")
	value, err := json.Marshal(head)
	txn := &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: []meta.Put{{Key: row.Key, Value: value}}}
	err = errors.Join(err, w.rows.Commit(ctx, 0, txn))
	w.crash(w.hosts[0], 0)
	w.start(w.hosts[0])
	time.Sleep(time.Minute)
	return err
}

func TestABadHeadIsReplacedAndStopsNoWrites(t *testing.T) {
	shape := oneDisk
	shape.Groups, shape.Shards, shape.Objects, shape.Fill, shape.DiskDelay = 2, 1, 3, 2, 10*time.Millisecond
	r := run(t, Scenario{Shape: shape}, nil, func(w *world) {
		w.populate()
		if err := plantBadHead(w); err != nil || !w.failed() {
			t.Errorf("the head is not reported: %v", err)
		}
		w.change(func() { w.result.Failure = nil })
		if err := w.putKey(w.fork(), write{}); err != nil {
			t.Error(err)
		}
		if w.awaitHealthy() {
			w.loseAllMetadata()
		}
	})
	if r.Failure != nil || r.Counts.Requests["loss of all metadata"] != 1 {
		t.Errorf("%v after %v", r.Failure, r.Counts.Requests)
	}
}

func TestAViolatedInvariantFailsTheRun(t *testing.T) {
	planted := errors.New("invariant violated: planted")
	for name, c := range map[string]struct {
		plant func(*world) error
		want  string
	}{
		"in the journal":  {plantBadHead, "would delete its checkpoint"},
		"in a debug line": {func(w *world) error { w.log.With("host", "a1").Debug("retry", "error", planted); return nil }, "planted"},
		"in a response":   {func(w *world) error { w.change(func() { w.count("PUT", planted) }); return nil }, "planted"},
		"of a command":    {func(w *world) error { w.note("ashlar recover: %v", planted); return nil }, "planted"},
	} {
		shape := oneDisk
		shape.Groups, shape.Shards, shape.Objects, shape.Fill, shape.DiskDelay = 2, 1, 3, 2, 10*time.Millisecond
		r := run(t, Scenario{Shape: shape}, nil, func(w *world) {
			w.populate()
			if err := c.plant(w); err != nil {
				t.Error(err)
			}
		})
		if f := r.Failure; f == nil || f.Property != Invariants || !strings.Contains(f.Text, c.want) {
			t.Errorf("%s: the run ends with %v", name, f)
		}
	}
}

package journaling

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
)

func (r *rig) scan(w *Writer, prefix string) (keys []string, err error) {
	ctx, cancel := context.WithTimeout(r.Context(), sec)
	defer cancel()
	page, err := w.Journaled().Scan(ctx, r.shard, meta.ScanRequest{Start: []byte(prefix), End: []byte(prefix + "~"), Limit: 10})
	for _, row := range page.Rows {
		keys = append(keys, string(row.Key))
	}
	return keys, err
}

// wantFreeable checks which of the rows with a prefix the trash worker sees. If none, it must be told to wait.
func (r *rig) wantFreeable(prefix string, want ...string) {
	r.Helper()
	if got, err := r.scan(r.w, prefix); !slices.Equal(got, want) || ashlar.Is(err, ashlar.Busy) != (len(want) == 0) {
		r.Errorf("the trash sees %q, want %q: %v", got, want, err)
	}
}

func TestTheTrashWaitsForTheJournal(t *testing.T) {
	withJournal(t, 1, 3, func(r *rig) {
		r.change("a2")
		r.change("a1")
		r.wantFreeable("a", "a1", "a2")
		r.wantAt("write", 0)
		r.wantRecovery()

		r.delay("write changes", time.Hour)
		r.change("a3")
		if keys, err := r.scan(r.w, "a"); keys != nil || !ashlar.Is(err, ashlar.Unavailable) {
			r.Errorf("while the journal is behind: %q, %v", keys, err)
		}
		if keys, err := r.scan(r.w, "b"); keys != nil || err != nil {
			r.Errorf("an empty trash: %q, %v", keys, err)
		}
		keys, err := r.scan(New(r.w.cfg), "a")
		if _, ok := errors.AsType[*wire.NotLeader](err); keys != nil || !ok {
			r.Errorf("on a host that does not lead: %q, %v", keys, err)
		}
		r.fail("scan", errFault)
		if _, err := r.scan(r.w, "a"); err != errFault {
			r.Errorf("a scan that fails: %v", err)
		}
	})
}

func TestTheTrashWaitsTwoMinutesForAFullJournal(t *testing.T) {
	withJournal(t, 1, 3, func(r *rig) {
		for range 2 {
			r.put("a1", "journaled")
			r.fail("write changes", errFull)
			r.change("a2")
			sleep(sec)
			r.wantFreeable("a1", "a1") // that is no wait
			sleep(time.Minute)
			r.wantFreeable("a", "a1")
			sleep(spaceWait)
			r.wantFreeable("a2")
			sleep(1)
			r.wantFreeable("a", "a1", "a2")
			r.heal()
			sleep(time.Minute)
		}
	})
}

func TestTheTrashWaitsForTheFirstCheckpoint(t *testing.T) {
	for err, later := range map[error][]string{errFault: nil, errFull: {"a"}} {
		withRig(t, 1, 3, func(r *rig) {
			r.fail("write checkpoint", err)
			r.start()
			r.put("a", "1")
			r.wantFreeable("a")
			sleep(spaceWait + 1)
			r.wantFreeable("a", later...)
		})
	}
}

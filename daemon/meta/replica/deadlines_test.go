package replica

import (
	"context"
	"testing"

	"ashlar/daemon/meta"
	"ashlar/internal/ctxleak"
)

func TestACallWithoutADeadlineLeavesNoTimer(t *testing.T) {
	h := newStepped(t, 1, 1).withJournal().begin()
	h.stop() // so each call returns at once
	key := []byte("k")
	for name, call := range map[string]func(context.Context) error{
		"get":            func(ctx context.Context) error { _, err := h.Get(ctx, 0, key); return err },
		"scan":           func(ctx context.Context) error { _, err := h.Scan(ctx, 0, meta.ScanRequest{}); return err },
		"commit":         func(ctx context.Context) error { return h.Commit(ctx, 0, deleting("k")) },
		"a leader's get": func(ctx context.Context) error { _, err := h.tenure.Get(ctx, 0, key); return err },
		"a note":         func(ctx context.Context) error { return h.tenure.Note(ctx, key) },
	} {
		parent := ctxleak.New()
		if err := call(parent); err == nil || parent.Left() > 0 {
			t.Errorf("%s: %d timers are left: %v", name, parent.Left(), err)
		}
	}
}

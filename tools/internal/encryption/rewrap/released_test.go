package rewrap

import (
	"context"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
)

// directStore takes options only as an argument.
type directStore struct {
	meta.Store
	calls recordedCalls
}

func (s *directStore) Calls() (meta.Store, meta.Calls) { return s, &s.calls }

// recordedCalls keeps the options of the last commit.
type recordedCalls struct {
	meta.Calls
	options meta.Options
}

func (c *recordedCalls) Commit(_ context.Context, opts meta.Options, _ ashlar.ShardID, _ *meta.Txn) error {
	c.options = opts
	return nil
}

func TestAHeldCommitHasTheOptionsOfItsContext(t *testing.T) {
	rows := &directStore{}
	h := (&Cluster{Meta: rows}).newHold(nil)
	if err := h.Commit(meta.WithJournaled(t.Context(), true), 0, &meta.Txn{}); err != nil {
		t.Fatal(err)
	}
	if !rows.calls.options.Journaled {
		t.Error("the commit does not wait for the journal")
	}
}

package job

import (
	"context"
	"slices"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/audit"
)

func TestBoundCallsHaveTheirOptions(t *testing.T) {
	var removals []bool
	view := func(options meta.Options, _ *audit.Change) *Runner {
		note := func() { removals = append(removals, options.Removal) }
		return &Runner{
			Get: func(_ context.Context, _ ashlar.ShardID, _ []byte) (*meta.Row, error) {
				note()
				return nil, nil
			},
			Scan: func(_ context.Context, _ ashlar.ShardID, _ meta.ScanRequest) (meta.ScanPage, error) {
				note()
				return meta.ScanPage{}, nil
			},
			Commit: func(_ context.Context, _ ashlar.ShardID, _ *meta.Txn) error {
				note()
				return nil
			},
		}
	}
	r := view(meta.Options{}, nil)
	r.View = view
	bound := r.Bind(meta.Options{Removal: true})
	if _, err := bound.Get(t.Context(), 0, []byte("missing")); !ashlar.Is(err, ashlar.NotFound) {
		t.Errorf("a missing row gives %v, want NotFound", err)
	}
	_, _ = bound.Scan(t.Context(), 0, meta.ScanRequest{})
	_ = bound.Commit(t.Context(), 0, &meta.Txn{})
	_ = r.Commit(t.Context(), 0, &meta.Txn{})
	if want := []bool{true, true, true, false}; !slices.Equal(removals, want) {
		t.Errorf("the calls have Removal = %v, want %v", removals, want)
	}
}

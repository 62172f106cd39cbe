package job

import (
	"context"
	"slices"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
)

func TestBoundCallsHaveTheirOptions(t *testing.T) {
	var removals []bool
	note := func(ctx context.Context) { removals = append(removals, meta.OptionsOf(ctx).Removal) }
	r := &Runner{
		Get: func(ctx context.Context, _ ashlar.ShardID, _ []byte) (*meta.Row, error) {
			note(ctx)
			return nil, nil
		},
		Scan: func(ctx context.Context, _ ashlar.ShardID, _ meta.ScanRequest) (meta.ScanPage, error) {
			note(ctx)
			return meta.ScanPage{}, nil
		},
		Commit: func(ctx context.Context, _ ashlar.ShardID, _ *meta.Txn) error {
			note(ctx)
			return nil
		},
	}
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

package job

import (
	"context"

	"ashlar"
	"ashlar/daemon/meta"
)

// Bind returns Get, Scan and Commit as a store whose calls all have the options.
func (r *Runner) Bind(options meta.Options) meta.Store {
	if options.IsZero() {
		return runnerStore{r}
	}
	return runnerStore{r.View(options, nil)}
}

// runnerStore implements meta.Store with the functions of a Runner.
type runnerStore struct{ r *Runner }

func (s runnerStore) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	found, err := s.r.Get(ctx, shard, key)
	if err != nil {
		return meta.Row{}, err
	}
	if found == nil {
		return meta.Row{}, ashlar.E("job: get", "", ashlar.NotFound, nil)
	}
	return *found, nil
}

func (s runnerStore) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	return s.r.Scan(ctx, shard, req)
}

func (s runnerStore) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	return s.r.Commit(ctx, shard, txn)
}

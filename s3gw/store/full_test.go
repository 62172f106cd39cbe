package store

import (
	"context"
	"errors"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
)

func TestFullIsReportedAtOnce(t *testing.T) {
	r := newRig(t)
	attempts := 0
	r.meta.OnCommit(func(_ context.Context, _ ashlar.ShardID, txn *meta.Txn, next func() error) error {
		attempts++
		if attempts > 1 {
			return next()
		}
		return meta.VolumeFull("dir", errors.New("no space"))
	})
	if _, err := r.PutObject(r.ctx, &PutRequest{Bucket: "b", Key: "k"}, body([]byte("never"))); !meta.IsVolumeFull(err) {
		t.Errorf("after %d attempts: %v", attempts, err)
	}
}

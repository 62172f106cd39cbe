package store

import (
	"testing"

	"ashlar/daemon/wire"
	"ashlar/s3gw/internal/buckets/catalog"
)

// TestBucketSaysWhenWritesAreAcknowledged, from the next write through any gateway on.
func TestBucketSaysWhenWritesAreAcknowledged(t *testing.T) {
	r := newRig(t)
	for _, a := range []wire.Ack{wire.AckQuorum, wire.AckAll, wire.AckFast, wire.AckQuorum} {
		want(t, r.SetBucketAck(r.ctx, "b", a), nil)
		if got, err := r.BucketAck(r.ctx, "b"); err != nil || got != a {
			t.Errorf("%v was set: %v, %v", a, got, err)
		}
		r.put(t, "b", "k", "content")
		if r.stripes.Ack != a {
			t.Errorf("%v was set, a write asked for %v", a, r.stripes.Ack)
		}
	}
	want(t, r.PutSetting(r.ctx, "b", catalog.SettingAck, []byte("of a later version")), nil)
	if got, err := r.BucketAck(r.ctx, "b"); err != nil || got != wire.AckQuorum {
		t.Errorf("an unknown word: %v, %v", got, err)
	}
	want(t, r.SetBucketAck(r.ctx, "other", wire.AckAll), ErrNoSuchBucket)
}

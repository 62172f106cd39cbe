package store_test

import (
	"testing"

	"pgregory.net/rapid"

	. "ashlar/s3gw/internal/storetest"
)

// TestVersionsAgainstModel runs random writes through two gateways, one of which
// remembers an old state of the bucket, and compares everything with the model.
func TestVersionsAgainstModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		r := BareRig(t.Context())
		Want(t, r.CreateBucket(r.Ctx, "me", "b", ""), nil)
		second := r.Again()
		m := &VersionModel{Keys: map[string][]ModelVersion{}}
		for range rapid.IntRange(1, 25).Draw(t, "steps") {
			s := r.Store
			if rapid.Bool().Draw(t, "second") {
				s = second
			}
			m.Step(t, r, s)
			m.Compare(t, r, s)
		}
		m.Empty(t, r)
		r.Close()
		second.Close()
	})
}

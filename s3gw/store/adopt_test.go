package store

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/race/racetest"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/notify"
	"ashlar/s3gw/store/row"
)

// branch returns a store with a copy of the rows, on the same stripes.
func (r *rig) branch(t *testing.T) *rig {
	other := bareRig(r.ctx)
	other.Close()
	other.stripes, other.clock = r.stripes, r.clock
	other.Store = other.again()
	t.Cleanup(other.Close)
	for shard := range ashlar.ShardID(testShards) {
		for _, rw := range r.rows(t, shard) {
			want(t, other.meta.Commit(r.ctx, shard, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: []meta.Put{{Key: rw.Key, Value: rw.Value}}}), nil)
		}
	}
	return other
}

// adopt adds all rows of another store in a random order.
func (r *rig) adopt(t *testing.T, other *rig, random *rand.Rand) {
	var rows []meta.Row
	for shard := range ashlar.ShardID(testShards) {
		rows = append(rows, other.rows(t, shard)...)
	}
	random.Shuffle(len(rows), func(i, k int) { rows[i], rows[k] = rows[k], rows[i] })
	a := NewAdopter(r.meta)
	for _, rw := range rows {
		want(t, a.Prepare(r.ctx, rw), nil)
	}
	_, err := MendBuckets(r.ctx, r.meta)
	want(t, err, nil)
	for _, rw := range rows {
		want(t, a.Add(r.ctx, rw), nil)
	}
	for _, rw := range rows {
		want(t, a.Requeue(r.ctx, rw), nil)
	}
}

// Both histories put and delete keys, and the target is away. Afterwards its reader must know each current
// object of the other history, and no event of that may contradict what a key has.
func TestAdoptedObjectsKeepTheirUnsentEvents(t *testing.T) {
	for seed := range racetest.Scaled[uint64](20, 3) {
		random := rand.New(rand.NewPCG(seed, 0))
		r := newRig(t)
		if seed%2 == 0 {
			want(t, r.SetVersioning(r.ctx, "b", VersioningEnabled), nil)
		}
		r.tells(t, "b")
		shared := r.put(t, "b", "shared", "both histories have its event")
		other, own := r.branch(t), 1
		last := map[string]*rig{}
		for i := range 12 {
			r.clock.advance(time.Second)
			key, history := fmt.Sprint(random.IntN(5)), []*rig{r, other}[random.IntN(2)]
			history.put(t, "b", key, fmt.Sprint("content ", i))
			if last[key] = history; history == r {
				own++
			}
		}
		other.put(t, "b", "deleted", "so its creation is not announced")
		_, err := other.DeleteObject(r.ctx, "b", "deleted", "", "me", Conditions{})
		want(t, err, nil)
		added := 1 // the delete, or its marker
		for _, history := range last {
			if history == other {
				added++
			}
		}
		_, err = other.DeleteObject(r.ctx, "b", "shared", shared.Version, "me", Conditions{}) // it comes back
		want(t, err, nil)
		r.adopt(t, other, random)
		r.adopt(t, other, random)
		queues, err := r.Queues(r.ctx)
		want(t, err, nil)
		var e ear
		_, _, err = pour(r.ctx, r.Store, &e)
		want(t, err, nil)
		if len(e.heard) != own+added || queues[0].Pending != int64(own+added) {
			t.Fatalf("seed %d: %d events are sent of %d that wait, want %d own and %d added ones", seed, len(e.heard), queues[0].Pending, own, added)
		}
		newest := map[string]notify.Event{}
		for _, event := range e.heard {
			if event.Sequence >= newest[event.Key].Sequence {
				newest[event.Key] = event
			}
		}
		for key := range last {
			o, err := r.HeadObject(r.ctx, "b", key, "")
			if want(t, err, nil); newest[key].ETag != o.ETag {
				t.Errorf("seed %d: %s has the ETag %s, but its newest event is %+v", seed, key, o.ETag, newest[key])
			}
		}
	}
}

func TestAdoptedVersionsJoinInTheOrderOfTheirWrites(t *testing.T) {
	for seed := range uint64(20) {
		random, versioned := rand.New(rand.NewPCG(seed, 0)), seed%2 == 0
		r := newRig(t)
		r.put(t, "b", "0", "null version")
		if versioned {
			want(t, r.SetVersioning(r.ctx, "b", VersioningEnabled), nil)
		}
		other := r.branch(t)
		want(t, other.CreateBucket(r.ctx, "me", "later", ""), nil)
		other.put(t, "later", "k", "in a new bucket")
		latest, versions := map[string]string{}, map[[2]string]string{}
		for i := range 12 {
			r.clock.advance(time.Second)
			key, content := fmt.Sprint(random.IntN(4)), fmt.Sprint("content ", i)
			o := []*rig{r, other}[random.IntN(2)].put(t, "b", key, content)
			if latest[key] = content; versioned {
				versions[[2]string{key, o.Version}] = content
			}
		}
		for range 2 {
			r.adopt(t, other, random)
			for key, content := range latest {
				if got := r.read(t, "b", key); got != content {
					t.Errorf("seed %d: %s is %q, want %q", seed, key, got, content)
				}
			}
			for name, content := range versions {
				o, err := r.HeadObject(r.ctx, "b", name[0], name[1])
				if want(t, err, nil); r.content(t, &o, 0, o.Bytes) != content {
					t.Errorf("seed %d: version %v differs", seed, name)
				}
			}
			r.read(t, "later", "k")
		}
		if versioned { // otherwise the other store's trash has stripes
			r.audit(t)
		}
	}
}

func TestAStandbyAdoptsVersionsAlthoughItRejectsClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		createAgain := func(s *scene) error { // so that its writes must pass the gate of shard 0
			s.m.Shards = s.m.Shards[:1]
			return s.CreateBucketWith(s.ctx, "me", "b", "", BucketOptions{Slots: 1})
		}
		s := newScene(t, 1, deleteBucket, setGate(writegate.Open), createAgain, diverge(putKey("saved")), setGate(writegate.Closed))
		want(t, putKey("new")(s), writegate.ErrStandby)
		if s.do(adoptForeign); !slices.Equal(s.listedKeys(), []string{"saved"}) {
			t.Errorf("the bucket has %q", s.listedKeys())
		}
	})
}

func TestAVersionWithoutItsBucketIsNotAdopted(t *testing.T) {
	r, other := newRig(t), newRig(t)
	other.put(t, "b", "k", "in another bucket of that name")
	for shard := range ashlar.ShardID(testShards) {
		for _, rw := range other.rows(t, shard) {
			if rw.Key[0] == row.KindObject {
				want(t, NewAdopter(r.meta).Add(r.ctx, rw), ErrNotAdopted)
			}
		}
	}
}

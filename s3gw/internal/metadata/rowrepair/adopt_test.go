package rowrepair_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/internal/race/racetest"
	"ashlar/s3gw/internal/standby/writegate"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/notify"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// Both histories put and delete keys, and the target is away. Afterwards its reader must know each current
// object of the other history, and no event of that may contradict what a key has.
func TestAdoptedObjectsKeepTheirUnsentEvents(t *testing.T) {
	for seed := range racetest.Scaled[uint64](20, 3) {
		random := rand.New(rand.NewPCG(seed, 0))
		r := NewRig(t)
		if seed%2 == 0 {
			Want(t, r.SetVersioning(r.Ctx, "b", store.VersioningEnabled), nil)
		}
		r.Tells(t, "b")
		shared := r.Put(t, "b", "shared", "both histories have its event")
		other, own := r.Branch(t), 1
		last := map[string]*Rig{}
		for i := range 12 {
			r.Clock.Advance(time.Second)
			key, history := fmt.Sprint(random.IntN(5)), []*Rig{r, other}[random.IntN(2)]
			history.Put(t, "b", key, fmt.Sprint("content ", i))
			last[key] = history
			if history == r {
				own++
			}
		}
		other.Put(t, "b", "deleted", "so its creation is not announced")
		_, err := other.DeleteObject(r.Ctx, "b", "deleted", "", "me", store.Conditions{})
		Want(t, err, nil)
		added := 1 // the delete, or its marker
		for _, history := range last {
			if history == other {
				added++
			}
		}
		_, err = other.DeleteObject(r.Ctx, "b", "shared", shared.Version, "me", store.Conditions{}) // it comes back
		Want(t, err, nil)
		r.Adopt(t, other, random)
		r.Adopt(t, other, random)
		queues, err := r.Queues(r.Ctx)
		Want(t, err, nil)
		var e Ear
		_, _, err = Pour(r.Ctx, r.Store, &e)
		Want(t, err, nil)
		if len(e.Heard) != own+added || queues[0].Pending != int64(own+added) {
			t.Fatalf("seed %d: %d events are sent of %d that wait, want %d own and %d added ones", seed, len(e.Heard), queues[0].Pending, own, added)
		}
		newest := map[string]notify.Event{}
		for _, event := range e.Heard {
			if event.Sequence >= newest[event.Key].Sequence {
				newest[event.Key] = event
			}
		}
		for key := range last {
			o, err := r.HeadObject(r.Ctx, "b", key, "")
			Want(t, err, nil)
			if newest[key].ETag != o.ETag {
				t.Errorf("seed %d: %s has the ETag %s, but its newest event is %+v", seed, key, o.ETag, newest[key])
			}
		}
	}
}

func TestAdoptedVersionsJoinInTheOrderOfTheirWrites(t *testing.T) {
	for seed := range uint64(20) {
		random, versioned := rand.New(rand.NewPCG(seed, 0)), seed%2 == 0
		r := NewRig(t)
		r.Put(t, "b", "0", "null version")
		if versioned {
			Want(t, r.SetVersioning(r.Ctx, "b", store.VersioningEnabled), nil)
		}
		other := r.Branch(t)
		Want(t, other.CreateBucket(r.Ctx, "me", "later", ""), nil)
		other.Put(t, "later", "k", "in a new bucket")
		latest, versions := map[string]string{}, map[[2]string]string{}
		for i := range 12 {
			r.Clock.Advance(time.Second)
			key, content := fmt.Sprint(random.IntN(4)), fmt.Sprint("content ", i)
			o := []*Rig{r, other}[random.IntN(2)].Put(t, "b", key, content)
			latest[key] = content
			if versioned {
				versions[[2]string{key, o.Version}] = content
			}
		}
		for range 2 {
			r.Adopt(t, other, random)
			for key, content := range latest {
				if got := r.Read(t, "b", key); got != content {
					t.Errorf("seed %d: %s is %q, want %q", seed, key, got, content)
				}
			}
			for name, content := range versions {
				o, err := r.HeadObject(r.Ctx, "b", name[0], name[1])
				Want(t, err, nil)
				if r.Content(t, &o, 0, o.Bytes) != content {
					t.Errorf("seed %d: version %v differs", seed, name)
				}
			}
			r.Read(t, "later", "k")
		}
		if versioned { // otherwise the other store's trash has stripes
			r.Audit(t)
		}
	}
}

func TestAStandbyAdoptsVersionsAlthoughItRejectsClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		createAgain := func(s *Scene) error { // so that its writes must pass the gate of shard 0
			s.Map.Shards = s.Map.Shards[:1]
			return s.CreateBucketWith(s.Ctx, "me", "b", "", store.BucketOptions{Slots: 1})
		}
		s := NewScene(t, 1, DeleteBucket, SetGate(writegate.Open), createAgain, Diverge(PutKey("saved")), SetGate(writegate.Closed))
		Want(t, PutKey("new")(s), writegate.ErrStandby)
		s.Do(AdoptForeign)
		if !slices.Equal(s.ListedKeys(), []string{"saved"}) {
			t.Errorf("the bucket has %q", s.ListedKeys())
		}
	})
}

func TestAVersionWithoutItsBucketIsNotAdopted(t *testing.T) {
	r, other := NewRig(t), NewRig(t)
	other.Put(t, "b", "k", "in another bucket of that name")
	for shard := range ashlar.ShardID(Shards) {
		for _, rw := range other.Rows(t, shard) {
			if rw.Key[0] == row.KindObject {
				Want(t, store.NewAdopter(r.Meta).Add(r.Ctx, rw), store.ErrNotAdopted)
			}
		}
	}
}

package replicastore_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"ashlar"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

func replicaAt(at time.Time) *store.Replica {
	return &store.Replica{ID: row.NewVersionID(at), Modified: at}
}

// TestReplicasConverge: the same messages give the same versions in any order, and when repeated.
func TestReplicasConverge(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		now := BareRig(t.Context()).Internals().DB.Now()
		var messages []func(*Rig) error
		for n := range 5 {
			version := replicaAt(now.Add(-time.Duration(rapid.IntRange(1, 3).Draw(t, "age"))))
			version.Null = n == 0
			kind := rapid.SampledFrom([]string{"marker", "deleted", "kept", "kept"}).Draw(t, "kind")
			for range rapid.IntRange(1, 3).Draw(t, "states") {
				rep, stamp := *version, rapid.Int64Range(0, 2)
				rep.Stamps = store.Stamps{Tags: stamp.Draw(t, "tags"), Retention: stamp.Draw(t, "retention"), Hold: stamp.Draw(t, "hold")}
				rep.Tags = map[string]string{"k": rapid.StringMatching("[ab]").Draw(t, "tag")}
				if kind == "kept" {
					rep.Lock.Hold = rapid.SampledFrom([]string{"", store.HoldOn, store.HoldOff}).Draw(t, "held")
					if rep.Lock.Mode = rapid.SampledFrom([]store.LockMode{"", store.Governance, store.Compliance}).Draw(t, "mode"); rep.Lock.Mode != "" {
						rep.Lock.Until = now.AddDate(0, 0, rapid.IntRange(1, 3).Draw(t, "days"))
					}
				}
				messages = append(messages, func(r *Rig) error {
					if kind == "marker" {
						return r.PutMarkerReplica(r.Ctx, "b", "k", "me", version)
					}
					return r.PutReplica(&rep, Numbered(n))
				})
			}
			if kind == "deleted" {
				messages = append(messages, func(r *Rig) error { return r.DeleteReplica(r.Ctx, "b", "k", version.ID, false) })
			}
		}
		site := func(messages []func(*Rig) error) (lines []string) {
			r := BareRig(t.Context())
			Want(t, r.CreateBucketWith(r.Ctx, "me", "b", "", store.BucketOptions{Locked: true}), nil)
			f := r.Feed(t, "b", FeedReader)
			start := r.Position(t, f)
			for _, deliver := range rapid.Permutation(messages).Draw(t, "order") {
				if err := deliver(r); !errors.Is(err, store.ErrNoSuchVersion) && !errors.Is(err, store.ErrReplicaExists) {
					Want(t, err, nil)
				}
			}
			r.Audit(t)
			r.CheckFeed(t, "b", f, start, VersionSet{})
			for _, o := range r.LiveVersions(t, "b") {
				if _, err := r.HeadObject(r.Ctx, "b", "k", o.Version); !errors.Is(err, store.ErrDeleteMarker) {
					Want(t, err, nil)
				}
				lines = append(lines, fmt.Sprintln(o.Version, o.Latest, o.ETag, o.Modified, o.Tags, o.Lock))
			}
			slices.Sort(lines)
			return lines
		}
		if a, b := site(messages), site(slices.Concat(messages, messages)); !slices.Equal(a, b) {
			t.Fatalf("one site has\n%sthe other\n%s", strings.Join(a, ""), strings.Join(b, ""))
		}
	})
}

func TestReplicaTakesNothingAway(t *testing.T) {
	r := NewRig(t)
	r.Put(t, "b", "k", "own")
	rep := replicaAt(r.Internals().DB.Now())
	rep.Null = true
	Want(t, r.PutReplica(rep, "theirs"), store.ErrBucketState)
	Want(t, r.SetVersioning(r.Ctx, "b", store.VersioningEnabled), nil)
	Want(t, r.SetObjectLock(r.Ctx, "b", nil), nil)
	rep.ETag = MD5Hex("theirs")
	Want(t, r.PutReplica(rep, "damaged"), store.ErrBadDigest)
	rep.Lock = store.Lock{Mode: store.Governance, Until: r.Internals().DB.Now().Add(time.Hour)}
	Want(t, r.PutReplica(rep, "theirs"), nil)
	if o, err := r.HeadObject(r.Ctx, "b", "k", store.NullVersion); err != nil || o.Bytes != 3 || r.Read(t, "b", "k") != "theirs" {
		t.Errorf("the null version is %+v, %v", o, err)
	}

	Want(t, r.MergeReplica(r.Ctx, "b", "k", &store.Replica{ID: rep.ID, Modified: rep.Modified, Stamps: store.Stamps{Retention: 1}}, false), store.ErrLocked)
	Want(t, r.DeleteReplica(r.Ctx, "b", "k", rep.ID, false), store.ErrLocked)
	rep.Lock.Mode = store.Compliance
	Want(t, r.MergeReplica(r.Ctx, "b", "k", rep, false), nil)
	Want(t, r.MergeReplica(r.Ctx, "b", "k", &store.Replica{ID: rep.ID, Modified: rep.Modified, Stamps: store.Stamps{Retention: 2}}, true), nil)
	Want(t, r.DeleteReplica(r.Ctx, "b", "k", rep.ID, true), store.ErrLocked)

	if err := r.PutReplica(replicaAt(r.Internals().DB.Now().AddDate(1, 0, 0)), "x"); !ashlar.Is(err, ashlar.Invalid) {
		t.Errorf("a replica of next year: %v", err)
	}
	r.Audit(t)
}

func TestTombstonesEnd(t *testing.T) {
	r := NewRig(t)
	Want(t, r.SetVersioning(r.Ctx, "b", store.VersioningEnabled), nil)
	rep := replicaAt(r.Internals().DB.Now())
	Want(t, r.DeleteReplica(r.Ctx, "b", "k", rep.ID, false), nil)
	r.Clock.Advance(59 * time.Minute)
	r.Trim(t)
	Want(t, r.PutReplica(rep, "late"), store.ErrNoSuchVersion)
	r.Clock.Advance(3 * time.Hour)
	r.Trim(t)
	Want(t, r.PutReplica(rep, "again"), nil)
	if n := r.Census(t)[row.KindTombstone]; n != 0 {
		t.Errorf("%d are left", n)
	}
}

func TestLifecycleWaitsForReplication(t *testing.T) {
	r := Daily(t)
	Want(t, r.SetVersioning(r.Ctx, "b", store.VersioningEnabled), nil)
	c := &replication.Config{Rules: []replication.Rule{{Status: replication.Enabled}}, Remotes: []replication.Remote{{Target: "t", Bucket: "b"}}}
	Want(t, r.Subscribe(r.Ctx, "b", store.Reader{Name: replication.Setting}, func(store.Access) ([]byte, error) { return json.Marshal(c) }), nil)
	r.Rule(t, lifecycle.Rule{ID: "r", Enabled: true, NoncurrentDays: 1})
	id, _ := store.ParseVersionID(r.Put(t, "b", "k", "old").Version)
	r.Put(t, "b", "k", "new")
	r.Pass(t, 5)
	f, err := r.OpenFeed(r.Ctx, "b")
	Want(t, err, nil)
	o, err := f.Version(r.Ctx, "k", id)
	Want(t, err, nil)
	Want(t, f.SetDelivery(r.Ctx, "k", id, store.Delivery{Remote: c.Remotes[0].ID(), Version: "v", Digest: o.Digest(c)}), nil)
	r.Pass(t, 2)
	_, err = f.Version(r.Ctx, "k", id)
	Want(t, err, store.ErrNoSuchVersion)
}

func TestLifecycleKeepsWhatCannotBeReplicated(t *testing.T) {
	r := Daily(t)
	Want(t, r.SetVersioning(r.Ctx, "b", store.VersioningEnabled), nil)
	c := &replication.Config{Rules: []replication.Rule{{Status: replication.Enabled}}, Remotes: []replication.Remote{{Target: "t", Bucket: "b"}}}
	Want(t, r.Subscribe(r.Ctx, "b", store.Reader{Name: replication.Setting}, func(store.Access) ([]byte, error) { return json.Marshal(c) }), nil)
	r.Rule(t, lifecycle.Rule{ID: "r", Enabled: true, NoncurrentDays: 1})
	encryption := &store.Encryption{Mode: store.SSEC, CustomerKey: Customer}
	old, err := r.PutObject(r.Ctx, &store.PutRequest{Bucket: "b", Key: "k", Owner: "me", Encryption: encryption}, Body([]byte("old")))
	Want(t, err, nil)
	r.Put(t, "b", "k", "new")
	r.Pass(t, 5)
	if o, err := r.HeadObject(r.Ctx, "b", "k", old.Version); err != nil || o.ReplicationStatus != replication.Failed {
		t.Errorf("its status is %q: %v", o.ReplicationStatus, err)
	}
}

func TestLifecycleMarkerIsNotPending(t *testing.T) {
	r := Daily(t)
	Want(t, r.SetVersioning(r.Ctx, "b", store.VersioningEnabled), nil)
	r.Rule(t, lifecycle.Rule{ID: "r", Enabled: true, Days: 1})
	r.Put(t, "b", "k", "x")
	r.Pass(t, 3)
	c := &replication.Config{Rules: []replication.Rule{{Status: replication.Enabled}}, Remotes: []replication.Remote{{Target: "t", Bucket: "b"}}}
	Want(t, r.Subscribe(r.Ctx, "b", store.Reader{Name: replication.Setting}, func(store.Access) ([]byte, error) { return json.Marshal(c) }), nil)
	page, err := r.ListVersions(r.Ctx, store.VersionsRequest{Bucket: "b", Max: 2})
	Want(t, err, nil)
	if marker, old := page.Objects[0], page.Objects[1]; !marker.Replication.ByLifecycle || marker.ReplicationStatus != "" || old.ReplicationStatus != replication.Pending {
		t.Errorf("%+v", page.Objects)
	}
}

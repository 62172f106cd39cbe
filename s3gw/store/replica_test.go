package store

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
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store/row"
)

func (r *rig) putReplica(rep *Replica, content string) error {
	_, err := r.PutObject(r.ctx, &PutRequest{Bucket: "b", Key: "k", Conditions: Conditions{Replica: rep}}, body([]byte(content)))
	if errors.Is(err, ErrReplicaExists) {
		return r.MergeReplica(r.ctx, "b", "k", rep, true)
	}
	return err
}

func replicaAt(at time.Time) *Replica { return &Replica{ID: row.NewVersionID(at), Modified: at} }

// TestReplicasConverge: the same messages give the same versions in any order, and when repeated.
func TestReplicasConverge(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		now := bareRig(t.Context()).db.Now()
		var messages []func(*rig) error
		for n := range 5 {
			version := replicaAt(now.Add(-time.Duration(rapid.IntRange(1, 3).Draw(t, "age"))))
			version.Null = n == 0
			kind := rapid.SampledFrom([]string{"marker", "deleted", "kept", "kept"}).Draw(t, "kind")
			for range rapid.IntRange(1, 3).Draw(t, "states") {
				rep, stamp := *version, rapid.Int64Range(0, 2)
				rep.Stamps = Stamps{stamp.Draw(t, "tags"), stamp.Draw(t, "retention"), stamp.Draw(t, "hold")}
				rep.Tags = map[string]string{"k": rapid.StringMatching("[ab]").Draw(t, "tag")}
				if kind == "kept" {
					rep.Lock.Hold = rapid.SampledFrom([]string{"", HoldOn, HoldOff}).Draw(t, "held")
					if rep.Lock.Mode = rapid.SampledFrom([]LockMode{"", Governance, Compliance}).Draw(t, "mode"); rep.Lock.Mode != "" {
						rep.Lock.Until = now.AddDate(0, 0, rapid.IntRange(1, 3).Draw(t, "days"))
					}
				}
				messages = append(messages, func(r *rig) error {
					if kind == "marker" {
						return r.PutMarkerReplica(r.ctx, "b", "k", "me", version)
					}
					return r.putReplica(&rep, numbered(n))
				})
			}
			if kind == "deleted" {
				messages = append(messages, func(r *rig) error { return r.DeleteReplica(r.ctx, "b", "k", version.ID, false) })
			}
		}
		site := func(messages []func(*rig) error) (lines []string) {
			r := bareRig(t.Context())
			want(t, r.CreateBucketWith(r.ctx, "me", "b", "", BucketOptions{Locked: true}), nil)
			f := r.feed(t, "b", testReader)
			start := r.position(t, f)
			for _, deliver := range rapid.Permutation(messages).Draw(t, "order") {
				if err := deliver(r); !errors.Is(err, ErrNoSuchVersion) && !errors.Is(err, ErrReplicaExists) {
					want(t, err, nil)
				}
			}
			r.audit(t)
			r.checkFeed(t, f, start, versionSet{})
			for _, o := range r.liveVersions(t, "b") {
				if _, err := r.HeadObject(r.ctx, "b", "k", o.Version); !errors.Is(err, ErrDeleteMarker) {
					want(t, err, nil)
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
	r := newRig(t)
	r.put(t, "b", "k", "own")
	rep := replicaAt(r.db.Now())
	rep.Null = true
	want(t, r.putReplica(rep, "theirs"), ErrBucketState)
	want(t, r.SetVersioning(r.ctx, "b", VersioningEnabled), nil)
	want(t, r.SetObjectLock(r.ctx, "b", nil), nil)
	rep.ETag = md5hex("theirs")
	want(t, r.putReplica(rep, "damaged"), ErrBadDigest)
	rep.Lock = Lock{Mode: Governance, Until: r.db.Now().Add(time.Hour)}
	want(t, r.putReplica(rep, "theirs"), nil)
	if o, err := r.HeadObject(r.ctx, "b", "k", NullVersion); err != nil || o.Bytes != 3 || r.read(t, "b", "k") != "theirs" {
		t.Errorf("the null version is %+v, %v", o, err)
	}

	want(t, r.MergeReplica(r.ctx, "b", "k", &Replica{ID: rep.ID, Modified: rep.Modified, Stamps: Stamps{Retention: 1}}, false), ErrLocked)
	want(t, r.DeleteReplica(r.ctx, "b", "k", rep.ID, false), ErrLocked)
	rep.Lock.Mode = Compliance
	want(t, r.MergeReplica(r.ctx, "b", "k", rep, false), nil)
	want(t, r.MergeReplica(r.ctx, "b", "k", &Replica{ID: rep.ID, Modified: rep.Modified, Stamps: Stamps{Retention: 2}}, true), nil)
	want(t, r.DeleteReplica(r.ctx, "b", "k", rep.ID, true), ErrLocked)

	if err := r.putReplica(replicaAt(r.db.Now().AddDate(1, 0, 0)), "x"); !ashlar.Is(err, ashlar.Invalid) {
		t.Errorf("a replica of next year: %v", err)
	}
	r.audit(t)
}

func TestTombstonesEnd(t *testing.T) {
	r := newRig(t)
	want(t, r.SetVersioning(r.ctx, "b", VersioningEnabled), nil)
	rep := replicaAt(r.db.Now())
	want(t, r.DeleteReplica(r.ctx, "b", "k", rep.ID, false), nil)
	r.clock.advance(59 * time.Minute)
	r.trim(t)
	want(t, r.putReplica(rep, "late"), ErrNoSuchVersion)
	r.clock.advance(3 * time.Hour)
	r.trim(t)
	want(t, r.putReplica(rep, "again"), nil)
	if n := r.census(t)[row.KindTombstone]; n != 0 {
		t.Errorf("%d are left", n)
	}
}

func TestLifecycleWaitsForReplication(t *testing.T) {
	r := daily(t)
	want(t, r.SetVersioning(r.ctx, "b", VersioningEnabled), nil)
	c := &replication.Config{Rules: []replication.Rule{{Status: replication.Enabled}}, Remotes: []replication.Remote{{Target: "t", Bucket: "b"}}}
	want(t, r.Subscribe(r.ctx, "b", Reader{Name: replication.Setting}, func(Access) ([]byte, error) { return json.Marshal(c) }), nil)
	r.rule(t, lifecycle.Rule{ID: "r", Enabled: true, NoncurrentDays: 1})
	id, _ := ParseVersionID(r.put(t, "b", "k", "old").Version)
	r.put(t, "b", "k", "new")
	r.pass(t, 5)
	f, err := r.OpenFeed(r.ctx, "b")
	want(t, err, nil)
	o, err := f.Version(r.ctx, "k", id)
	want(t, err, nil)
	want(t, f.SetDelivery(r.ctx, "k", id, Delivery{Remote: c.Remotes[0].ID(), Version: "v", Digest: o.Digest(c)}), nil)
	r.pass(t, 2)
	_, err = f.Version(r.ctx, "k", id)
	want(t, err, ErrNoSuchVersion)
}

func TestLifecycleMarkerIsNotPending(t *testing.T) {
	r := daily(t)
	want(t, r.SetVersioning(r.ctx, "b", VersioningEnabled), nil)
	r.rule(t, lifecycle.Rule{ID: "r", Enabled: true, Days: 1})
	r.put(t, "b", "k", "x")
	r.pass(t, 3)
	c := &replication.Config{Rules: []replication.Rule{{Status: replication.Enabled}}, Remotes: []replication.Remote{{Target: "t", Bucket: "b"}}}
	want(t, r.Subscribe(r.ctx, "b", Reader{Name: replication.Setting}, func(Access) ([]byte, error) { return json.Marshal(c) }), nil)
	page, err := r.ListVersions(r.ctx, VersionsRequest{Bucket: "b", Max: 2})
	want(t, err, nil)
	if marker, old := page.Objects[0], page.Objects[1]; !marker.Replication.ByLifecycle || marker.ReplicationStatus != "" || old.ReplicationStatus != replication.Pending {
		t.Errorf("%+v", page.Objects)
	}
}

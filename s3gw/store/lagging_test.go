package store

import (
	"context"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/topology"
	"ashlar/s3gw/store/row"
)

// laggingReplica is a meta.Store whose followers show an object's row as it was when lagBehind was called.
type laggingReplica struct {
	slowLeader
	old         meta.Row
	err         error
	leaderReads int // of objects
}

func (l *laggingReplica) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	if key[0] == row.KindObject {
		l.leaderReads++
	}
	return l.Store.Get(ctx, shard, key)
}

func (l *laggingReplica) GetAt(ctx context.Context, _ ashlar.ShardID, _ []byte, at meta.At) (meta.Row, meta.Seen, error) {
	if meta.OptionsOf(ctx).Generation == nil || at.MaxAge == 0 {
		panic("the read accepts a state of any generation or age")
	}
	return l.old, meta.Seen{}, l.err
}

// lagBehind returns another gateway, whose nearest replica misses all later changes of the key "k".
func (r *rig) lagBehind(t *testing.T, bucket string, maps func() *topology.Map) (*Store, *laggingReplica) {
	b, err := r.catalog.LookupFresh(r.ctx, bucket)
	want(t, err, nil)
	replica, pt := &laggingReplica{slowLeader: slowLeader{r.meta}}, b.PartitionOf("k")
	replica.old, replica.err = r.meta.Get(r.ctx, pt.Shard, pt.Object("k"))
	s := New(replica, r.stripes, maps, Options{Clock: r.clock.Now})
	t.Cleanup(s.Close)
	return s, replica
}

func TestADeleteReadsOnlyTheNearestReplica(t *testing.T) {
	r := newRig(t)
	r.put(t, "b", "k", "x")
	s, replica := r.lagBehind(t, "b", testMap)
	want(t, s.unput(r.ctx, "b", "k", Conditions{}), nil)
	if replica.leaderReads != 0 {
		t.Errorf("%d reads went to the leader", replica.leaderReads)
	}
	r.audit(t)
}

func TestAnOutdatedRowDecidesNoDelete(t *testing.T) {
	for name, c := range map[string]struct {
		before, after string // the content; empty if there is no object
		ifMatch       string // the content whose ETag is the condition
		fails         bool   // the nearest replica does
		want          error
	}{
		"overwritten":                    {before: "old", after: "newer"},
		"created":                        {after: "newer"},
		"deleted":                        {before: "old"},
		"the replica fails":              {before: "old", after: "newer", fails: true},
		"only the new row matches":       {before: "old", after: "newer", ifMatch: "newer"},
		"only the old row matches":       {before: "old", after: "newer", ifMatch: "old", want: ErrPreconditionFailed},
		"only the deleted row matches":   {before: "old", ifMatch: "old", want: ErrNoSuchKey},
		"the deleted row does not match": {before: "old", ifMatch: "newer", want: ErrNoSuchKey},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			set := func(content string) {
				want(t, r.unput(r.ctx, "b", "k", Conditions{}), nil)
				if content != "" {
					r.put(t, "b", "k", content)
				}
			}
			var cond Conditions
			if c.ifMatch != "" {
				cond.IfMatch = []string{r.put(t, "b", "other", c.ifMatch).ETag}
			}
			set(c.before)
			s, replica := r.lagBehind(t, "b", testMap)
			set(c.after)
			if c.fails {
				replica.err = errLost
			}
			want(t, s.unput(r.ctx, "b", "k", cond), c.want)
			if _, err := r.HeadObject(r.ctx, "b", "k", ""); (err == nil) != (c.want == ErrPreconditionFailed) {
				t.Errorf("afterwards: %v", err)
			}
			r.audit(t)
		})
	}
}

func TestAnOutdatedRowHidesNoVersion(t *testing.T) {
	r := newRig(t)
	r.locked(t)
	r.putLocked(t, "k", Lock{})
	s, _ := r.lagBehind(t, "locked", testMap)
	free, held := r.putLocked(t, "k", Lock{}), r.putLocked(t, "k", Lock{Hold: HoldOn})
	want(t, r.del(s, held, false), ErrLocked)
	want(t, r.del(s, free, false), nil)
	_, err := r.HeadObject(r.ctx, "locked", "k", free.Version)
	want(t, err, ErrNoSuchVersion)
	r.audit(t)
}

func TestAnOutdatedRowDecidesNoPut(t *testing.T) {
	r := newRig(t)
	r.put(t, "b", "k", "old")
	s, _ := r.lagBehind(t, "b", testMap)
	for _, content := range []string{"first", "second", "third"} { // after the first, it expects to overwrite
		_, err := s.PutObject(r.ctx, &PutRequest{Bucket: "b", Key: "k", Owner: "me"}, body([]byte(content)))
		want(t, err, nil)
	}
	current := r.put(t, "b", "k", "current")
	_, err := s.PutObject(r.ctx, &PutRequest{Bucket: "b", Key: "k", Owner: "me", Conditions: Conditions{IfMatch: []string{current.ETag}}}, body([]byte("last")))
	want(t, err, nil)
	if r.read(t, "b", "k") != "last" {
		t.Error("the conditional PUT is lost")
	}
	r.audit(t)
}

package rowrepair_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/trash"
	"ashlar/s3gw/internal/events/notifyqueue"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/standby/writegate"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/internal/storetest/faketest"
	"ashlar/s3gw/store"
)

// revertRig has the key "k", and disks that can go back in time.
type revertRig struct {
	*ClassRig
	t *testing.T
	// image is what the disks had, and journal the rows of that time. Gone is what the restore took.
	image, gone map[ashlar.WriteID]faketest.Extent
	journal     []meta.Row
	// newest is the version that the restore made unreadable.
	newest            store.Object
	offline, lacksKey bool
	kill              context.CancelFunc
}

func (r *revertRig) Examine(_ context.Context, _ ashlar.BucketID, _ string, extents []ashlar.Extent) (readable, lost bool) {
	r.Stripes.Mu.Lock()
	defer r.Stripes.Mu.Unlock()
	for _, x := range extents {
		if _, ok := r.Stripes.Live[x.Write]; !ok {
			return false, !r.offline
		}
	}
	return true, false
}

func (r *revertRig) Opens(context.Context, meta.Row) bool { return !r.lacksKey }

func (r *revertRig) allRows() (all []meta.Row) {
	for shard := range ashlar.ShardID(Shards) {
		all = append(all, r.Rows(r.t, shard)...)
	}
	return all
}

// lose restores the disks to the moment before some writes. If their trash was freed, only the journal has its rows.
func (r *revertRig) lose(freed bool, write func()) {
	r.image = maps.Clone(r.Stripes.Live)
	before := r.allRows()
	write()
	if freed {
		r.journal = before
		r.EmptyTrash(r.t)
	}
	r.gone, r.Stripes.Live, r.newest = r.Stripes.Live, r.image, r.Head(r.t, "k", "")
}

// revert calls planned between the plan and its execution.
func (r *revertRig) revert(planned func()) []*store.Unreadable {
	ctx, kill := context.WithCancel(r.Ctx)
	defer kill()
	r.kill = kill
	reverter := store.NewReverter(r.Store, r)
	Want(r.t, reverter.Inspect(ctx, r.BucketID(r.t), "k"), nil)
	Want(r.t, reverter.Search(func(see func(meta.Row)) error {
		for _, found := range r.journal {
			see(found)
		}
		for _, found := range r.allRows() {
			if found.Key[0] == trash.Kind {
				see(found)
			}
		}
		return nil
	}), nil)
	plan := reverter.Plan(ctx)
	planned()
	for _, u := range plan {
		if u.Kept != nil {
			reverter.Revert(ctx, u)
		}
	}
	r.Internals().Background.Wait()
	return plan
}

// state returns the key's content, or says why it has none.
func (r *revertRig) state() string {
	o, err := r.HeadObject(r.Ctx, "b", "k", "")
	if err != nil {
		Want(r.t, err, store.ErrNoSuchKey)
		return "deleted"
	}
	if readable, _ := r.Examine(r.Ctx, o.Bucket, o.Key, o.Extents); !readable {
		return "unreadable " + o.ETag
	}
	o = r.Unlocked(r.t, "b", "k", "")
	return r.Content(r.t, &o, 0, o.Bytes)
}

func (r *revertRig) putEarlier(kind string) string {
	r.Put(r.t, "b", "k", "oldest")
	if kind == "parts" {
		return r.ManyParts(r.t, "k")
	}
	text := strings.Repeat("earlier ", 1000)
	e := &store.Encryption{Mode: store.SSEC, CustomerKey: Customer}
	if kind == "compressed" {
		Want(r.t, r.SetCompression(r.Ctx, "b", true), nil)
		e = &store.Encryption{Mode: store.SSES3}
	}
	r.PutBytes(r.t, "k", e, []byte(text))
	return text
}

// revertCase is one combination of a loss and an event that meets its revert.
type revertCase struct {
	versioning, kind, loss, rival string
	freed, atCommit               bool
}

func TestRevertAgainstOtherEvents(t *testing.T) {
	kinds, n := []string{"compressed", "customer key", "parts"}, 0
	for _, versioning := range []string{"never", "suspended", "enabled", "locked"} {
		for _, loss := range []string{"overwrite", "two overwrites", "rewrite"} {
			for _, rival := range []string{"none", "overwrite", "delete", "collection", "hold", "split", "disks return", "kill", "kill after the commit", "second run"} {
				for i := range 4 {
					n++
					c := revertCase{versioning, kinds[n%len(kinds)], loss, rival, i&1 != 0, i&2 != 0}
					t.Run(fmt.Sprint(c), func(t *testing.T) { synctest.Test(t, c.run) })
				}
			}
		}
	}
}

func (c revertCase) run(t *testing.T) {
	r := &revertRig{ClassRig: NewClassRig(t), t: t}
	r.Ctx = t.Context() // the retries of a commit outlast the rig's deadline
	if c.versioning != "never" {
		Want(t, r.SetVersioning(r.Ctx, "b", store.VersioningEnabled), nil)
		r.Put(t, "b", "k", "a version with an id")
	}
	switch {
	case c.versioning == "suspended":
		Want(t, r.SetVersioning(r.Ctx, "b", store.VersioningSuspended), nil)
	case c.versioning == "locked":
		Want(t, r.SetObjectLock(r.Ctx, "b", &store.DefaultLock{Mode: store.Compliance, Days: 9}), nil)
	case c.versioning == "enabled":
		Want(t, r.SetObjectLock(r.Ctx, "b", nil), nil)
	}
	earlier := r.putEarlier(c.kind)
	r.lose(c.freed, func() {
		if c.loss == "rewrite" {
			_, err := r.Widen(t)
			Want(t, err, nil)
			return
		}
		if c.loss == "two overwrites" {
			r.Put(t, "b", "k", "between")
		}
		r.Put(t, "b", "k", "newest")
	})
	allowed, stays := map[string]bool{earlier: true}, c.versioning == "locked"
	rival := func() {
		switch c.rival {
		case "overwrite":
			r.Put(t, "b", "k", "rival")
			allowed = map[string]bool{"rival": true}
		case "delete":
			Want(t, Unput(r.Ctx, r.Store, "b", "k", store.Conditions{}), nil)
			allowed = map[string]bool{"deleted": true}
		case "collection": // by a daemon that had decided before the restore
			r.EmptyTrash(t)
			allowed["unreadable "+r.newest.ETag], allowed["a version with an id"] = !c.atCommit, !c.atCommit
		case "hold":
			stays = r.SetLegalHold(r.Ctx, "b", "k", r.newest.Version, true) == nil
		case "split":
			b, err := r.Internals().Catalog.Lookup(r.Ctx, "b")
			Want(t, err, nil)
			r.Split(t, slices.IndexFunc(b.Partitions(), func(pt metadb.Partition) bool { return pt.Place == b.PartitionOf("k").Place }))
		case "disks return":
			maps.Copy(r.Stripes.Live, r.gone)
			allowed = map[string]bool{"newest": true, "between": c.atCommit, earlier: c.atCommit || c.loss == "rewrite"}
		case "kill", "kill after the commit":
			r.Meta.OnCommit(func(_ context.Context, _ ashlar.ShardID, _ *meta.Txn, next func() error) error {
				if c.rival != "kill" {
					_ = next()
				}
				r.kill()
				return ErrLost
			})
		case "second run":
			r.revert(func() {})
		}
	}
	if c.atCommit {
		r.revert(func() { r.Once(rival) })
	} else {
		r.revert(rival)
	}
	r.Meta.OnCommit(nil)
	if c.rival != "none" && c.rival != "split" {
		r.revert(func() {})
	}
	r.EmptyTrash(t)
	if got := r.state(); !allowed[got] {
		t.Fatalf("the key is %.40q", got)
	}
	if stays && r.Head(t, "k", r.newest.Version).ETag != r.newest.ETag {
		t.Error("a locked version has changed")
	}
	if c.rival == "none" && !c.freed && !stays {
		r.Audit(t)
	}
}

func TestRevertSparesWhatMayExistElsewhere(t *testing.T) {
	for reason, prepare := range map[string]func(*revertRig){
		"does not respond":       func(r *revertRig) { r.offline = true },
		"that the keyring lacks": func(r *revertRig) { r.lacksKey = true },
		"no content was found":   func(r *revertRig) { r.EmptyTrash(t) },
		"the other site": func(r *revertRig) {
			for shard := range ashlar.ShardID(Shards) {
				Want(t, r.Internals().DB.Commit(r.Ctx, shard, writegate.Gate{}.Replace(writegate.Open, 1)), nil)
			}
		},
	} {
		r := &revertRig{ClassRig: NewClassRig(t), t: t}
		r.putEarlier("compressed")
		r.lose(false, func() { r.Put(t, "b", "k", "newest") })
		prepare(r)
		plan := r.revert(func() {})
		if len(plan) != 1 || plan[0].Kept != nil || !strings.Contains(plan[0].Reason, reason) {
			t.Errorf("want the reason %q: %+v", reason, plan)
		}
	}
}

func TestRevertPassesAFullEventQueue(t *testing.T) {
	r := &revertRig{ClassRig: NewClassRig(t), t: t}
	r.Tells(t, "b")
	earlier := r.putEarlier("compressed")
	r.lose(false, func() { r.Put(t, "b", "k", "newest") })
	r.Events().SetMax(1)
	r.Clock.Advance(notifyqueue.LookEvery)
	Want(t, Unput(r.Ctx, r.Store, "b", "k", store.Conditions{}), store.ErrQueueFull)
	plan := r.revert(func() {})
	if r.state() != earlier {
		t.Errorf("the key is %.40q: %+v", r.state(), plan[0])
	}
}

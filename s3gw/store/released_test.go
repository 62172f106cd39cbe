package store_test

import (
	"context"
	"testing"

	"ashlar/internal/seedtest"
	"ashlar/s3gw/audit"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store"
)

func TestBackgroundWorkNamesTheOriginOfItsContext(t *testing.T) {
	// Each case makes one change, and only that has the context with the origin.
	for name, work := range map[string]func(context.Context, *testing.T, *ClassRig){
		"Expire": func(ctx context.Context, t *testing.T, r *ClassRig) {
			r.Rule(t, lifecycle.Rule{Days: 1})
			r.Ctx = ctx
			r.Pass(t, 3)
		},
		"Task.Run": func(ctx context.Context, t *testing.T, r *ClassRig) {
			r.Rule(t, lifecycle.Rule{Greater: new(uint64), Transitions: []lifecycle.Transition{{Class: "WARM", Days: 1}}})
			r.Pass(t, 3)
			r.Ctx = ctx
			_, err := r.Work(t, (*store.Rewriter).Transitions)
			Want(t, err, nil)
		},
		"Adopter": func(ctx context.Context, t *testing.T, r *ClassRig) {
			other := r.Branch(t)
			other.Put(t, "b", "new", "y")
			r.Ctx = ctx
			r.Adopt(t, other, seedtest.Rand(t))
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := NewClassRig(t)
			r.Put(t, "b", "k", "x")
			feed := r.Feed(t, "b", FeedReader)
			before := r.Position(t, feed)
			work(store.WithOrigin(r.Ctx, &store.Origin{Request: "REQ"}), t, r)

			var changes []store.Change
			for slot, cursor := range before {
				page, err := feed.Read(r.Ctx, slot, cursor, 10)
				Want(t, err, nil)
				changes = append(changes, page...)
			}
			if len(changes) != 1 || changes[0].Origin.Request != "REQ" {
				t.Errorf("want one change of the request REQ, got %+v", changes)
			}
		})
	}
}

func TestAnAdoptedBucketCommitsTheRecordOfItsContext(t *testing.T) {
	r := NewRig(t)
	other := r.Branch(t)
	Want(t, other.CreateBucket(r.Ctx, "me", "new", ""), nil)

	ctx, change := audit.Begin(r.Ctx, audit.Record{})
	adopter := store.NewAdopter(r.Meta)
	for _, rw := range other.Rows(t, 0) {
		Want(t, adopter.Prepare(ctx, rw), nil)
	}
	if unwritten, _ := change.End(audit.OK); unwritten != nil {
		t.Error("the record was not committed with the bucket")
	}
}

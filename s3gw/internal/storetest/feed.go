package storetest

import (
	"errors"
	"io"
	"reflect"
	"slices"
	"time"

	"ashlar/daemon/meta"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// FeedReader keeps changes for an hour.
var FeedReader = store.Reader{Name: "test", Keep: time.Hour, KeepChanges: 1 << 20}

// Feed subscribes the reader, and opens the bucket's feed.
func (r *Rig) Feed(t Tester, bucket string, reader store.Reader) *store.Feed {
	Want(t, r.Subscribe(r.Ctx, bucket, reader, func(store.Access) ([]byte, error) { return []byte("on"), nil }), nil)
	f, err := r.OpenFeed(r.Ctx, bucket)
	Want(t, err, nil)
	return f
}

func (r *Rig) StopFeed(t Tester, bucket string, reader store.Reader) {
	Want(t, r.Subscribe(r.Ctx, bucket, reader, func(store.Access) ([]byte, error) { return nil, nil }), nil)
}

func (r *Rig) Position(t Tester, f *store.Feed) store.Position {
	p, err := f.Position(r.Ctx)
	Want(t, err, nil)
	return p
}

func (r *Rig) Trim(t Tester) {
	_, err := r.Internals().Feeds.TrimWorker().Round(r.Ctx)
	Want(t, err, nil)
}

// VersionSet has versions by their key and id.
type VersionSet map[[2]string]store.Object

func (v VersionSet) add(t Tester, list []store.Object) VersionSet {
	for _, o := range list {
		if _, twice := v[[2]string{o.Key, o.Version}]; twice {
			t.Fatalf("%s %s is listed twice", o.Key, o.Version)
		}
		v[[2]string{o.Key, o.Version}] = o
	}
	return v
}

func (r *Rig) LiveVersions(t Tester, bucket string) VersionSet {
	page, err := r.ListVersions(r.Ctx, store.VersionsRequest{Bucket: bucket, Max: store.ListMax})
	Want(t, err, nil)
	return VersionSet{}.add(t, page.Objects)
}

func (r *Rig) Drain(t Tester, s *store.Snapshot) (all []store.Object) {
	for {
		list, err := s.Next(r.Ctx)
		if err == io.EOF {
			return all
		}
		Want(t, err, nil)
		all = append(all, list...)
	}
}

// CheckFeed: the snapshot of a position is what was there then, and the changes since lead to
// what is there.
func (r *Rig) CheckFeed(t Tester, bucket string, f *store.Feed, p store.Position, then VersionSet) {
	t.Helper()
	got := VersionSet{}
	for slot, at := range p {
		got.add(t, r.Drain(t, f.Snapshot(slot, at, "", "")))
	}
	if !reflect.DeepEqual(got, then) {
		t.Fatalf("the snapshot is\n%+v\nwant\n%+v", got, then)
	}
	for slot, at := range p {
		changes, err := f.Read(r.Ctx, slot, at, 0)
		Want(t, err, nil)
		for _, c := range changes {
			for _, e := range c.Edits {
				if e.Before != nil {
					name := [2]string{c.Key, e.Before.Version}
					if !reflect.DeepEqual(got[name], *e.Before) {
						t.Fatalf("change %d found %+v, there was %+v", c.Cursor.Seq, e.Before, got[name])
					}
					delete(got, name)
				}
				if e.After != nil {
					got.add(t, []store.Object{*e.After})
				}
			}
		}
	}
	if live := r.LiveVersions(t, bucket); !reflect.DeepEqual(got, live) {
		t.Fatalf("the replay gives\n%+v\nwant\n%+v", got, live)
	}
}

// History returns the number of changes since a time that the feed has, and whether it says that these are all.
func (s *Scene) History(since time.Time) (changes int, complete bool) {
	feed := s.Feed(s.T, "b", FeedReader)
	complete = true
	for partition := range s.Bucket().Layout.Partitions {
		at, covered, err := feed.Seek(s.Ctx, partition, since)
		Want(s.T, err, nil)
		list, err := feed.Read(s.Ctx, partition, at, 1000)
		Want(s.T, err, nil)
		changes += len(slices.DeleteFunc(list, func(c store.Change) bool { return len(c.Edits) == 0 }))
		complete = complete && covered
	}
	return changes, complete
}

// TrimAsVersion5 leaves the marks of trimmed changes as they were.
func (s *Scene) TrimAsVersion5() {
	s.Calls.Before = func(c Call) error {
		if c.Txn != nil {
			c.Txn.Puts = slices.DeleteFunc(c.Txn.Puts, func(p meta.Put) bool { return p.Key[0] == row.KindMark })
			c.Txn.Deletes = append(c.Txn.Deletes, []byte("absent")) // a transaction must write something
		}
		return nil
	}
	s.Trim(s.T)
	s.Calls.Before = nil
}

func (r *Rig) PutReplica(rep *store.Replica, content string) error {
	_, err := r.PutObject(r.Ctx, &store.PutRequest{Bucket: "b", Key: "k", Conditions: store.Conditions{Replica: rep}}, Body([]byte(content)))
	if errors.Is(err, store.ErrReplicaExists) {
		return r.MergeReplica(r.Ctx, "b", "k", rep, true)
	}
	return err
}

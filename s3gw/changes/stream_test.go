package changes

import (
	"crypto/md5"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/placement/topology"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

type emptyBody struct{ strings.Reader }

func (*emptyBody) Bytes() int64                      { return 0 }
func (*emptyBody) Algorithm() string                 { return "" }
func (*emptyBody) Sums() ([16]byte, *store.Checksum) { return md5.Sum(nil), nil }

// outputFunc receives the lines.
type outputFunc func(*Line)

func (f outputFunc) Line(v any) error { f(v.(*Line)); return nil }
func (outputFunc) Flush() error       { return nil }

// A deletion expires and its range merges while a stream runs. Its reader must not end without learning of it.
func TestStreamThatAMergeOvertakesSendsASnapshot(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	m := &topology.Map{Epoch: 1, Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, 1), PartitionsMove: true, PartitionsMoved: true, Level: topology.CurrentLevel()}
	ctx, rows := t.Context(), metatest.NewModel()
	s := store.New(rows, nil, func() *topology.Map { return m }, store.Options{})
	defer s.Close()
	put := func(key string) {
		_, err := s.PutObject(ctx, &store.PutRequest{Bucket: "b", Key: key}, &emptyBody{})
		check(err)
	}
	check(s.CreateBucketWith(ctx, "me", "b", "", store.BucketOptions{Slots: 1}))
	id, err := store.NewReferences(rows).ByName(ctx, "b")
	check(err)
	put("a")
	put("k")
	check(s.SplitPartitionByRange(ctx, "b", 0))
	check(s.Relocate(ctx, id))
	check(s.Subscribe(ctx, "b", store.Reader{Name: Reader, Keep: time.Hour, KeepChanges: 100}, func(store.Access) ([]byte, error) { return []byte("on"), nil }))
	feed, err := s.OpenFeed(ctx, "b")
	check(err)
	from, err := feed.Position(ctx)
	check(err)
	put("b")

	overtake := func() {
		_, err := s.DeleteObject(ctx, "b", "k", "", "me", store.Conditions{})
		check(err)
		page, err := rows.Scan(ctx, 0, meta.ScanRequest{Start: []byte{row.KindChange}, End: []byte{row.KindChange + 1}})
		check(err)
		expiry := &meta.Txn{ID: ashlar.RequestID(ashlar.NewID())}
		for _, r := range page.Rows {
			if len(r.Key) > row.SeriesBytes {
				expiry.Deletes = append(expiry.Deletes, r.Key)
			}
		}
		check(rows.Commit(ctx, 0, expiry))
		_, err = s.Spread(ctx, 1<<40)
		check(err)
		check(s.Relocate(ctx, id))
	}
	var got []string
	check(Stream(ctx, feed, Request{From: from.String()}, outputFunc(func(l *Line) {
		got = append(got, l.Type+l.Key)
		if len(got) == 1 {
			overtake()
		}
	})))
	if want := []string{Position, SnapshotBegin, Object + "a", Object + "b", SnapshotEnd, End}; !slices.Equal(got, want) {
		t.Errorf("the lines are %q, want %q", got, want)
	}
}

package s3gw

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta/metatest"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/minio/mcwatch"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

func TestWatch(t *testing.T) {
	t.Parallel()
	w := minioBucket(t)
	const target = "/bucket?events=s3:ObjectCreated:*&events=s3:ObjectRemoved:*&prefix=in/&suffix=.png"
	w.as(t, w.user(t, "bob", allowAsMinIO(`["s3:Get*","s3:Put*","s3:ListBucket"]`, "*")), "GET", target, "").want(t, 403, "AccessDenied")
	ann := w.user(t, "ann", allowAsMinIO(`"s3:ListenBucketNotification"`, "arn:aws:s3:::bucket"))
	streams := map[credential]*json.Decoder{}
	for _, who := range []credential{rootOfHome, ann} {
		resp, err := w.http.Do(w.request(t, forms[0], testCall{method: "GET", target: target, key: who.key, secret: who.secret}))
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		streams[who] = json.NewDecoder(resp.Body)
	}
	const object = "/bucket/in/a%20b.png"
	for _, path := range []string{"/bucket/out.png", "/bucket/in/a.txt", object, object} {
		w.with(t, rootOfHome, "PUT", path, "x", "X-Amz-Meta-M", "private").want(t, 200, "")
	}
	w.as(t, rootOfHome, "PUT", object+"?tagging", taggingOf("b")).want(t, 200, "")
	w.version(t, "Enabled")
	w.with(t, rootOfHome, "PUT", object, "", "X-Amz-Copy-Source", "bucket/out.png").want(t, 200, "")
	marker := w.as(t, rootOfHome, "DELETE", object, "").header.Get("X-Amz-Version-Id")
	w.as(t, rootOfHome, "DELETE", object+"?versionId="+marker, "").want(t, 204, "")
	for who, stream := range streams {
		for name := range strings.FieldsSeq("Created:Put Created:Put Created:PutTagging Created:Copy Removed:DeleteMarkerCreated Removed:Delete") {
			var message json.RawMessage
			err := stream.Decode(&message)
			has := func(text string) bool { return strings.Contains(string(message), `"`+text+`"`) }
			if !has("s3:Object"+name) || !has("in/a b.png") || has("private") != (who == rootOfHome && strings.HasPrefix(name, "Created")) {
				t.Fatalf("%s got %s, %v; want %s", who.key, message, err, name)
			}
		}
	}
	w.setBucketPolicy(t, denyTo("s3:ListBucket", bucketAndObjects))
	if err := streams[ann].Decode(new(any)); err != io.EOF {
		t.Errorf("after a denial: %v", err)
	}
}

// slowWatcher takes a minute for each flush, which spares the polling in between.
type slowWatcher chan string

func (w slowWatcher) Event(e *mcwatch.Event) error { w <- e.Change.Key; return nil }
func (slowWatcher) KeepAlive() error               { return nil }
func (slowWatcher) Flush() error                   { time.Sleep(time.Minute); return nil }

// unsteadyFeeds fails every fifth call.
type unsteadyFeeds struct {
	*store.Store
	calls int
}

func (f *unsteadyFeeds) OpenFeed(ctx context.Context, bucket string) (*store.Feed, error) {
	f.calls++
	if f.calls%5 == 0 {
		return nil, ashlar.E("test", bucket, ashlar.Unavailable, nil)
	}
	return f.Store.OpenFeed(ctx, bucket)
}

func TestAWatchKeepsTheFeedOnlyWhileItRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		check := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		m := &topology.Map{Epoch: 1, Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, 1)}
		s, ctx := store.New(metatest.NewModel(), &heap{}, func() *topology.Map { return m }, store.Options{}), t.Context()
		defer s.Close()
		check(s.CreateBucketWith(ctx, "owner", "bucket", "", store.BucketOptions{Slots: 1}))
		check(s.SetVersioning(ctx, "bucket", store.VersioningEnabled))
		feed, err := s.OpenFeed(ctx, "bucket")
		check(err)
		filter, err := mcwatch.ParseFilter(s3.Query{{Name: "events", Value: "s3:ObjectRemoved:*"}})
		check(err)
		keys, ended := make(slowWatcher, 100), make(chan error, 1)
		follow := func(ctx context.Context) {
			ended <- mcwatch.Follow(ctx, &unsteadyFeeds{Store: s}, "bucket", filter, keys)
		}
		expire := func() { check(mcwatch.Expire(s)(ctx, &store.Subscription{Feed: feed})) } // takes five minutes
		watching, stop := context.WithCancel(ctx)
		defer stop()
		go follow(watching)
		for i := range 30 {
			expire()
			_, err := s.DeleteObject(ctx, "bucket", fmt.Sprint(i), "", "owner", store.Conditions{})
			check(err)
			select {
			case key := <-keys:
				if key != fmt.Sprint(i) {
					t.Fatalf("event %d is for %s", i, key)
				}
			case err := <-ended:
				t.Fatalf("the watch ended before event %d: %v", i, err)
			}
		}
		stop()
		<-ended
		time.Sleep(time.Hour)
		expire()
		if _, err := feed.Position(ctx); !errors.Is(err, store.ErrNoFeed) {
			t.Errorf("an hour after the last watcher: %v", err)
		}

		go follow(ctx)
		time.Sleep(time.Minute / 2)
		for _, lease := range [][]byte{nil, []byte("2000-02-01T00:00:00Z")} {
			check(s.Subscribe(ctx, "bucket", mcwatch.Reader, func(store.Access) ([]byte, error) { return lease, nil }))
		}
		if err := <-ended; err == nil || !strings.Contains(err.Error(), "lacks events") {
			t.Errorf("after a gap: %v", err)
		}
	})
}

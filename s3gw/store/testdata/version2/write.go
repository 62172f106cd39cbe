// Command write prints rows.txt: the metadata rows that version 2 stores for dates after 2262,
// one a line, as shard, key and value. It must be built against that version:
//
//	git worktree add ../version2 02a6e66
//	here=$PWD/s3gw/store/testdata/version2
//	(cd ../version2 && go run "$here/write.go") > "$here/rows.txt"
package main

import (
	"context"
	"crypto/md5"
	"fmt"
	"io"
	"log"
	"strings"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store"
)

// The name of a locked object is the date that was asked for.
var locks = []string{
	"2030-01-01T00:00:00Z", "2030-01-01T00:00:00.123456Z", "2030-01-01T00:00:00.123456789Z", "2262-04-11T00:00:00Z",
	"2262-04-12T00:00:00Z", "2300-12-31T00:00:00Z", "2400-01-01T00:00:00.123456789Z", "2560-01-01T00:00:00Z",
	"2610-06-01T00:00:00Z", "2700-01-01T00:00:00.123Z", "2700-12-31T23:59:59.999999Z", "2999-12-31T00:00:00.123456Z",
	"9999-12-31T23:59:59.999Z",
}

func main() {
	ctx, rows := context.Background(), metatest.NewModel()
	cluster := &topology.Map{Epoch: 7, Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, 3), Settings: topology.Settings{BucketShards: 1}}
	now := time.Date(2026, 1, 2, 3, 4, 5, 123456789, time.UTC)
	s := store.New(rows, noStripes{}, func() *topology.Map { return cluster }, store.Options{Clock: func() time.Time { return now }})
	put := func(bucket, key string, l store.Lock) {
		_, err := s.PutObject(ctx, &store.PutRequest{Bucket: bucket, Key: key, Owner: "me", Lock: l}, noBody{strings.NewReader("")})
		check(err)
	}
	upload := func(bucket string, l store.Lock) {
		_, err := s.CreateUpload(ctx, &store.Upload{Bucket: bucket, Key: "upload", Owner: "me", Lock: l})
		check(err)
	}
	ruled := func(bucket string, r lifecycle.Rule) {
		r.ID, r.Enabled = "rule", true
		check(s.CreateBucket(ctx, "me", bucket, ""))
		check(s.SetLifecycle(ctx, bucket, &lifecycle.Config{Rules: []lifecycle.Rule{r}}))
	}

	// The worker files this key under a negative time.
	ruled("mixed", lifecycle.Rule{Days: 1, NoncurrentDays: 99999})
	check(s.SetVersioning(ctx, "mixed", store.VersioningEnabled))
	put("mixed", "k", store.Lock{})
	put("mixed", "k", store.Lock{})
	check(s.Expire(ctx, time.Minute))

	for bucket, r := range map[string]lifecycle.Rule{
		"days": {Days: 99999, AbortDays: 99999}, "date-2300": {Date: date("2300-12-31T00:00:00Z")},
		"date-2600": {Date: date("2600-12-31T00:00:00Z")}, "date-9999": {Date: date("9999-12-31T00:00:00Z")},
	} {
		ruled(bucket, r)
		put(bucket, "k", store.Lock{})
		upload(bucket, store.Lock{})
	}

	check(s.CreateBucketWith(ctx, "me", "locked", "", store.BucketOptions{Locked: true}))
	for _, text := range locks {
		put("locked", text, store.Lock{Mode: store.Compliance, Until: date(text)})
	}
	upload("locked", store.Lock{Mode: store.Compliance, Until: date("9999-12-31T00:00:00Z")})
	// A clock whose fraction of a second looks like that of a date that has overflowed.
	now = time.Date(2026, 1, 2, 3, 4, 6, 290448384, time.UTC)
	check(s.SetObjectLock(ctx, "locked", &store.DefaultLock{Mode: store.Compliance, Days: 1}))
	put("locked", "default", store.Lock{})

	for shard := range ashlar.ShardID(len(cluster.Shards)) {
		page, err := rows.Scan(ctx, shard, meta.ScanRequest{})
		check(err)
		for _, r := range page.Rows {
			fmt.Printf("%d %x %x\n", shard, r.Key, r.Value)
		}
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func date(text string) time.Time {
	t, err := time.Parse(time.RFC3339, text)
	check(err)
	return t
}

type noBody struct{ io.Reader }

func (noBody) Bytes() int64                      { return 0 }
func (noBody) Algorithm() string                 { return "" }
func (noBody) Sums() ([16]byte, *store.Checksum) { return md5.Sum(nil), nil }

type noStripes struct{ wire.Stripes }

func (noStripes) WriteStripes(context.Context, wire.WriteRequest, io.Reader) (ashlar.Extent, error) {
	return ashlar.Extent{Write: ashlar.NewWriteID()}, nil
}

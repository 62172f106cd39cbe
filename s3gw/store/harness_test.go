package store

import (
	"bytes"
	"context"
	"crypto/md5"
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/storetest/faketest"
)

var errLost = ashlar.E("test: lost", "", ashlar.Unavailable, nil)

// rig is a Store on doubles, with one bucket "b" of account "me".
type rig struct {
	*Store
	meta    *faketest.Meta
	stripes *faketest.Stripes
	ctx     context.Context
	clock   *faketest.Clock
}

// tester is what *testing.T and *rapid.T have in common.
type tester interface {
	Helper()
	Fatalf(format string, args ...any)
	Errorf(format string, args ...any)
}

const testShards = 3

func testMap() *topology.Map {
	return &topology.Map{
		Epoch: 7, Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, testShards),
		Settings: topology.Settings{BucketShards: 4}, PartitionsMove: true, PartitionsMoved: true, Level: topology.CurrentLevel(),
	}
}

func newRig(t testing.TB) *rig {
	ctx, cancel := context.WithTimeout(context.Background(), 60*time.Second)
	t.Cleanup(cancel)
	r := bareRig(ctx)
	t.Cleanup(r.Close)
	if err := r.CreateBucket(ctx, "me", "b", ""); err != nil {
		t.Fatal(err)
	}
	return r
}

func bareRig(ctx context.Context) *rig {
	r := &rig{
		meta: &faketest.Meta{Store: metatest.NewModel()}, stripes: faketest.NewStripes(), ctx: ctx,
		clock: faketest.NewClock(time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)),
	}
	r.Store = r.again()
	return r
}

// again returns another Store on the same data: another gateway, or the same
// one after a restart.
func (r *rig) again() *Store {
	return New(r.meta, r.stripes, testMap, Options{Clock: r.clock.Now, Region: "eu-test-1"})
}

// testBody is a Body over bytes, with its digests.
type testBody struct {
	r       io.Reader
	n       int64
	sum     [16]byte
	check   *Checksum
	failure error // instead of io.EOF
	eof     bool
}

func body(data []byte) *testBody {
	return &testBody{r: bytes.NewReader(data), n: int64(len(data)), sum: md5.Sum(data)}
}

func (b *testBody) Bytes() int64 { return b.n }

func (b *testBody) Algorithm() string { return algorithmOf(b.check) }

func (b *testBody) Read(p []byte) (int, error) {
	n, err := b.r.Read(p)
	if err == io.EOF {
		if b.failure != nil {
			return n, b.failure
		}
		b.eof = true
	}
	return n, err
}

func (b *testBody) Sums() ([16]byte, *Checksum) {
	if !b.eof {
		panic("Sums before io.EOF")
	}
	return b.sum, b.check
}

func (r *rig) put(t tester, bucket, key, content string) Object {
	t.Helper()
	o, err := r.PutObject(r.ctx, &PutRequest{Bucket: bucket, Key: key, Owner: "me"}, body([]byte(content)))
	if err != nil {
		t.Fatalf("put %q: %v", key, err)
	}
	return o
}

// read returns the whole content of the current object.
func (r *rig) read(t tester, bucket, key string) string {
	t.Helper()
	o, err := r.HeadObject(r.ctx, bucket, key, "")
	if err != nil {
		t.Fatalf("head %q: %v", key, err)
	}
	return r.content(t, &o, 0, o.Bytes)
}

func (r *rig) content(t tester, o *Object, off, n uint64) string {
	t.Helper()
	rc, err := r.OpenObject(r.ctx, o, off, n)
	if err != nil {
		t.Fatalf("open %q: %v", o.Key, err)
	}
	defer rc.Close()
	data := bytes.NewBuffer(make([]byte, 0, n+bytes.MinRead))
	if _, err := data.ReadFrom(rc); err != nil {
		t.Fatalf("read %q: %v", o.Key, err)
	}
	return data.String()
}

func want(t tester, err, target error) {
	t.Helper()
	if !errors.Is(err, target) || (target == nil && err != nil) {
		t.Fatalf("error is %v, want %v", err, target)
	}
}

func keysOf(list []Object) (keys []string) {
	for _, o := range list {
		keys = append(keys, o.Key)
	}
	return keys
}

func numbered(n int) string { return fmt.Sprintf("%04d", n) }

// unput deletes an object the way most tests want it: without a version.
func (s *Store) unput(ctx context.Context, bucket, key string, c Conditions) error {
	_, err := s.DeleteObject(ctx, bucket, key, "", "me", c)
	return err
}

// audit checks the invariants of all rows and stripes.
func (r *rig) audit(t tester) {
	t.Helper()
	r.background.Wait()
	faketest.AuditRows(t, r.meta.Store, r.stripes, NewReferences(r.meta.Store).Refers)
}

// rows returns all rows of a shard, without calling a hook.
func (r *rig) rows(t tester, shard ashlar.ShardID) []meta.Row {
	return faketest.Rows(t, r.meta.Store, shard)
}

// census counts the rows of all shards by kind.
func (r *rig) census(t tester) map[byte]int { return faketest.Census(t, r.meta.Store) }

func (r *rig) bucketID(t tester) ashlar.BucketID {
	b, err := r.catalog.LookupFresh(r.ctx, "b")
	want(t, err, nil)
	return b.ID
}

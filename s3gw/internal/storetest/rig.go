package storetest

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/objectdata/content"
	"ashlar/s3gw/internal/storetest/faketest"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// ErrLost is the error of a call whose outcome is unknown.
var ErrLost = ashlar.E("test: lost", "", ashlar.Unavailable, nil)

// Rig is a Store on doubles, with one bucket "b" of account "me".
type Rig struct {
	*store.Store
	Meta    *faketest.Meta
	Stripes *faketest.Stripes
	Ctx     context.Context
	Clock   *faketest.Clock
}

// Tester is what *testing.T and *rapid.T have in common.
type Tester interface {
	Helper()
	Fatalf(format string, args ...any)
	Errorf(format string, args ...any)
}

// Shards is the number of metadata shards.
const Shards = 3

// ClusterMap returns the map of a rig.
func ClusterMap() *topology.Map {
	return &topology.Map{
		Epoch: 7, Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, Shards),
		Settings: topology.Settings{BucketShards: 4}, PartitionsMove: true, PartitionsMoved: true, Level: topology.CurrentLevel(),
	}
}

// NewRig returns a rig that is closed with the test.
func NewRig(t testing.TB) *Rig {
	ctx, cancel := context.WithTimeout(context.Background(), 60*time.Second)
	t.Cleanup(cancel)
	r := BareRig(ctx)
	t.Cleanup(r.Close)
	if err := r.CreateBucket(ctx, "me", "b", ""); err != nil {
		t.Fatal(err)
	}
	return r
}

// BareRig returns a rig without a bucket.
func BareRig(ctx context.Context) *Rig {
	r := &Rig{
		Meta: &faketest.Meta{Store: metatest.NewModel()}, Stripes: faketest.NewStripes(), Ctx: ctx,
		Clock: faketest.NewClock(time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)),
	}
	r.Store = r.Again()
	return r
}

// Again returns another Store on the same data: another gateway, or the same
// one after a restart.
func (r *Rig) Again() *store.Store {
	return store.New(r.Meta, r.Stripes, ClusterMap, store.Options{Clock: r.Clock.Now, Region: "eu-test-1"})
}

// MemBody is a Body over bytes, with its digests.
type MemBody struct {
	R       io.Reader
	N       int64
	sum     [16]byte
	Check   *store.Checksum
	Failure error // instead of io.EOF
	eof     bool
}

func Body(data []byte) *MemBody {
	return &MemBody{R: bytes.NewReader(data), N: int64(len(data)), sum: md5.Sum(data)}
}

func (b *MemBody) Bytes() int64 { return b.N }

func (b *MemBody) Algorithm() string {
	if b.Check == nil {
		return ""
	}
	return b.Check.Algorithm
}

func (b *MemBody) Read(p []byte) (int, error) {
	n, err := b.R.Read(p)
	if err == io.EOF {
		if b.Failure != nil {
			return n, b.Failure
		}
		b.eof = true
	}
	return n, err
}

func (b *MemBody) Sums() ([16]byte, *store.Checksum) {
	if !b.eof {
		panic("Sums before io.EOF")
	}
	return b.sum, b.Check
}

func (r *Rig) Put(t Tester, bucket, key, content string) store.Object {
	t.Helper()
	o, err := r.PutObject(r.Ctx, &store.PutRequest{Bucket: bucket, Key: key, Owner: "me"}, Body([]byte(content)))
	if err != nil {
		t.Fatalf("put %q: %v", key, err)
	}
	return o
}

// Read returns the whole content of the current object.
func (r *Rig) Read(t Tester, bucket, key string) string {
	t.Helper()
	o, err := r.HeadObject(r.Ctx, bucket, key, "")
	if err != nil {
		t.Fatalf("head %q: %v", key, err)
	}
	return r.Content(t, &o, 0, o.Bytes)
}

func (r *Rig) Content(t Tester, o *store.Object, off, n uint64) string {
	t.Helper()
	rc, err := r.OpenObject(r.Ctx, o, off, n)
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

// Want ends the test unless err is target, which may be nil.
func Want(t Tester, err, target error) {
	t.Helper()
	if !errors.Is(err, target) || (target == nil && err != nil) {
		t.Fatalf("error is %v, want %v", err, target)
	}
}

func KeysOf(list []store.Object) (keys []string) {
	for _, o := range list {
		keys = append(keys, o.Key)
	}
	return keys
}

func Numbered(n int) string { return fmt.Sprintf("%04d", n) }

// Unput deletes an object the way most tests want it: without a version.
func Unput(ctx context.Context, s *store.Store, bucket, key string, c store.Conditions) error {
	_, err := s.DeleteObject(ctx, bucket, key, "", "me", c)
	return err
}

// Audit checks the invariants of all rows and stripes.
func (r *Rig) Audit(t Tester) {
	t.Helper()
	r.Internals().Background.Wait()
	faketest.AuditRows(t, r.Meta.Store, r.Stripes, store.NewReferences(r.Meta.Store).Refers)
}

// Rows returns all rows of a shard, without calling a hook.
func (r *Rig) Rows(t Tester, shard ashlar.ShardID) []meta.Row {
	return faketest.Rows(t, r.Meta.Store, shard)
}

// Census counts the rows of all shards by kind.
func (r *Rig) Census(t Tester) map[byte]int { return faketest.Census(t, r.Meta.Store) }

// StoredBucket reads the record of a bucket, and leaves the store's cache alone.
func (r *Rig) StoredBucket(t Tester, name string) *catalog.Bucket {
	t.Helper()
	stored, err := r.Meta.Get(r.Ctx, 0, row.BucketKey(name))
	Want(t, err, nil)
	b, err := catalog.Decode(name, &stored)
	Want(t, err, nil)
	return b
}

// Recovered gives the map its next generation.
func (r *Rig) Recovered() {
	m := r.Internals().DB.Maps().Clone()
	m.Generation++
	r.Internals().DB.Maps = func() *topology.Map { return m }
}

// PutMany commits an object of n one-byte extents.
func (r *Rig) PutMany(t *testing.T, b *catalog.Bucket, key string, n int) {
	t.Helper()
	var list []ashlar.Extent
	for range n {
		got, err := r.Internals().Data.Stripes.WriteStripes(r.Ctx, wire.WriteRequest{Bucket: b.ID, Key: key, Bytes: 1}, Body([]byte("x")))
		Want(t, err, nil)
		list = append(list, got)
	}
	Want(t, r.Internals().Txns.Mutate(r.Ctx, b, key, func(ch *keytxn.Change) error {
		return ch.Put(r.Ctx, &row.Object{Bytes: uint64(n), EtagMd5: make([]byte, 16)}, content.Content{Extents: list})
	}), nil)
}

func CopyReq(source, target string) *store.CopyRequest {
	req := &store.CopyRequest{Put: store.PutRequest{Bucket: "b", Key: target, Owner: "copier"}}
	req.Source.Bucket, req.Source.Key = "b", source
	return req
}

// ListAll follows the pages to the end and checks each one's form.
func (r *Rig) ListAll(t Tester, req store.ListRequest) (names []string) {
	t.Helper()
	for {
		page, err := r.ListObjects(r.Ctx, req)
		if err != nil {
			t.Fatalf("list: %v", err)
		}
		merged := append(KeysOf(page.Objects), page.Prefixes...)
		slices.Sort(merged)
		if len(merged) > req.Max || (page.Truncated && len(merged) != req.Max) {
			t.Fatalf("a page of %d entries, max %d, truncated %t", len(merged), req.Max, page.Truncated)
		}
		if len(merged) > 0 && page.Last != merged[len(merged)-1] {
			t.Fatalf("last is %q, the page ends with %q", page.Last, merged[len(merged)-1])
		}
		if len(merged) > 0 && merged[0] <= req.After {
			t.Fatalf("the page behind %q begins with %q", req.After, merged[0])
		}
		names = append(names, merged...)
		if !page.Truncated {
			return names
		}
		req.After = page.Last
	}
}

func (r *Rig) Del(s *store.Store, o store.Object, bypass bool) error {
	_, err := s.DeleteObject(r.Ctx, "locked", o.Key, o.Version, "me", store.Conditions{Bypass: bypass})
	return err
}

func MD5Hex(s string) string { sum := md5.Sum([]byte(s)); return hex.EncodeToString(sum[:]) }

func (r *Rig) ListsByShard(t *testing.T) map[ashlar.ShardID][][]byte {
	lists := map[ashlar.ShardID][][]byte{}
	Want(t, store.NewReferences(r.Meta).ListPartitions(r.Ctx, func(shard ashlar.ShardID, entry []byte) error {
		lists[shard] = append(lists[shard], slices.Clone(entry))
		return nil
	}), nil)
	return lists
}

package rewrap

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/keyring"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// slowBody is empty, and runs a function before it ends.
type slowBody struct{ meanwhile func() }

func (slowBody) Bytes() int64                      { return 0 }
func (slowBody) Algorithm() string                 { return "" }
func (slowBody) Sums() ([16]byte, *store.Checksum) { return [16]byte{}, nil }

func (b slowBody) Read([]byte) (int, error) {
	b.meanwhile()
	return 0, io.EOF
}

// behindScan runs a function once, after a scan has read the object rows.
type behindScan struct {
	meta.Store
	then func()
}

func (b *behindScan) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	page, err := b.Store.Scan(ctx, shard, req)
	if len(req.Start) == 1 && req.Start[0] == row.KindObject && b.then != nil {
		b.then()
		b.then = nil
	}
	return page, err
}

func TestNoWriteCommitsAnUnusedKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, path, rows := t.Context(), filepath.Join(t.TempDir(), "keyring"), metatest.NewModel()
		scans := &behindScan{Store: rows}
		c := &Cluster{Meta: scans, Shards: 1, Say: t.Logf, Status: func(context.Context) (health.Status, error) {
			return health.Status{
				Gateways: []health.Gateway{{Name: "g1", ReportsKeys: true}},
			}, nil
		}}
		m := &topology.Map{Epoch: 1, Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, 1), Settings: topology.Settings{BucketShards: 1}}
		maps := func() *topology.Map { return m }
		text := must(keyring.Append(must(keyring.Append(nil, keyring.KindKMS, "new")), keyring.KindKMS, "old"))
		must(0, os.WriteFile(path, text, 0o600))
		g := must(keyring.Follow(path))
		g.Self.Name = "g1"
		go g.Join(keyring.Cluster{Meta: rows, Maps: maps, Status: c.Status})(ctx)
		time.Sleep(time.Minute)
		s := store.New(rows, nil, maps, store.Options{Keys: g})
		must(0, s.CreateBucket(ctx, "me", "bucket", ""))

		kms := func(name string) *store.Encryption { return &store.Encryption{Mode: store.SSEKMS, KeyID: name} }
		unused := func(r *Report) bool {
			return !r.of(keyring.Key{Kind: keyring.KindKMS, Name: "old"}).UnusedSince.IsZero()
		}
		retire := func() {
			time.Sleep(2 * time.Second)
			if r := must(c.Rewrap(ctx, Request{Ring: must(keyring.Parse(text)), KMS: map[string]string{"old": "new"}})); !unused(r) {
				t.Fatalf("the old key is not unused: %+v", r)
			}
		}
		put := func(e *store.Encryption, meanwhile func()) (store.Object, error) {
			return s.PutObject(ctx, &store.PutRequest{Bucket: "bucket", Key: "k", Encryption: e}, slowBody{meanwhile})
		}

		if _, err := put(kms("old"), retire); !ashlar.Is(err, ashlar.Unavailable) {
			t.Errorf("a slow PUT that names the key: %v", err)
		}
		must(0, s.SetEncryption(ctx, "bucket", kms("old")))
		o := must(put(nil, func() { must(0, s.SetEncryption(ctx, "bucket", kms("new"))); retire() }))
		if o.Encryption.KeyID != "new" {
			t.Errorf("a slow PUT with the bucket's default is sealed with %q", o.Encryption.KeyID)
		}
		for name, write := range map[string]func(){
			"PUT":    func() { must(put(kms("old"), func() {})) },
			"upload": func() { must(s.CreateUpload(ctx, &store.Upload{Bucket: "bucket", Key: "k", Encryption: kms("old")})) },
		} {
			scans.then = write
			if unused(must(c.Survey(ctx))) {
				t.Errorf("%s behind the scan: the key is called unused", name)
			}
			retire()
		}
	})
}

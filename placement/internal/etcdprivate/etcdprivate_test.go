package etcdprivate

import (
	"net/url"
	"reflect"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver"
	"go.etcd.io/etcd/server/v3/storage/schema"
	"go.uber.org/zap"
)

func start(t *testing.T) *etcdserver.EtcdServer {
	cfg := embed.NewConfig()
	cfg.Dir, cfg.UnsafeNoFsync = t.TempDir(), true
	cfg.ListenPeerUrls, cfg.ListenClientUrls = []url.URL{{Scheme: "http", Host: "127.0.0.1:0"}}, nil
	cfg.BackendBatchInterval = time.Hour
	cfg.TickMs, cfg.ElectionMs = 10, 100
	cfg.ZapLoggerBuilder = embed.NewZapLoggerBuilder(zap.NewNop())
	e, err := embed.StartEtcd(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(e.Close)
	<-e.Server.ReadyNotify()
	return e.Server
}

func TestWatchersWaitForResync(t *testing.T) {
	if defaultResyncPeriod != 100*time.Millisecond {
		t.Fatalf("etcd's watchResyncPeriod is %v", defaultResyncPeriod)
	}
	srv := start(t)
	// syncWatchers is called without a check of its receiver's type.
	if got := reflect.TypeOf(srv.KV()).String(); got != "*mvcc.watchableStore" {
		t.Fatalf("the store is a %s", got)
	}
	put, err := srv.Put(t.Context(), &etcdserverpb.PutRequest{Key: []byte("key")})
	if err != nil {
		t.Fatal(err)
	}
	stream := srv.KV().NewWatchStream()
	defer stream.Close()
	if _, err := stream.Watch(t.Context(), 0, []byte("key"), nil, put.Header.Revision); err != nil {
		t.Fatal(err)
	}
	if time.Sleep(3 * defaultResyncPeriod); len(stream.Chan()) != 0 {
		t.Fatal("etcd still polls for watchers")
	}
	if behind := ResyncWatchers(srv); behind != 0 || len(stream.Chan()) != 1 {
		t.Fatalf("%d watchers are behind, %d responses", behind, len(stream.Chan()))
	}
	if events := (<-stream.Chan()).Events; len(events) != 1 || events[0].Kv.ModRevision != put.Header.Revision {
		t.Errorf("events: %v", events)
	}
}

func TestCommitStore(t *testing.T) {
	srv := start(t)
	inFile := func() uint64 { // the index is written only with a commit
		index, _ := schema.ReadConsistentIndex(srv.Backend().ReadTx())
		return index
	}
	if _, err := srv.Put(t.Context(), &etcdserverpb.PutRequest{Key: []byte("key")}); err != nil {
		t.Fatal(err)
	}
	before := inFile()
	if CommitStore(srv); inFile() <= before {
		t.Errorf("the file still ends at entry %d", before)
	}
}

// The cleanup shows that the server still stops.
func TestStopLeaseTimer(t *testing.T) {
	srv := start(t)
	StopLeaseTimer(srv)
	select {
	case <-field[chan struct{}](lessorOf(srv), "doneC"):
	case <-time.After(time.Minute):
		t.Error("the loop still runs")
	}
}

func TestRaftOf(t *testing.T) {
	srv := start(t)
	r := RaftOf(srv)
	r.Ticker.Stop()
	if _, err := srv.Put(t.Context(), &etcdserverpb.PutRequest{Key: []byte("key")}); err != nil {
		t.Fatalf("a write without ticks: %v", err)
	}
	last, err := r.Storage.LastIndex()
	if status := r.Node.Status(); err != nil || last < 2 || status.Lead != uint64(srv.MemberID()) {
		t.Errorf("last index %d, %v, %v", last, status, err)
	}
}

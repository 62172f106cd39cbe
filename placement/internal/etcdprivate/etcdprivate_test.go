package etcdprivate

import (
	"net/url"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver"
	"go.uber.org/zap"
)

func start(t *testing.T) *etcdserver.EtcdServer {
	cfg := embed.NewConfig()
	cfg.Dir, cfg.UnsafeNoFsync = t.TempDir(), true
	cfg.ListenPeerUrls, cfg.ListenClientUrls = []url.URL{{Scheme: "http", Host: "127.0.0.1:0"}}, nil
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

func TestRaftOf(t *testing.T) {
	srv := start(t)
	r := RaftOf(srv)
	if _, err := srv.Put(t.Context(), &etcdserverpb.PutRequest{Key: []byte("key")}); err != nil {
		t.Fatal(err)
	}
	last, err := r.Storage.LastIndex()
	if status := r.Node.Status(); err != nil || last < 2 || status.Lead != uint64(srv.MemberID()) {
		t.Errorf("last index %d, %v, %v", last, status, err)
	}
}

package placement

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3client"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/internal/integrationtest"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

// asFirstRelease starts the engine of a member as the first release did.
func asFirstRelease(t *testing.T, cfg *Config) (*clientv3.Client, func()) {
	t.Helper()
	peer, err := url.Parse(cfg.Peers[cfg.Name])
	if err != nil {
		t.Fatal(err)
	}
	e := embed.NewConfig()
	e.Name, e.Dir = cfg.Name, filepath.Join(cfg.Dir, "etcd")
	e.ListenPeerUrls, e.AdvertisePeerUrls = []url.URL{*peer}, []url.URL{*peer}
	e.SocketOpts.ReusePort = true
	e.ListenClientUrls, e.AdvertiseClientUrls = nil, nil
	e.InitialCluster, e.InitialClusterToken = initialCluster(cfg, nil), "ashlar-"+cfg.Cluster
	e.MaxRequestBytes, e.QuotaBackendBytes = 16<<20, cfg.storeBytesMax()
	e.ZapLoggerBuilder = embed.NewZapLoggerBuilder(zap.NewNop())
	starting.Lock()
	defer starting.Unlock()
	s, err := embed.StartEtcd(e)
	if err != nil {
		t.Fatal(err)
	}
	cli := v3client.New(s.Server)
	return cli, sync.OnceFunc(func() { s.Server.HardStop(); cli.Close(); s.Close() })
}

// writeAsFirstRelease stores a claim and a map with one host.
func writeAsFirstRelease(ctx context.Context, cli *clientv3.Client, epoch ashlar.Epoch, name string) error {
	b, err := proto.Marshal(wire.FromMap(&topology.Map{
		Cluster: ashlar.ClusterID{1}, Name: name, Epoch: epoch, NextHost: 2, NextReplica: 1,
		Settings: NewCluster{}.withDefaults().settings(),
		Hosts:    []topology.Host{{ID: 1, Name: "b1", Zone: "z"}},
	}))
	if err != nil {
		return err
	}
	_, err = cli.Txn(ctx).Then(clientv3.OpPut(keyScheduler, "2 p1"), clientv3.OpPut(keyMap, string(b))).Commit()
	return err
}

// TestFullStoreOpens: the first release could fill its store so that no scheduler
// could begin any more, nor after a restart.
func TestFullStoreOpens(t *testing.T) {
	integrationtest.Slow(t, "takes over a second")
	t.Parallel()
	cfg := alone(t)
	cfg.quota = 32 << 20
	cli, stop := asFirstRelease(t, &cfg)
	defer stop()
	for epoch := ashlar.Epoch(1); ; epoch++ {
		err := writeAsFirstRelease(t.Context(), cli, epoch, strings.Repeat("n", 1<<20))
		if errors.Is(err, rpctypes.ErrNoSpace) {
			break
		}
		if err != nil || epoch > 100 {
			t.Fatal(epoch, err)
		}
	}
	stop()
	m := lead(t, cfg)
	if got := m.Map(); got == nil || got.Epoch < 20 || got.Host(1) == nil {
		t.Errorf("the map is %+v", got)
	}
	label(t, m, 1<<20, 1)
	for deadline := time.Now().Add(20 * time.Second); ; time.Sleep(20 * time.Millisecond) {
		file, _ := m.store()
		if file < cfg.quota/2 {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("the file still has %d bytes", file)
		}
	}
}

// TestUpgradedMemberIsProtected: members of the first release published no record that they took part
// in the quorum. They do once they are upgraded.
func TestUpgradedMemberIsProtected(t *testing.T) {
	integrationtest.Slow(t, "takes some seconds")
	t.Parallel()
	cfgs := make([]Config, 3)
	peers, rpc := map[string]string{}, map[string]string{}
	for i := range cfgs {
		cfgs[i] = alone(t)
		name := fmt.Sprint("p", i+1)
		peers[name], rpc[name] = cfgs[i].Peers["p1"], cfgs[i].RPC["p1"]
		cfgs[i].Name, cfgs[i].Peers, cfgs[i].RPC = name, peers, rpc
	}
	stops := make([]func(), 3)
	clients := make([]*clientv3.Client, 3)
	for i := range cfgs {
		clients[i], stops[i] = asFirstRelease(t, &cfgs[i])
		defer stops[i]()
	}
	if err := writeAsFirstRelease(t.Context(), clients[0], 1, "old"); err != nil {
		t.Fatal(err)
	}
	members := make([]*Member, 3)
	for i := range cfgs { // one after the other, while the others run
		stops[i]()
		var err error
		if members[i], err = Start(t.Context(), cfgs[i]); err != nil {
			t.Fatal(err)
		}
		defer members[i].Stop()
		select {
		case <-members[i].Ready():
		case <-time.After(20 * time.Second):
			t.Fatalf("%s is not ready", cfgs[i].Name)
		}
	}
	members[1].Kill()
	if err := os.RemoveAll(cfgs[1].Dir); err != nil {
		t.Fatal(err)
	}
	m, err := Start(t.Context(), cfgs[1])
	if m != nil {
		m.Kill()
	}
	if !ashlar.Is(err, ashlar.Denied) {
		t.Errorf("an upgraded member on an empty directory: %v", err)
	}
}

// TestClaimFromBeforeARestore: etcd's tools begin a restored quorum at term 1. The
// claim of the old one, of either version, must not rule for ever.
func TestClaimFromBeforeARestore(t *testing.T) {
	t.Parallel()
	cfg := alone(t)
	cli, stop := asFirstRelease(t, &cfg)
	defer stop()
	for _, old := range []string{"57 p3", mandate{57, 57}.text("p3")} {
		if _, err := cli.Put(t.Context(), keyScheduler, old); err != nil {
			t.Fatal(err)
		}
		if _, _, err := takeClaim(t.Context(), cli, "p1", 2); err != nil {
			t.Errorf("after %q: %v", old, err)
		}
	}
	// This quorum's own claims keep their order.
	if _, _, err := takeClaim(t.Context(), cli, "p1", 1); !ashlar.Is(err, ashlar.Stale) {
		t.Errorf("an older term claimed: %v", err)
	}
}

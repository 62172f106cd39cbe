package s3gw

import (
	"context"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"ashlar"
	"ashlar/daemon/meta/metatest"
	"ashlar/placement/topology"
	ring "ashlar/s3gw/keyring"
	"ashlar/s3gw/ready"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store"
)

// TestGatewayWithoutTheClustersKey has a gateway with a foreign keyring, and one with none.
func TestGatewayWithoutTheClustersKey(t *testing.T) {
	m := &topology.Map{Epoch: 1, Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, 1), Settings: topology.Settings{BucketShards: 1}}
	rows, content, maps := metatest.NewModel(), &heap{data: map[ashlar.WriteID][]byte{}}, func() *topology.Map { return m }
	join := func(name string, hasKeyring bool) (*gateway, *ready.Watcher) {
		cfg := Config{Name: name}
		if hasKeyring {
			cfg.KeyringFile = filepath.Join(t.TempDir(), "keyring")
			if err := os.WriteFile(cfg.KeyringFile, []byte("sse-s3 first "+base64Key(sse.NewKey())+"\n"), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		keys, err := cfg.openKeys()
		if err != nil {
			t.Fatal(err)
		}
		live, started := cfg.keyringOf(keys), make(chan struct{})
		watcher := newReadyWatcher(&Options{Keyring: live, Started: func() { close(started) }}, maps, rows)
		var work sync.WaitGroup
		t.Cleanup(work.Wait)
		for _, run := range []func(context.Context){live.Join(ring.Cluster{Meta: rows, Maps: maps}), watcher.Run} {
			work.Go(func() { run(t.Context()) })
		}
		<-started
		backend := store.New(rows, content, maps, store.Options{Keys: keys})
		t.Cleanup(backend.Close)
		return start(t, func(o *Options) { o.Backend, o.Keys, o.Keyring, o.Ready = backend, keys, live, watcher.Ready }), watcher
	}
	right, watcher := join("right", true)
	if !watcher.Ready() {
		t.Fatal("the first gateway is not ready")
	}
	right.do(t, testCall{method: "PUT", target: "/bucket"}).want(t, 200, "")
	right.do(t, testCall{method: "PUT", target: "/bucket/k", body: "secret"}).want(t, 200, "")

	for name, hasKeyring := range map[string]bool{"foreign": true, "none": false} {
		g, _ := join(name, hasKeyring)
		if a := g.do(t, testCall{method: "GET", target: ReadyPath}); a.status != http.StatusServiceUnavailable || a.header.Get(NotReadyHeader) != NotReadyKeyring {
			t.Errorf("%s: the readiness is %d, %v", name, a.status, a.header)
		}
		for _, c := range []testCall{
			{method: "PUT", target: "/bucket/new", body: "x"}, {method: "PUT", target: "/other"}, {method: "POST", target: "/bucket/new?uploads"},
			{method: "DELETE", target: "/bucket/k"}, {method: "GET", target: "/bucket/k"},
		} {
			if a := g.do(t, c).want(t, 503, "ServiceUnavailable"); !strings.Contains(a.body, "keyring") || strings.Contains(a.body, "first") {
				t.Errorf("%s: %s %s must name the cause, but no key: %s", name, c.method, c.target, a.body)
			}
		}
		g.do(t, testCall{method: "GET", target: "/bucket?list-type=2"}).want(t, 200, "")
	}
}

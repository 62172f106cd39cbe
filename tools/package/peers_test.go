//go:build integration && containers

package main

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"ashlar"
	"ashlar/diskmgr/blockdev/looptest"
)

var peerBinary = flag.String("peer-binary", "", "the ashlar binary for the cluster of containers (default: build it)")

const peerAddresses = 6

// peerDomain is too long for the name of a Unix socket.
var peerDomain = strings.Repeat("a-long-name.", 9) + "test"

const declared = `
buckets: {photos: {quota: {objects: 100000}}}
users: {app: {buckets: {photos: read-write}, keys: [{id: app-key, secret-env: APP_SECRET}]}}
`

// peers is a cluster of containers under runc. Each address is a network namespace on a private
// bridge, and a shared /etc/hosts stands in for DNS.
type peers struct {
	t               *testing.T
	bundle, network string
	domain          string
	stores          []store
	running         map[int]*container
	address         map[int]int
	written         int
}

func newPeers(t *testing.T) *peers {
	t.Chdir("../..")
	p := &peers{t: t, domain: peerDomain, bundle: t.TempDir(), network: "ashlar-" + rand.Text()[:8], running: map[int]*container{}, address: map[int]int{}}
	if *peerBinary == "" {
		output(t, "go", "run", "-exec", "cp -t '"+p.bundle+"'", "./tools/ashlar") // unlike go build, it caches the binary
	} else {
		check(t, os.Symlink(*peerBinary, p.bundle+"/ashlar"))
	}
	check(t, os.WriteFile(p.bundle+"/third-party.gz", nil, 0o644))
	check(t, rootFS(p.bundle+"/layer.tar", runtime.GOARCH, p.bundle, time.Now()))
	check(t, os.Mkdir(p.bundle+"/rootfs", 0o755))
	output(t, "tar", "-xf", p.bundle+"/layer.tar", "--numeric-owner", "-C", p.bundle+"/rootfs")
	output(t, "runc", "spec", "--bundle", p.bundle)
	ip := func(format string, args ...any) { output(t, "ip", strings.Fields(fmt.Sprintf(format, args...))...) }
	ip("netns add %s", p.network)
	t.Cleanup(func() { ip("netns delete %s", p.network) })
	ip("-n %s link add name lan up type bridge", p.network)
	for a := range peerAddresses {
		ip("netns add %s", p.namespace(a))
		t.Cleanup(func() { ip("netns delete %s", p.namespace(a)) })
		ip("-n %s link add name v%d master lan up type veth peer name eth0 netns %s", p.network, a, p.namespace(a))
		ip("-n %s address add 192.0.2.%d/24 dev eth0", p.namespace(a), a+1)
		ip("-n %s link set eth0 up", p.namespace(a))
		ip("-n %s link set lo up", p.namespace(a))
		p.address[a] = a
	}
	check(t, os.WriteFile(p.bundle+"/rootfs/etc/store.yaml", []byte(declared), 0o644))
	p.publish()
	p.add(3)
	return p
}

func (p *peers) namespace(address int) string { return fmt.Sprint(p.network, "-", address) }

func (p *peers) add(n int) {
	for range n {
		i := len(p.stores)
		p.stores = append(p.stores, newStore(p.t, p.bundle).with(fmt.Sprint("ASHLAR_NAME=store-", i), fmt.Sprint("ASHLAR_ZONE=zone-", i%3), "ASHLAR_CAPACITY=3GiB",
			"ASHLAR_PROVISION_FILE=/etc/store.yaml", "APP_SECRET=the-secret-of-app",
			"ASHLAR_CLUSTER_SECRET="+strings.Repeat("s", 32), "ASHLAR_PROBE_LISTEN=:7300", "ASHLAR_METRICS=true", "ASHLAR_DAEMON_CONFIG=missing-after = '3s'\nassume-separate-hardware = true"))
	}
}

// publish brings the names up to date with the addresses.
func (p *peers) publish() {
	var text []byte
	for i, a := range p.address {
		text = fmt.Appendf(text, "192.0.2.%d store-%d.%s\n", a+1, i, p.domain)
	}
	check(p.t, ashlar.WriteFile(p.bundle+"/rootfs/etc/hosts", text, 0o644))
}

// rename gives the containers that start from now on other DNS names.
func (p *peers) rename(domain string) {
	p.domain = domain
	p.publish()
}

func (p *peers) run(i int, variables ...string) *container {
	type object = map[string]any
	var spec object
	text, err := os.ReadFile(p.bundle + "/config.json")
	check(p.t, err)
	check(p.t, json.Unmarshal(text, &spec))
	process := spec["process"].(object)
	process["args"], process["user"] = imageConfig.Entrypoint, object{"uid": imageUser, "gid": imageUser}
	if p.stores[i].args == nil {
		process["args"] = slices.Concat(imageConfig.Entrypoint, imageConfig.Cmd)
	}
	spec["linux"].(object)["namespaces"] = []object{{"type": "pid"}, {"type": "ipc"}, {"type": "uts"}, {"type": "mount"}, {"type": "network", "path": "/run/netns/" + p.namespace(p.address[i])}}
	text, err = json.Marshal(spec)
	check(p.t, err)
	check(p.t, os.WriteFile(p.bundle+"/config.json", text, 0o600))
	names := "ASHLAR_PEERS="
	for k := range p.stores {
		names += fmt.Sprintf("store-%d.%s,", k, p.domain)
	}
	p.running[i] = p.stores[i].with(names).with(variables...).run(p.t)
	return p.running[i]
}

func (p *peers) start(which ...int) {
	for _, i := range which {
		p.run(i)
	}
}

func (p *peers) signal(signal syscall.Signal, which ...int) {
	for _, i := range which {
		check(p.t, syscall.Kill(p.running[i].pid(), signal))
	}
	for _, i := range which {
		if signal == syscall.SIGTERM {
			p.running[i].exits(0, "Stopped.")
		}
		<-p.running[i].ended
	}
}

// await waits until a text has what is wanted.
func (p *peers) await(i int, want string, text func() string) {
	p.t.Helper()
	began := time.Now()
	for got := text(); !strings.Contains(got, want); got = text() {
		select {
		case <-p.running[i].ended:
			p.t.Fatalf("store-%d has ended", i)
		case <-time.After(time.Second):
		}
		if time.Since(began) > waitMax {
			status, _ := p.running[i].exec("ashlar", "status")
			p.t.Fatalf("store-%d: want %q in:\n%s\n%s", i, want, got, status)
		}
	}
	p.t.Logf("store-%d: %q after %.0f s", i, want, time.Since(began).Seconds())
}

func (p *peers) probes(want string, which ...int) {
	p.t.Helper()
	for _, i := range which {
		p.await(i, want, func() string {
			out, _ := exec.Command("ip", "netns", "exec", p.namespace(p.address[i]), "curl", "-si", "-m", "10", "--noproxy", "*", "http://127.0.0.1:7300/ready").Output()
			return string(out)
		})
	}
}

func (p *peers) ready(which ...int) { p.t.Helper(); p.probes("200 OK", which...) }

func (p *peers) prints(i int, command, want string) {
	p.t.Helper()
	p.await(i, want, func() string {
		out, _ := p.running[i].exec(strings.Fields("ashlar " + command)...)
		return out
	})
}

func (p *peers) succeeds(i int, command string) {
	p.t.Helper()
	p.await(i, command+": <nil>", func() string {
		out, err := p.running[i].exec(strings.Fields("ashlar " + command)...)
		return fmt.Sprintf("%s: %v\n%s", command, err, out)
	})
}

func numbered(n int) []byte { return content(100 + n + n%5/4*2*ashlar.MiB) }

func (p *peers) read(s3 *minio.Client, n int) {
	var data []byte
	object, err := s3.GetObject(p.t.Context(), "photos", fmt.Sprint(n), minio.GetObjectOptions{})
	if err == nil {
		data, err = io.ReadAll(object)
	}
	if err != nil || !bytes.Equal(data, numbered(n)) {
		p.t.Errorf("GET %d: %d bytes, %v", n, len(data), err)
	}
}

// underLoad runs f while a client without retries writes and reads through one container.
func (p *peers) underLoad(through int, f func()) {
	defer func(n int) { minio.MaxRetry = n }(minio.MaxRetry)
	minio.MaxRetry = 1
	s3, done := p.running[through].s3("ADMIN", rootSecret), make(chan struct{})
	var load sync.WaitGroup
	load.Go(func() {
		for {
			data := numbered(p.written)
			if _, err := s3.PutObject(p.t.Context(), "photos", fmt.Sprint(p.written), bytes.NewReader(data), int64(len(data)), minio.PutObjectOptions{DisableContentSha256: true}); err != nil {
				p.t.Errorf("PUT %d: %v", p.written, err)
				return
			}
			p.read(s3, p.written/2)
			p.written++
			select {
			case <-done:
				return
			case <-time.After(250 * time.Millisecond):
			}
		}
	})
	defer load.Wait()
	defer close(done)
	f()
}

func (p *peers) verify(through int) {
	s3 := p.running[through].s3("ADMIN", rootSecret)
	get(p.t, s3)
	for n := range p.written {
		p.read(s3, n)
	}
}

func (p *peers) form() {
	p.start(0, 1)
	p.probes("store-2 may have a cluster's data", 0, 1)
	p.start(2)
	p.ready(0, 1, 2)
	put(p.t, p.running[0].s3("app-key", "the-secret-of-app"))
	p.prints(0, "container ok-to-stop --timeout 1m", "OK to stop store-0")
	p.t.Log(p.running[0].log())
}

// Each member opens what another has sealed, also while the supplied key changes.
func TestPeersSealAlerts(t *testing.T) {
	const token = "a-token-of-a-target"
	p := newPeers(t)
	p.form()
	p.succeeds(0, "alert set --ping http://127.0.0.1:7300/live?"+token)
	ring, err := p.running[0].runc("exec", p.running[0].id, "ashlar", "keyring", "export").Output()
	check(t, err)
	check(t, os.WriteFile(p.bundle+"/rootfs/etc/keyring", fmt.Appendf(ring, "sse-s3 second %s=\n", strings.Repeat("A", 43)), 0o644))
	for i := range p.stores {
		p.signal(syscall.SIGTERM, i)
		p.run(i, "ASHLAR_KEYRING_FILE=/etc/keyring")
		p.ready(i)
	}
	p.succeeds(0, "alert test --all-members")
	p.signal(syscall.SIGTERM, 0, 1, 2)
	for _, s := range p.stores {
		hasNoSecrets(t, s.volume, token)
	}
}

func TestPeersReturnToArchives(t *testing.T) {
	p, archives := newPeers(t), t.TempDir()
	restartAfterTar := func(mode string) {
		p.signal(syscall.SIGTERM, 0, 1, 2)
		for i, s := range p.stores {
			output(t, "tar", "-C", s.volume, mode, fmt.Sprint(archives, "/", i), ".")
		}
		p.start(0, 1, 2)
	}
	p.form()
	restartAfterTar("-cf")
	p.ready(0, 1, 2)
	check(t, p.running[0].s3("ADMIN", rootSecret).RemoveObject(t.Context(), "photos", "large", minio.RemoveObjectOptions{}))
	restartAfterTar("-xf")
	p.probes("files of two moments", 0, 1, 2)
	for i := range p.stores {
		p.fails(i, "recover", 3, "in every other restored container")
	}
	p.once(0, "recover", "enough pieces of every object")
	p.ready(0, 1, 2)
	p.verify(0)
}

// A single pod keeps running on a mixture of files, so that the command can run in it.
func TestPeersAloneReturnToArchive(t *testing.T) {
	p, archive := newPeers(t), t.TempDir()+"/archive"
	restartAfterTar := func(mode string) {
		p.signal(syscall.SIGTERM, 0)
		output(t, "tar", "-C", p.stores[0].volume, mode, archive, ".")
		p.run(0, "ASHLAR_PEERS=")
	}
	p.run(0, "ASHLAR_PEERS=")
	p.ready(0)
	put(t, p.running[0].s3("ADMIN", rootSecret))
	restartAfterTar("-cf")
	p.ready(0)
	check(t, p.running[0].s3("ADMIN", rootSecret).RemoveObject(t.Context(), "photos", "large", minio.RemoveObjectOptions{}))
	restartAfterTar("-xf")
	p.probes("files of two moments", 0)
	p.once(0, "recover --dry-run --json", `"outcome":"planned"`)
	p.once(0, "recover", "RECOVERED")
	p.ready(0)
	p.verify(0)

	check(t, os.Remove(p.stores[0].volume+"/config/keyring"))
	p.fails(0, "recover", 3, "keyring")
}

func TestPeersMoveAndGrow(t *testing.T) {
	p := newPeers(t)
	p.form()
	p.underLoad(1, func() { // the first one returns empty, at another address
		p.signal(syscall.SIGTERM, 0)
		p.prints(1, "container ok-to-stop", "store-1 is needed now")
		p.stores[0].volume, p.address[0] = newVolume(t), 5
		p.start(0)
		p.publish()
		p.ready(0)
		p.signal(syscall.SIGTERM, 2) // as a rolling update would
		p.start(2)
		p.ready(2)
	})
	p.prints(0, "status", "HEALTHY ")

	// All restart at each other's addresses, and the names follow later.
	p.signal(syscall.SIGKILL, 0, 1, 2)
	p.address[0], p.address[1], p.address[2] = 1, 2, 5
	p.start(0, 1, 2)
	p.await(0, "the DNS record is stale", p.running[0].log)
	p.publish()
	p.ready(0, 1, 2)
	p.verify(0)

	p.succeeds(0, "backup create /data/state/three.bak") // a shard may still be electing its leader
	p.underLoad(0, func() {
		p.add(2)
		p.start(3, 4)
		p.ready(3, 4)
		p.prints(3, "plan --json", `"id":""`)
		p.prints(3, "plan --json", `"seats_being_filled":0`)
	})
	p.fails(0, "container restore --yes /data/state/three.bak", 3, "the store has gained store-")
	p.signal(syscall.SIGTERM, 3, 4)
	p.start(3, 4)
	p.ready(3, 4)
	p.verify(4)

	// One is removed as the manual says, and is added again with its old volume.
	p.succeeds(0, "host drain store-4 --wait")
	p.succeeds(4, "container ok-to-stop --timeout 2m")
	p.signal(syscall.SIGTERM, 4)
	p.succeeds(0, "host declare-lost store-4")
	p.succeeds(0, "host remove store-4")
	p.start(4)
	p.ready(4)
	p.prints(4, "plan --json", `"id":""`)
	p.verify(4)

	// The other two keep three empty members from forming a second cluster.
	p.signal(syscall.SIGKILL, 0, 1, 2)
	for i := range 3 {
		p.stores[i].volume = newVolume(t)
	}
	p.start(0, 1, 2)
	p.probes("this container can join when two of", 0, 1, 2)
	p.fails(0, "recover", 3, "no volume has the placement quorum")
}

func TestPeersLoseVolumes(t *testing.T) {
	p := newPeers(t)
	p.form()
	p.signal(syscall.SIGTERM, 0, 1, 2)
	p.run(0, "ASHLAR_PEERS=").exits(3, "cannot run alone")
	p.run(0, "ASHLAR_NAME=store-1").exits(3, "belongs to store-0")
	p.run(0, "ASHLAR_CLUSTER_SECRET="+strings.Repeat("x", 32)).exits(3, "set its previous value again")

	kept := p.stores[1].volume
	p.stores[0].volume, p.stores[1].volume = newVolume(t), newVolume(t)
	p.start(0, 1)
	p.await(0, "Waiting: this volume is empty, and store-2 may have", p.running[0].log)
	p.start(2)
	p.probes("this container can join when two of", 0, 1)
	p.signal(syscall.SIGTERM, 1)
	p.stores[1].volume = kept
	p.start(1)
	p.ready(0, 1, 2)
	p.prints(0, "status", "HEALTHY ")
	p.verify(0)

	// Two are lost permanently, and the cluster continues from the rebuilt third.
	p.signal(syscall.SIGKILL, 0, 1, 2)
	p.stores[1].volume, p.stores[2].volume = newVolume(t), newVolume(t)
	p.start(0, 1, 2)
	p.probes("run `ashlar recover`", 1, 2)
	p.fails(2, "recover --dry-run --json", 3, `"outcome":"needs-consent"`)
	p.fails(2, "recover", 3, "last known to be online at")
	p.once(2, "recover --accept-data-loss", "RECOVERED, with accepted losses")
	p.ready(0, 1, 2)
	p.prints(0, "status", "HEALTHY ")
	p.verify(1)

	// The disk of one container is enough for a single one.
	p.signal(syscall.SIGKILL, 0, 1, 2)
	last := &p.stores[0]
	for _, dir := range []string{"/config", "/state"} {
		check(t, os.Rename(last.volume+dir, last.volume+dir+".old"))
	}
	last.args = []string{"container", "recover", "--accept-data-loss"}
	p.run(0, "ASHLAR_PEERS=").exits(0, "start the container as usual")
	last.args = nil
	p.run(0, "ASHLAR_PEERS=")
	p.ready(0)
	p.verify(0)
}

func TestPeersOnBlockVolumes(t *testing.T) {
	p := newPeers(t)
	newDevice := func(i int) {
		device, _ := looptest.Device(t, 3*ashlar.GiB, 512)
		p.stores[i] = p.stores[i].with("ASHLAR_CAPACITY=")
		p.stores[i].devices, p.stores[i].groups = []string{device}, []int{deviceGroup}
	}
	for i := range p.stores {
		newDevice(i)
	}
	p.form()
	p.stores[0].volume = newVolume(t)
	newDevice(1)
	p.underLoad(2, func() {
		for i := range 2 {
			p.signal(syscall.SIGTERM, i)
			p.start(i)
			p.ready(i)
		}
	})
	p.prints(0, "status", "HEALTHY ")
	p.signal(syscall.SIGTERM, 2)
	p.verify(1)

	// Neither can be spared, but both stop when the cluster is uninstalled.
	other := p.running[0].runc("exec", p.running[0].id, "ashlar", "container", "ok-to-stop", "--timeout", "1m")
	check(t, other.Start())
	p.prints(1, "container ok-to-stop --timeout 1m", "the cluster is stopping")
	p.signal(syscall.SIGTERM, 1)
	check(t, other.Wait())
}

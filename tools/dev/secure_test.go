package dev_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"ashlar"
	"ashlar/internal/race/racetest"
	placeclient "ashlar/placement/client"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
	"ashlar/tools/dev"
	"ashlar/tools/internal/rigs/clustertest"
)

// TestMoveOverToTLS gives the services of a running cluster certificates, one after the other,
// as docs/tasks/security.md says, while objects are written and read.
func TestMoveOverToTLS(t *testing.T) {
	t.Parallel()
	cfg := clustertest.Config(t)
	cfg.Zones, cfg.Hosts, cfg.Disks, cfg.Members, cfg.Gateways, cfg.Profile = 3, 2, 1, 3, 2, ashlar.Code{K: 2, M: 1}
	p := clustertest.StartMany(t, cfg)
	cfg.TLSInside = true // from now on there are certificates, and nobody uses them
	dir, err := cfg.IdentityDir(wire.RoleOperator, dev.OperatorName)
	if err != nil {
		t.Fatal(err)
	}
	operator, err := wire.OpenIdentity(dir, wire.TLSPrefer, wire.RoleOperator, nil)
	if err != nil {
		t.Fatal(err)
	}
	place, err := placeclient.New(placeclient.Config{Members: p.Members(), Identity: operator})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { place.Run(ctx) })
	load := newTraffic(t, p)
	if _, err := place.Wait(ctx, (*topology.Map).Formed); err != nil {
		t.Fatal(err)
	}
	wg.Go(func() { load.run(ctx) })
	t.Cleanup(func() { cancel(); wg.Wait(); place.Close() })

	roles := []struct {
		role  wire.Role
		names []string
	}{{wire.RolePlacement, p.MemberNames()}, {wire.RoleStorage, p.HostNames()}, {wire.RoleGateway, p.GatewayNames()}}
	for _, mode := range []string{wire.TLSPrefer, wire.TLSRequire} {
		for _, r := range roles {
			for _, name := range r.names {
				restartWith(t, p, place, r.role, name, mode)
				load.awaitRounds(1) // on a slow machine, one restart after the other would hold up the same round
				if t.Failed() {
					t.Fatalf("after %s got %s", name, mode)
				}
			}
		}
	}
	load.awaitRounds(2)
	askPorts(t, p, func(name, _ string) bool { return name[0] == 'g' })
	t.Logf("%d objects were written and read meanwhile", load.rounds())
}

// restartWith writes the keys into the service's file and waits until it serves again.
func restartWith(t *testing.T, p *dev.Processes, place *placeclient.Client, role wire.Role, name, mode string) {
	t.Helper()
	dir, err := p.Config().IdentityDir(role, name)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(p.Config().Dir, "etc", name+".toml")
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	const begin = "# certificate\n"
	if at := bytes.Index(text, []byte(begin)); at >= 0 {
		text = text[at+len(begin):]
	}
	text = bytes.TrimPrefix(text, []byte("tls-mode = \"off\"\n"))
	text = fmt.Appendf(nil, "tls-dir = %q\ntls-mode = %q\n%s%s", dir, mode, begin, text)
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
	old, boot := p.PIDs()[name], bootOf(place.Map(), name)
	p.Terminate(name)
	serves := func() bool {
		if pid := p.PIDs()[name]; pid == old {
			return false
		} else if pid == 0 { // as systemctl restart does, without the pause after a crash
			if err := p.StartProcess(name); err != nil {
				t.Fatal(err)
			}
			return false
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		st, err := place.Status(ctx)
		if err != nil || st.Placement.Voting != st.Placement.Members || !dev.AllUp(place.Map(), p.Config().Layout()) {
			return false
		}
		for i, gateway := range p.GatewayNames() {
			if gateway == name && dev.AwaitS3(ctx, strings.TrimPrefix(p.Gateways()[i], "http://")) != nil {
				return false
			}
		}
		return role != wire.RoleStorage || bootOf(place.Map(), name) != boot
	}
	for end := time.Now().Add(clustertest.HealBound); !serves(); time.Sleep(5 * dev.PollEvery) {
		if time.Now().After(end) {
			t.Fatalf("%s does not serve with %s", name, mode)
		}
	}
}

// bootOf is zero for a name that no host has.
func bootOf(m *topology.Map, name string) (boot ashlar.BootID) {
	for _, h := range m.Hosts {
		if h.Name == name {
			boot = h.Boot
		}
	}
	return boot
}

// traffic writes objects and reads them back through whichever gateway serves.
type traffic struct {
	t       *testing.T
	clients []*s3.Client

	mu   sync.Mutex
	done int
}

func newTraffic(t *testing.T, p *dev.Processes) *traffic {
	tr := &traffic{t: t}
	for _, url := range p.Gateways() {
		tr.clients = append(tr.clients, clustertest.S3Client(t, url, p.Config()))
	}
	clustertest.MakeBucket(t, tr.clients[0])
	return tr
}

func (tr *traffic) rounds() int {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return tr.done
}

// awaitRounds waits until n more rounds have ended, or the test has failed. A round that takes too long fails it.
func (tr *traffic) awaitRounds(n int) {
	for want := tr.rounds() + n; tr.rounds() < want && !tr.t.Failed(); {
		time.Sleep(dev.PollEvery)
	}
}

func (tr *traffic) run(ctx context.Context) {
	for n := 1; ctx.Err() == nil; n++ {
		key, size := fmt.Sprint("o", n%20), 1000
		if n%2 == 0 {
			size = 300_000
		}
		if n%8 == 0 {
			size = 3 << 20
		}
		if err := tr.round(ctx, n, key, clustertest.Content(1, key, n, size)); err != nil {
			if ctx.Err() == nil {
				tr.t.Errorf("object %d: %v", n, err)
			}
			return
		}
		tr.mu.Lock()
		tr.done = n
		tr.mu.Unlock()
		time.Sleep(racetest.Scaled(5*dev.PollEvery, 500*time.Millisecond)) // the services that start need CPU too
	}
}

// round writes and reads one object. What a service that stops cuts off is tried again.
func (tr *traffic) round(ctx context.Context, n int, key string, body []byte) error {
	ctx, cancel := context.WithTimeout(ctx, clustertest.RequestBound)
	defer cancel()
	var last error
	for try := n; ctx.Err() == nil; try++ {
		c := tr.clients[try%len(tr.clients)]
		_, err := c.PutObject(ctx, &s3.PutObjectInput{Bucket: aws.String(clustertest.BucketName), Key: &key, Body: bytes.NewReader(body)})
		if err == nil {
			var got *s3.GetObjectOutput
			if got, err = c.GetObject(ctx, &s3.GetObjectInput{Bucket: aws.String(clustertest.BucketName), Key: &key}); err == nil {
				b, errR := io.ReadAll(got.Body)
				got.Body.Close()
				if errR == nil && !bytes.Equal(b, body) {
					return errors.New("other bytes came back")
				}
				err = errR
			}
		}
		if err == nil {
			return nil
		}
		last = err
		time.Sleep(5 * dev.PollEvery)
	}
	return last
}

package dev_test

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"ashlar"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"ashlar/daemon/client"
	daemonwire "ashlar/daemon/wire"
	placeclient "ashlar/placement/client"
	"ashlar/placement/wire"
	"ashlar/tools/dev"
	"ashlar/tools/internal/rigs/clustertest"
	"ashlar/tools/ports"
)

// TestPorts starts a cluster whose services demand certificates, and asks every port that they
// listen on without one: only clients of S3 and browsers get a response.
func TestPorts(t *testing.T) {
	t.Parallel()
	cfg := clustertest.Config(t)
	cfg.Hosts, cfg.Disks, cfg.Members, cfg.TLSInside = 1, 2, 3, true
	p := clustertest.StartMany(t, cfg)
	ctx, done := clustertest.Bounded(t, clustertest.RequestBound, "a status by TLS")
	if _, err := p.Status(ctx); err != nil {
		t.Error(err)
	}
	done()

	open := map[string]bool{}
	for _, url := range p.Gateways() {
		open[strings.TrimPrefix(url, "http://")] = true
	}
	if url := p.Console(); url != "" {
		open[strings.TrimPrefix(url, "http://")] = true
	}
	gatewayIsKeptOut(t, p)
	asked := askPorts(t, p, func(_, addr string) bool { return open[addr] })
	if want := 3*3 + 3*2 + 1; asked < want { // members also have the engine's own port
		t.Errorf("%d ports were asked, want at least %d", asked, want)
	}
}

// askPorts asks every port of the services without a certificate. Those that are open must
// respond, and no others. It returns how many there are.
func askPorts(t *testing.T, p *dev.Processes, open func(name, addr string) bool) (asked int) {
	t.Helper()
	for name, pid := range p.PIDs() {
		listening, err := ports.Listening(fmt.Sprintf("/proc/%d", pid))
		if err != nil || len(listening) == 0 {
			t.Errorf("%s listens nowhere: %v", name, err)
		}
		for _, addr := range listening {
			asked++
			said, err := ports.Answer(addr)
			if want := open(name, addr.String()); err != nil || want != (said != "") {
				t.Errorf("%s, %v: is for everybody: %v, answers: %q, %v", name, addr, want, said, err)
			}
		}
	}
	return asked
}

// gatewayIsKeptOut makes calls with the certificate of a gateway that are for hosts alone, and
// stores and reads an object, which is for gateways.
func gatewayIsKeptOut(t *testing.T, p *dev.Processes) {
	t.Helper()
	dir, err := p.Config().IdentityDir(wire.RoleGateway, "g1")
	if err != nil {
		t.Fatal(err)
	}
	gateway, err := wire.OpenIdentity(dir, "", wire.RoleGateway, nil)
	if err != nil {
		t.Fatal(err)
	}
	ctx, done := clustertest.Bounded(t, clustertest.RequestBound, "calls of a gateway")
	defer done()
	place, err := placeclient.New(placeclient.Config{Members: p.Members(), Identity: gateway})
	if err != nil {
		t.Fatal(err)
	}
	defer place.Close()
	if err := place.Refresh(ctx); err != nil {
		t.Fatalf("a gateway gets no map: %v", err)
	}
	m := place.Map()
	hosts := client.NewHosts(place.Map).Secure(gateway)
	defer hosts.Close()
	at, disk := m.Hosts[0].ID, m.Disks[0].ID
	pieces, err := hosts.Pieces(at)
	if err != nil {
		t.Fatal(err)
	}
	shards, err := hosts.Shards(at)
	if err != nil {
		t.Fatal(err)
	}
	for call, try := range map[string]func() error{
		"put a piece":       func() error { return pieces.PutPiece(ctx, &daemonwire.Piece{Disk: disk, Data: []byte("x")}) },
		"delete a piece":    func() error { return pieces.DeletePiece(ctx, disk, m.Epoch, daemonwire.PieceID{}) },
		"install a replica": func() error { return shards.InstallSnapshot(ctx, &daemonwire.SnapshotChunk{}) },
		"give an order":     func() error { _, _, err := place.Drain(ctx, nil, false); return err },
		"beat as a host": func() error {
			return place.Heartbeat(ctx, placeclient.Self{Name: "x"}, time.Second, func() placeclient.Report { return placeclient.Report{} })
		},
	} {
		// A connection is promised only eventually: by design a client gives up a handshake after
		// a second or two, returns Unavailable, and connects again. The first other result is checked.
		const caller = "ashlar://ashlar-dev/gateway/g1"
		err := try()
		for ashlar.Is(err, ashlar.Unavailable) && !strings.Contains(err.Error(), caller) && ashlar.Sleep(ctx, 100*time.Millisecond) == nil {
			err = try()
		}
		if err == nil || !strings.Contains(err.Error(), caller) {
			t.Errorf("a gateway may %s: %v", call, err)
		}
	}
	creator, err := hosts.Creator(at)
	if err != nil {
		t.Fatal(err)
	}
	grant := daemonwire.NewGrant(ashlar.BucketID{1}, "k", ashlar.Extent{})
	grant.Extent.Write++
	if err := creator.CreatePiece(ctx, &daemonwire.NewPiece{Grant: *grant, Disk: disk}); err == nil || !strings.Contains(err.Error(), "the grant is not") {
		t.Errorf("a gateway may create a piece of another upload: %v", err)
	}
	c := clustertest.S3Client(t, p.S3(), p.Config())
	if _, err := c.CreateBucket(ctx, &s3.CreateBucketInput{Bucket: aws.String(clustertest.BucketName)}); err != nil {
		t.Fatal(err)
	}
	for _, size := range []int{1, 100_000, 5 << 20, 33<<20 + 7} {
		key, body := aws.String(fmt.Sprint(size)), clustertest.Content(1, "ports", 1, size)
		if _, err := c.PutObject(ctx, &s3.PutObjectInput{Bucket: aws.String(clustertest.BucketName), Key: key, Body: bytes.NewReader(body)}); err != nil {
			t.Fatal(err)
		}
		got, err := c.GetObject(ctx, &s3.GetObjectInput{Bucket: aws.String(clustertest.BucketName), Key: key})
		if err != nil {
			t.Fatal(err)
		}
		b, err := io.ReadAll(got.Body)
		got.Body.Close()
		if err != nil || !bytes.Equal(b, body) {
			t.Errorf("%d bytes came back as %d others: %v", size, len(b), err)
		}
	}
}

package dev_test

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/client"
	daemonwire "ashlar/daemon/wire"
	"ashlar/placement/pki"
	"ashlar/placement/wire"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
)

// TestCertificatesExpireAndAreRevoked starts a cluster of processes whose certificates have all
// expired, and then looks at what a storage certificate opens at a daemon.
func TestCertificatesExpireAndAreRevoked(t *testing.T) {
	t.Parallel()
	cfg := clustertest.Config(t)
	cfg.Hosts, cfg.Disks, cfg.Members, cfg.Gateways, cfg.Profile, cfg.TLSInside = 1, 1, 1, 1, ashlar.Code{K: 2, M: 1}, true
	then := time.Now().AddDate(-1, 0, 0)
	authority, err := pki.NewAuthority("ashlar-dev", then)
	if err != nil {
		t.Fatal(err)
	}
	issue := func(role wire.Role, name string, at time.Time) string {
		t.Helper()
		dir := filepath.Join(cfg.Dir, "tls", name)
		files, err := authority.Issue(role, name, at, pki.Life)
		if err == nil {
			err = files.Save(dir, true)
		}
		if err != nil {
			t.Fatal(err)
		}
		return dir
	}
	clustertest.StartMany(t, cfg).Close()
	for name, role := range map[string]wire.Role{
		"authority": wire.RolePlacement, "p1": wire.RolePlacement, "g1": wire.RoleGateway, "operator": wire.RoleOperator,
		"a1": wire.RoleStorage, "b1": wire.RoleStorage, "c1": wire.RoleStorage,
	} {
		issue(role, name, then)
	}
	p := clustertest.StartMany(t, cfg)
	s3, objects := clustertest.S3Client(t, p.S3(), cfg), clustertest.Samples(1, "after")[:4]
	clustertest.MakeBucket(t, s3)
	clustertest.PutAll(t, s3, objects)
	clustertest.CheckAll(t, s3, objects, "after the renewal")

	spare, err := wire.OpenIdentity(issue(wire.RoleStorage, "spare", time.Now()), "", "", nil)
	if err != nil {
		t.Fatal(err)
	}
	hosts := client.NewHosts(p.Map).Secure(spare)
	defer hosts.Close()
	disk := p.Map().Disks[0]
	pieces, err := hosts.Pieces(disk.Host)
	if err != nil {
		t.Fatal(err)
	}
	shards, err := hosts.Shards(disk.Host)
	if err != nil {
		t.Fatal(err)
	}
	const wrongRole = "a certificate with the role operator"
	backup := func() error {
		_, err := shards.Backup(t.Context(), daemonwire.BackupRequest{})
		if err == nil {
			t.Fatal("a storage certificate may make a backup")
		}
		return err
	}
	devtest.Eventually(t, time.Minute, func() error { // a connection can time out before the call is evaluated
		if err := backup(); !strings.Contains(err.Error(), wrongRole) {
			return fmt.Errorf("a backup with a storage certificate: %w", err)
		}
		return nil
	})
	ask := func() error {
		_, err := pieces.HasPieces(t.Context(), disk.ID, []daemonwire.PieceID{{}})
		return err
	}
	devtest.Eventually(t, time.Minute, ask)

	// The command has to renew its own certificate first.
	revoke := exec.Command(devtest.Program(t), "cert", "revoke", "--role", "storage", "spare", "--placement", p.Members()[0])
	revoke.Env = append(revoke.Environ(), "ASHLAR_TLS_DIR="+issue(wire.RoleOperator, "admin", then))
	if out, err := revoke.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for end := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
		err := ask()
		if err != nil && strings.Contains(err.Error(), "revoked") {
			break
		}
		if time.Now().After(end) {
			t.Fatalf("a revoked certificate at a daemon: %v", err)
		}
	}
	devtest.Eventually(t, time.Minute, func() error { // each port closes its own connections
		if err := backup(); strings.Contains(err.Error(), wrongRole) {
			return fmt.Errorf("the gRPC connection of a revoked certificate is still open: %w", err)
		}
		return nil
	})
}

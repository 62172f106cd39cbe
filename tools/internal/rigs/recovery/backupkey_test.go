//go:build integration

package recovery

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"ashlar/daemon/meta/backup"
	"ashlar/placement/topology"
	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/recovery/backupfile"
	"ashlar/tools/internal/recovery/local"
	"ashlar/tools/internal/rigs/clustertest"
)

func TestABackupOpensAfterBothKeysWereRotated(t *testing.T) {
	t.Parallel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	file := func(text string) string {
		path := filepath.Join(t.TempDir(), "file")
		must(os.WriteFile(path, []byte(text), 0o600))
		return path
	}
	cfg := clustertest.Config(t)
	c := clustertest.StartOne(t, cfg)
	client := clustertest.S3Client(t, c.S3(), cfg)
	clustertest.MakeBucket(t, client)
	clustertest.PutAll(t, client, []clustertest.Object{{Key: "patient-0815", Body: []byte("x")}})
	var stream bytes.Buffer
	info, err := backup.Create(t.Context(), backup.Cluster{Maps: c.Placement().Map, Dial: c.Registry().Shards}, &stream)
	must(err)
	if bytes.Contains(stream.Bytes(), []byte("patient-0815")) || bytes.Contains(stream.Bytes(), info.Map.NamesKey()) {
		t.Error("the backup shows an object key or the names key")
	}
	c.Close()

	oldKeys, err := os.ReadFile(dev.KeyringOf(cfg.Dir))
	must(err)
	oldSecret, newKey := cfg.SecretKey, "sse-s3 second "+base64.StdEncoding.EncodeToString(bytes.Repeat([]byte("0123456789abcdef"), 2))+"\n"
	must(os.WriteFile(dev.KeyringOf(cfg.Dir), append(oldKeys, newKey...), 0o600))
	cfg.SecretKey = "the second root secret"
	c = clustertest.StartOne(t, cfg)
	_, err = c.Placement().Wait(t.Context(), func(m *topology.Map) bool { return m.Keys.Current() && m.Keys.Version > info.Map.Keys.Version })
	must(err)
	c.Close()

	disks, err := dev.DisksOf(cfg.Dir)
	must(err)
	oneDisk, noDisk := disks[:1], []string{file("")}
	for name, c := range map[string]struct {
		keyring, secret string
		devices         []string
		opens           bool
	}{
		"the keys of the server":          {"", "", nil, true},
		"the earlier keyring":             {file(string(oldKeys)), "", noDisk, true},
		"the present secret and a disk":   {"", file(cfg.SecretKey), oneDisk, true},
		"only the present key and a disk": {file(newKey), "", oneDisk, true},
		"only the present key":            {file(newKey), "", noDisk, false},
		"the replaced secret and a disk":  {"", file(oldSecret), oneDisk, false},
		"the replaced secret":             {"", file(oldSecret), noDisk, false},
	} {
		r := &local.Recovery{Target: connect.Target{Dir: cfg.Dir}, KeyringFile: c.keyring, SecretFile: c.secret}
		r.Devices = c.devices
		_, err := backup.Read(bytes.NewReader(stream.Bytes()), backup.Visitor{Unlock: r.BackupKey(t.Context())})
		if c.opens && err != nil || !c.opens && (!errors.Is(err, backup.ErrLocked) || !strings.Contains(err.Error(), "--secret-file")) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestTheDryRunOfARestoreNeedsTheKey(t *testing.T) {
	t.Parallel()
	cfg := clustertest.Smallest(t)
	clustertest.StartMany(t, cfg)
	q, err := connect.Target{Dir: cfg.Dir}.Dial(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer q.Close()
	q.Follow(t.Context())
	if _, err := q.Wait(t.Context(), (*topology.Map).HidesNames); err != nil {
		t.Fatal(err)
	}
	run := func(args ...string) error {
		if out, err := exec.CommandContext(t.Context(), devtest.Program(t), append(args, "--dir", cfg.Dir)...).CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	}
	dir := t.TempDir()
	path, foreign := filepath.Join(dir, "backup"), filepath.Join(dir, "keyring")
	err = os.WriteFile(foreign, []byte("sse-s3 first "+base64.StdEncoding.EncodeToString(bytes.Repeat([]byte("0123456789abcdef"), 2))+"\n"), 0o600)
	if err := errors.Join(err, run("backup", "create", path), run("restore", "--dry-run", path)); err != nil {
		t.Fatal(err)
	}
	if err := run("restore", "--dry-run", "--keyring", foreign, path); !strings.Contains(fmt.Sprint(err), "no key here opens it") {
		t.Errorf("with another keyring: %v", err)
	}
}

func TestABackupIsNotSentToItsOwnCluster(t *testing.T) {
	cfg := clustertest.Config(t)
	c := clustertest.StartOne(t, cfg)
	t.Setenv("ASHLAR_BACKUP_ACCESS_KEY", cfg.AccessKey)
	t.Setenv("ASHLAR_BACKUP_SECRET_KEY", cfg.SecretKey)
	foreign := httptest.NewServer(http.NotFoundHandler())
	defer foreign.Close()
	check := func(endpoint, cluster string) error {
		remote, err := backupfile.ParseURL(endpoint+"/backups/nightly", true)
		if err != nil {
			t.Fatal(err)
		}
		return remote.CheckOutside(t.Context(), cluster)
	}
	own := c.Placement().Map().Cluster.String()
	if err := check(c.S3(), own); err == nil || !strings.Contains(err.Error(), "another S3 store") {
		t.Errorf("to its own cluster: %v", err)
	}
	if err := errors.Join(check(c.S3(), strings.Repeat("0", len(own))), check(foreign.URL, own)); err != nil {
		t.Errorf("to another store: %v", err)
	}
}

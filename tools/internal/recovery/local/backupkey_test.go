package local

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ashlar/daemon/meta/backup"
	"ashlar/placement/topology"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store"
	"ashlar/s3gw/transit"
	"ashlar/s3gw/transit/transittest"
	"ashlar/tools/dev"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/recovery"
	"ashlar/tools/internal/rigs/clustertest"
)

// newServer gives the test a configuration without disks, and returns what writes a file there.
func newServer(t *testing.T) (write func(name, text string) (path string)) {
	usual := configDir
	configDir = t.TempDir()
	t.Cleanup(func() { configDir = usual })
	t.Setenv("ASHLAR_SECRET_KEY", "")
	write = func(name, text string) string {
		path := filepath.Join(configDir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	write("daemon.toml", fmt.Sprintf("disks = [%q]", write("blank", "")))
	return write
}

func TestANamedSecretIsReadOnceAndReplacesThatOfTheServer(t *testing.T) {
	write := newServer(t)
	write("gateway.toml", fmt.Sprintf("root-secret-file = %q", write("root.secret", "of the server")))
	r := &Recovery{Run: recovery.Run{Out: io.Discard}, SecretFile: write("named", "of the operator")}
	for range 2 {
		_, err := r.Restore(t.Context(), func() (io.ReadCloser, error) { return nil, io.ErrClosedPipe })
		if !errors.Is(err, io.ErrClosedPipe) || r.Secret != "of the operator" {
			t.Errorf("the journal gets the secret %q: %v", r.Secret, err)
		}
		write("named", "")
	}
}

func TestABackupOpensWithOnlyTheKeyServer(t *testing.T) {
	c := clustertest.StartOne(t, clustertest.Smallest(t))
	write, engine := newServer(t), transittest.New("transit", "objects")
	server := httptest.NewServer(engine)
	defer server.Close()
	token := write("token", transittest.Token)
	vault, err := transit.New(transit.Config{Address: server.URL, TokenFile: token, SSES3Key: "objects"})
	if err != nil {
		t.Fatal(err)
	}
	// A dev cluster has a keyring, so its map gets the sealed keys of a gateway with only [vault].
	m, err := c.Placement().Wait(t.Context(), (*topology.Map).HidesNames)
	if err != nil {
		t.Fatal(err)
	}
	m = m.Clone()
	key, names, err := vault.Seal(t.Context(), store.SSES3, "", sse.Key(m.NamesKey()), []byte("ashlar disk keys 1"))
	if err != nil {
		t.Fatal(err)
	}
	sealed, _ := json.Marshal(map[string]any{"format": 1, "by_vault": map[string]any{"mode": store.SSES3, "key": key, "names": names}})
	m.Keys.Sealed = string(sealed)
	var stream bytes.Buffer
	if _, err := backup.Create(t.Context(), backup.Cluster{Maps: func() *topology.Map { return m }, Dial: c.Registry().Shards}, &stream); err != nil {
		t.Fatal(err)
	}
	read := func() error {
		_, err := backup.Read(bytes.NewReader(stream.Bytes()), backup.Visitor{Unlock: new(Recovery).BackupKey(t.Context())})
		return err
	}
	wantLocked := func(cause string) {
		t.Helper()
		if err := read(); !errors.Is(err, backup.ErrLocked) || !strings.Contains(err.Error(), cause) || !strings.Contains(err.Error(), "[vault]") {
			t.Errorf("want %q and [vault]: %v", cause, err)
		}
	}
	wantLocked("To use its key server")
	section := fmt.Sprintf("[vault]\naddress = %q\nsse-s3-key = 'objects'\n", server.URL)
	write("gateway.toml", section)
	wantLocked("token-file")
	write("gateway.toml", section+fmt.Sprintf("token-file = %q", token))
	if err := read(); err != nil {
		t.Error(err)
	}
	engine.Words = "Vault is sealed"
	engine.Status.Store(http.StatusServiceUnavailable)
	engine.Fails.Store(100)
	wantLocked(engine.Words)
}

func TestThePreviewOfAnUnencryptedBackupNeedsTheKeyToTheJournal(t *testing.T) {
	cfg := clustertest.Smallest(t)
	c := clustertest.StartOne(t, cfg)
	write := newServer(t)
	q, err := connect.Target{Dir: cfg.Dir}.Dial(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer q.Close()
	q.Follow(t.Context())
	present, err := q.Wait(t.Context(), (*topology.Map).HidesNames)
	if err != nil {
		t.Fatal(err)
	}
	earlier := present.Clone()
	earlier.Keys, earlier.Stored = topology.DiskKeys{}, earlier.Stored&^topology.StoresHiddenNames
	var stream bytes.Buffer
	if _, err := backup.Create(t.Context(), backup.Cluster{Maps: func() *topology.Map { return earlier }, Dial: c.Registry().Shards}, &stream); err != nil {
		t.Fatal(err)
	}
	for name, r := range map[string]*Recovery{
		"no key":       {},
		"wrong key":    {SecretFile: write("wrong", "another secret")},
		"keyring":      {KeyringFile: dev.KeyringOf(cfg.Dir)},
		"own secret":   {Target: q.Target},
		"with consent": {Run: recovery.Run{AcceptMissingKeys: true}},
	} {
		run := &recovery.Run{Place: q.Client, Hosts: c.Registry(), Out: io.Discard, CheckJournalKey: r.OpensJournal}
		_, err := run.PreviewRestore(t.Context(), func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(stream.Bytes())), nil })
		if locked := strings.HasSuffix(name, " key"); (err != nil) != locked || locked && !strings.Contains(err.Error(), "encrypted journal") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

package s3gw

import (
	"log/slog"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ashlar"
	"ashlar/daemon/meta/metatest"
	"ashlar/placement/topology"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store"
	"ashlar/s3gw/transit"
	"ashlar/s3gw/transit/transittest"
)

// exchange are keys that are exchanged under a running gateway.
type exchange struct{ store.Keys }

// TestFromAKeyringToAVault: what the keyring sealed is still read, what is written
// from now on needs the server.
func TestFromAKeyringToAVault(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	log := slog.New(slog.DiscardHandler)
	t.Setenv("CREDENTIALS_DIRECTORY", dir)
	write("keyring", "sse-s3 a "+base64Key(sse.NewKey())+"\nkms one "+base64Key(sse.NewKey())+"\ndefault one\n")
	cfg := Config{KeyringFile: "credential:keyring"}
	before, err := cfg.keys(t.Context(), log)
	if err != nil {
		t.Fatal(err)
	}
	keys := &exchange{before}
	g := startRealWith(t, "bucket", store.Options{Keys: keys})
	put := func(key, mode string) answer {
		return g.do(t, testCall{method: "PUT", target: "/bucket/" + key, headers: map[string]string{sseHeader: mode}, body: "of " + key})
	}
	put("old-s3", "AES256").want(t, 200, "")
	put("old-kms", "aws:kms").want(t, 200, "")

	engine := transittest.New("transit", "s3", "two")
	write("token", transittest.Token)
	server := httptest.NewServer(engine)
	defer server.Close()
	cfg.Vault = &transit.Config{Address: server.URL, TokenFile: "credential:token", SSES3Key: "s3", KMSKeys: []string{"two"}}
	if keys.Keys, err = cfg.keys(t.Context(), log); err != nil {
		t.Fatal(err)
	}
	put("new-s3", "AES256").want(t, 200, "")
	if a := put("new-kms", "aws:kms").want(t, 200, ""); a.header.Get(kmsHeader) != "two" {
		t.Errorf("sealed with %q", a.header.Get(kmsHeader))
	}
	g.do(t, testCall{method: "PUT", target: "/bucket/k", headers: map[string]string{sseHeader: "aws:kms", kmsHeader: "one"}}).want(t, 400, "KMS.NotFoundException")
	for _, key := range []string{"old-s3", "old-kms", "new-s3", "new-kms"} {
		if a := g.do(t, testCall{method: "GET", target: "/bucket/" + key}).want(t, 200, ""); a.body != "of "+key {
			t.Errorf("%s: %q", key, a.body)
		}
	}
	// Another gateway, which remembers nothing, and the server is gone.
	if keys.Keys, err = cfg.keys(t.Context(), log); err != nil {
		t.Fatal(err)
	}
	server.Close()
	g.do(t, testCall{method: "GET", target: "/bucket/old-kms"}).want(t, 200, "")
	g.do(t, testCall{method: "GET", target: "/bucket/new-kms"}).want(t, 503, "ServiceUnavailable")
	g.do(t, testCall{method: "HEAD", target: "/bucket/new-kms"}).want(t, 200, "")
	put("later", "AES256").want(t, 503, "ServiceUnavailable")

	cfg.Vault.TokenFile = ""
	if _, err := cfg.keys(t.Context(), log); !ashlar.Is(err, ashlar.Invalid) {
		t.Errorf("without a token: %v", err)
	}
}

func TestWhichKeySealsSecretsBesideAVault(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	t.Setenv("CREDENTIALS_DIRECTORY", dir)
	check(os.WriteFile(filepath.Join(dir, "token"), []byte(transittest.Token), 0o600))
	check(os.WriteFile(filepath.Join(dir, "keyring"), []byte("sse-s3 in-file "+base64Key(sse.NewKey())+"\n"), 0o600))
	server := httptest.NewServer(transittest.New("transit", "in-vault", "kms"))
	defer server.Close()
	accounts, err := iam.NewStatic(iam.KeyConfig{AccessKey: "ROOT", SecretKey: "the root secret"}, nil)
	check(err)
	m := &topology.Map{Level: topology.Level6, Hosts: []topology.Host{{Level: topology.Level6}}}
	for _, c := range []struct{ keyring, sseS3Key, want string }{
		{"credential:keyring", "in-vault", "in-vault"},
		{"credential:keyring", "", "in-file"},
		{"", "", "fallback "},
	} {
		cfg := Config{KeyringFile: c.keyring, Vault: &transit.Config{Address: server.URL, TokenFile: "credential:token", SSES3Key: c.sseS3Key, KMSKeys: []string{"kms"}}}
		keys, err := cfg.openKeys()
		check(err)
		rows, options := metatest.NewModel(), directory.Options{Keys: keys, Maps: func() *topology.Map { return m }}
		d := directory.New(rows, accounts, options)
		_, err = d.Create(t.Context(), accounts.Operator(), directory.User, &directory.Principal{Name: "ann", Path: "/"})
		check(err)
		id, _, k, err := d.CreateKey(t.Context(), accounts.Operator(), "ann")
		check(err)
		if !strings.HasPrefix(k.Secret.By, c.want) {
			t.Errorf("%+v: sealed by %q", c, k.Secret.By)
		}
		_, err = directory.New(rows, accounts, options).Lookup(t.Context(), id, "")
		check(err)
	}
}

package settings

import (
	"encoding/base64"
	"strings"
	"testing"
	"time"

	"ashlar/placement/pki"
	"ashlar/placement/wire"
)

func TestWarnings(t *testing.T) {
	then, expired := time.Now().AddDate(-1, 0, 0), t.TempDir()
	ca, err := pki.NewAuthority("test", then)
	if err != nil {
		t.Fatal(err)
	}
	files, err := ca.Issue(wire.RoleStorage, "a1", then, pki.Life)
	if err == nil {
		err = files.Save(expired, false)
	}
	if err != nil {
		t.Fatal(err)
	}
	const tls = "tls-dir = '/nonexistent'\n"
	key := base64.StdEncoding.EncodeToString([]byte(strings.Repeat("k", 32)))
	for _, c := range []struct{ file, text, says string }{
		{"placement.toml", "", "tls-dir is not set"},
		{"placement.toml", tls, ""},
		{"daemon.toml", tls + "tls-mode = 'prefer'", "unauthenticated"},
		{"daemon.toml", "tls-dir = '" + expired + "'", "expired on"},
		{"gateway.toml", tls, "not encrypted"},
		{"gateway.toml", tls + "keyring-file = '" + write(t, "keyring", "# no key\n") + "'", "not encrypted"},
		{"gateway.toml", tls + "[vault]\nkms-keys = ['a']", "not encrypted"},
		{"gateway.toml", tls + "[vault]\nkms-keys = ['a']", "no SSE-S3 key: set vault.sse-s3-key"},
		{"gateway.toml", tls + "[vault]\nkms-keys = ['a']", "writes with SSE-S3 are rejected"},
		{"gateway.toml", tls, "no SSE-S3 key: add an sse-s3 line to keyring-file"},
		{"gateway.toml", tls + "[vault]\nsse-s3-key = 'a'", ""},
		{"gateway.toml", tls + "keyring-file = '" + write(t, "keyring", "sse-s3 one "+key+"\n") + "'", ""},
		{"gateway.toml", tls + "default-encryption = 'none'", ""},
	} {
		warnings, err := Warnings(write(t, c.file, c.text))
		if said := strings.Join(warnings, "\n"); err != nil || (said == "") != (c.says == "") || !strings.Contains(said, c.says) {
			t.Errorf("%s %q: %q, %v; want %q", c.file, c.text, warnings, err, c.says)
		}
	}
}

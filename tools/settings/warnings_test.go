package settings

import (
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
	for _, c := range []struct{ file, text, says string }{
		{"placement.toml", "tls-mode = 'off'", "unauthenticated and unencrypted"},
		{"gateway.toml", "tls-mode = 'off'", "unauthenticated and unencrypted"},
		{"gateway.toml", tls + "default-encryption = 'none'", ""},
		{"placement.toml", tls, ""},
		{"daemon.toml", tls + "tls-mode = 'prefer'", "unauthenticated"},
		{"daemon.toml", "tls-dir = '" + expired + "'", "expired on"},
	} {
		warnings, err := Warnings(write(t, c.file, c.text))
		if said := strings.Join(warnings, "\n"); err != nil || (said == "") != (c.says == "") || !strings.Contains(said, c.says) {
			t.Errorf("%s %q: %q, %v; want %q", c.file, c.text, warnings, err, c.says)
		}
	}
}

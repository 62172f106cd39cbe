package setup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"ashlar/placement/wire"
	"ashlar/tools/internal/config/fileaccess"
)

func TestARestoreWithoutOwners(t *testing.T) {
	state, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	m := &Machine{ConfigDir: t.TempDir(), StateDir: state}
	write := func(path, text string, mode os.FileMode) {
		dir := filepath.Dir(path)
		if err := errors.Join(os.MkdirAll(dir, 0o755), os.Chmod(dir, 0o755), os.WriteFile(path, []byte(text), mode), os.Chmod(path, mode)); err != nil {
			t.Fatal(err)
		}
	}
	keyring := m.ConfigPath(KeyringFile)
	write(keyring, "", 0o600)
	cert, key, outside := m.ConfigPath("https.crt"), m.ConfigPath("https.key"), m.StatePath("gateway-tls")
	write(cert, "", 0o600)
	write(key, "", 0o600)
	write(filepath.Join(outside, wire.KeyFile), "", 0o600)
	write(m.ConfigPath("gateway.toml"), fmt.Sprintf("keyring-file = %q\ntls-cert-file = %q\ntls-key-file = %q\ntls-dir = %q", keyring, cert, key, outside), 0o644)
	write(m.ConfigPath("placement.toml"), fmt.Sprintf("dir = %q\ntls-dir = %q", m.StatePath("member"), m.StatePath("member/tls")), 0o600)
	write(m.StatePath("member/tls/"+wire.KeyFile), "", 0o600)
	write(m.ConfigPath("daemon.toml"), fmt.Sprintf("tls-dir = %q", m.StatePath("daemon/tls")), 0o644)
	for _, foreign := range []string{"lost+found/1", "meta.bak/db", "set-aside-1/db", "tls/old.key"} {
		write(m.StatePath("daemon/"+foreign), "", 0o600)
	}
	write(m.StatePath("daemon/meta/db"), "", 0o644)
	write(m.StatePath("member/etcd/db"), "", 0o600)
	write(m.StatePath("daemon/daemon.inventory"), "", 0o644) // root may write this one

	got := m.ownerCommands(func(user string) (fileaccess.Account, error) { return fileaccess.Account{Name: user, UID: "4711"}, nil })
	for command, want := range map[string]bool{
		"chown -R ashlar-placement:ashlar-placement " + m.StatePath("member"):     true,
		"chown -R ashlar-placement:ashlar-placement " + m.StatePath("member/tls"): false,
		"chown -R ashlar-gateway:ashlar-gateway " + outside:                       true,
		"chown -R ashlar:ashlar " + m.StatePath("daemon/tls"):                     false,
		"chown -R ashlar:ashlar " + m.StatePath("daemon"):                         false,
	} {
		if slices.Contains(got, command) != want {
			t.Errorf("%q is among %q: %v", command, got, !want)
		}
	}
	for _, file := range []string{keyring, cert, key, m.ConfigPath("placement.toml")} {
		if !slices.ContainsFunc(got, func(command string) bool { return strings.HasSuffix(command, "/"+filepath.Base(file)) }) {
			t.Errorf("%q leave %s unreadable", got, file)
		}
	}
	if len(slices.Compact(slices.Sorted(slices.Values(got)))) != len(got) {
		t.Errorf("%q repeat a command", got)
	}
	if got := m.ownerCommands(func(string) (fileaccess.Account, error) { return fileaccess.Self(), nil }); got != nil {
		t.Errorf("the owner needs %q", got)
	}
}

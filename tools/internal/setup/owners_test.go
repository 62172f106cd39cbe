package setup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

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
	write(m.ConfigPath("gateway.toml"), fmt.Sprintf("keyring-file = %q", keyring), 0o644)
	write(m.ConfigPath("placement.toml"), fmt.Sprintf("dir = %q", m.StatePath("member")), 0o644)
	write(m.ConfigPath("daemon.toml"), "", 0o644)
	write(m.StatePath("member/etcd/db"), "", 0o600)
	write(m.StatePath("daemon/daemon.inventory"), "", 0o644) // root may write this one

	got := m.ownerCommands(func(user string) (fileaccess.Account, error) { return fileaccess.Account{Name: user, UID: "4711"}, nil })
	for command, want := range map[string]bool{
		"chown -R ashlar-placement:ashlar-placement " + m.StatePath("member"): true,
		"chown -R ashlar:ashlar " + m.StatePath("daemon"):                     false,
	} {
		if slices.Contains(got, command) != want {
			t.Errorf("%q is among %q: %v", command, got, !want)
		}
	}
	if len(got) == 0 || !strings.HasSuffix(got[len(got)-1], "/"+KeyringFile) {
		t.Errorf("%q leave the keyring unreadable", got)
	}
	if got := m.ownerCommands(func(string) (fileaccess.Account, error) { return fileaccess.Self(), nil }); got != nil {
		t.Errorf("the owner needs %q", got)
	}
}

package setup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"ashlar/internal/integrationtest"
	"ashlar/placement/wire"
	"ashlar/tools/internal/config/fileaccess"
)

func TestARestoreWithoutOwners(t *testing.T) {
	state, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	m := &Machine{ConfigDir: t.TempDir(), StateDir: state}
	write := func(path, text string, mode os.FileMode) { writeWithMode(t, path, text, mode) }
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

	got, _ := m.ownerCommands(foreignAccount)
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
	if got, _ := m.ownerCommands(func(Service) (fileaccess.Account, error) { return fileaccess.Self(), nil }); got != nil {
		t.Errorf("the owner needs %q", got)
	}
}

func TestTheAdviceCoversEveryFileOfTheGateway(t *testing.T) {
	for table, keys := range map[string][]string{
		"[vault]":         {"token-file", "ca-file"},
		"[oidc]":          {"client-secret-file", "ca-file"},
		"[ldap]":          {"bind-password-file", "ca-file"},
		"[[replication]]": {"secret-file", "ca-file"},
		"[[notify]]":      {"token-file", "password-file", "ca-file"},
	} {
		for _, key := range keys {
			m := &Machine{ConfigDir: t.TempDir(), StateDir: t.TempDir()}
			writeWithMode(t, m.ConfigPath(key), "", 0o600)
			writeWithMode(t, m.ConfigPath("gateway.toml"), fmt.Sprintf("%s\n%s = %q", table, key, m.ConfigPath(key)), 0o644)
			got, _ := m.ownerCommands(foreignAccount)
			if !slices.ContainsFunc(got, func(command string) bool { return strings.HasSuffix(command, "/"+key) }) {
				t.Errorf("%q leave the %s of %s unreadable", got, key, table)
			}
		}
	}
}

func TestAKeyThatOtherProgramsReadKeepsItsGroup(t *testing.T) {
	integrationtest.Needs(t, "root")
	if os.Geteuid() != 0 {
		t.Skip("only root can give a file to another group")
	}
	for _, c := range []struct {
		own  bool
		gid  int
		mode os.FileMode
		asks bool
	}{
		{false, 4713, 0o640, true}, {true, 4713, 0o640, false}, {false, 4713, 0o600, false}, {false, 0, 0o640, false},
	} {
		m := &Machine{ConfigDir: t.TempDir(), StateDir: t.TempDir()}
		key := filepath.Join(t.TempDir(), "https.key")
		if c.own {
			key = m.ConfigPath("https.key")
		}
		writeWithMode(t, key, "", c.mode)
		if err := os.Chown(key, 0, c.gid); err != nil {
			t.Fatal(err)
		}
		writeWithMode(t, m.ConfigPath("gateway.toml"), fmt.Sprintf("tls-key-file = %q", key), 0o644)
		commands, choices := m.ownerCommands(foreignAccount)
		asks := len(choices) == 1 && strings.Contains(choices[0], "usermod -aG 4713 ashlar-gateway; otherwise run chgrp")
		replaces := strings.Contains(strings.Join(commands, " && "), "chgrp ashlar-gateway "+key)
		if asks != c.asks || replaces == c.asks {
			t.Errorf("%+v: %q, %q", c, commands, choices)
		}
	}
}

func TestOnlyTheStateOfAServiceMustBeReadable(t *testing.T) {
	for name, needed := range map[string]bool{
		"daemon/lost+found/1":         false,
		"daemon/meta.bak/db":          false,
		"placement/etcd.before-1/db":  false,
		"placement/tls/old.key":       false,
		"daemon/meta/db":              true,
		"daemon/opened-1":             true,
		"daemon/faults-1.json":        true,
		"placement/etcd/db":           true,
		"placement/alerts.json":       true,
		"gateway/tls/" + wire.KeyFile: true,
	} {
		m, want := &Machine{StateDir: t.TempDir()}, ""
		for _, s := range Services {
			writeWithMode(t, m.StatePath(s.Name+"/notes"), "", 0o600)
		}
		writeWithMode(t, m.StatePath(name), "", 0o600)
		if needed {
			want = m.StatePath(name)
		}
		if got := m.UnreadableState(fileaccess.Account{UID: "4711"}); got != want {
			t.Errorf("with a closed %s: got %q, want %q", name, got, want)
		}
	}
}

// Root can list any directory, so only another user meets the error.
func TestAClosedDirectoryDoesNotStopTheFirstStart(t *testing.T) {
	dir := t.TempDir()
	r := &Installer{Machine: &Machine{Give: func(string, string, string, os.FileMode) error { return nil }}}
	if err := errors.Join(os.Mkdir(filepath.Join(dir, "lost+found"), 0), r.giveTree(dir, "")); err != nil {
		t.Error(err)
	}
}

func TestTheGroupsOfAUnitAreFound(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	writeWithMode(t, filepath.Join(dir, "systemctl"), "#!/bin/sh\n[ $4 = ashlar-gateway ] && echo root 4712\n", 0o755)
	for s, want := range map[Service][]string{GatewayService: {"0", "4712"}, DaemonService: nil} {
		if got := s.unitGroups(t.Context()); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", s.Name, got, want)
		}
	}
}

// foreignAccount owns none of a test's files.
func foreignAccount(s Service) (fileaccess.Account, error) {
	return fileaccess.Account{Name: s.user, UID: "4711"}, nil
}

// writeWithMode creates a file in a directory that is open to all, whatever the umask.
func writeWithMode(t *testing.T, path, text string, mode os.FileMode) {
	dir := filepath.Dir(path)
	if err := errors.Join(os.MkdirAll(dir, 0o755), os.Chmod(dir, 0o755), os.WriteFile(path, []byte(text), mode), os.Chmod(path, mode)); err != nil {
		t.Fatal(err)
	}
}

package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"ashlar/tools/internal/cli/connect"
)

func TestEveryCommandRejectsAWrongDir(t *testing.T) {
	wrong, checked := filepath.Join(t.TempDir(), "mistyped"), 0
	var visit func(cmd *cobra.Command)
	visit = func(cmd *cobra.Command) {
		for _, c := range cmd.Commands() {
			visit(c)
		}
		path, dir := cmd.CommandPath(), cmd.Flags().Lookup("dir")
		if dir == nil || !strings.Contains(dir.Usage, "dev cluster") {
			return
		}
		checked++
		for value, want := range map[string]string{wrong: "no dev cluster in " + wrong, "": "--dir is empty"} {
			if err := cmd.Flags().Set("dir", value); err != nil {
				t.Fatal(err)
			}
			if err := cmd.RunE(cmd, nil); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "no service") {
				t.Errorf("%s --dir %q: %v", path, value, err)
			}
		}
	}
	visit(root())
	if checked < 50 {
		t.Errorf("%d commands have --dir", checked)
	}
}

func TestWhichClusterACommandUses(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("AWS_ENDPOINT_URL", "")
	const here = "ashlar-dev"
	if err := os.Mkdir(here, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(here, "dev.json"), []byte(`{"version":1}`), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		line, env        string
		installed        bool
		dir, admin, says string
	}{
		{line: "moves pause", dir: here},
		{line: "moves pause", installed: true, dir: here, says: "two clusters"},
		{line: "keyring add", installed: true, dir: here, says: "two clusters"},
		{line: "status", installed: true, says: "using the cluster of /etc/ashlar"},
		{line: "trace", installed: true, says: "using the cluster of /etc/ashlar"},
		{line: "moves pause --dir ashlar-dev", installed: true, dir: here},
		{line: "moves pause --placement 127.0.0.1:1", installed: true},
		{line: "moves pause --placement=", installed: true, dir: here, says: "--placement is empty"},
		{line: "bucket list", dir: here},
		{line: "bucket create", installed: true, says: "using the cluster of /etc/ashlar"},
		{line: "user delete", installed: true, says: "using the cluster of /etc/ashlar"},
		{line: "bucket create --endpoint http://127.0.0.1:1", installed: true},
		{line: "trace --endpoint http://127.0.0.1:1"},
		{line: "undelete --gateway g1", dir: here},
		{line: "keyring forget --gateway g1", dir: here},
		{line: "keyring add --keyring keyring", installed: true},
		{line: "dev kill-disk", installed: true, dir: here},
		{line: "inspect verify", installed: true, dir: here},
		{line: "audit verify", installed: true, says: "using the cluster of /etc/ashlar"},
		{line: "site verify --repair", installed: true, says: "using the cluster of /etc/ashlar"},
		{line: "gc release", env: "127.0.0.1:1", installed: true, dir: here, admin: "127.0.0.1:1"},
		{line: "gc release --dir ashlar-dev", env: "127.0.0.1:1", dir: here},
	} {
		t.Setenv("ASHLAR_ADMIN", c.env)
		cmd, flags, err := root().Find(strings.Fields(c.line))
		if err != nil || cmd.ParseFlags(flags) != nil {
			t.Fatal(c.line, err)
		}
		var said bytes.Buffer
		cmd.SetErr(&said)
		err = resolveCluster(cmd, nil, func() (*connect.ServiceFiles, error) {
			if !c.installed {
				return nil, nil
			}
			return &connect.ServiceFiles{}, nil
		})
		if err != nil {
			said.WriteString(err.Error())
		}
		if dir, admin := flagValue(cmd, "dir"), flagValue(cmd, "admin"); dir != c.dir || admin != c.admin || !strings.Contains(said.String(), c.says) || c.says == "" && said.Len() > 0 {
			t.Errorf("%+v: --dir %q, --admin %q: %s", c, dir, admin, &said)
		}
	}
}

// Without ./ashlar-dev, a command that keeps the default of --dir would never reach the installed cluster.
func TestEveryCommandFindsTheInstalledCluster(t *testing.T) {
	t.Chdir(t.TempDir())
	installed := func() (*connect.ServiceFiles, error) { return &connect.ServiceFiles{}, nil }
	for _, cmd := range allCommands(root()) {
		path, dir := cmd.CommandPath(), cmd.Flags().Lookup("dir")
		if dir == nil || dir.Annotations[selectsCluster] == nil || strings.HasPrefix(path, "ashlar dev ") || path == "ashlar inspect verify" {
			continue
		}
		err := resolveCluster(cmd, nil, installed)
		if err != nil || dir.Value.String() != "" {
			t.Errorf("%s: --dir %q, %v", path, dir.Value, err)
		}
	}
}

func TestAChangeNamesItsCluster(t *testing.T) {
	t.Setenv("ASHLAR_SECRET_KEY", "secret")
	t.Setenv("ASHLAR_ACCESS_KEY", "key")
	t.Setenv("AWS_ENDPOINT_URL", "http://127.0.0.1:1")
	for line, want := range map[string]string{
		"gc release --json --admin 127.0.0.1:1": "Using the cluster at 127.0.0.1:1\n",
		"gc status --json --admin 127.0.0.1:1":  "",
		"changes photos --stop":                 "Using the cluster at http://127.0.0.1:1\n",
		"find photos --rebuild":                 "Using the cluster at http://127.0.0.1:1\n",
		"site verify --repair":                  "Using the cluster at http://127.0.0.1:1\n",
		"site verify":                           "",
		"user delete ann":                       "Using the cluster at http://127.0.0.1:1\n",
	} {
		var out, said bytes.Buffer
		cmd := root()
		cmd.SetArgs(strings.Fields(line))
		cmd.SetOut(&out)
		cmd.SetErr(&said)
		if err := cmd.ExecuteContext(t.Context()); err == nil || out.Len() > 0 || said.String() != want {
			t.Errorf("%s: %v, output %q, standard error %q", line, err, &out, &said)
		}
	}
}

package main

import (
	"go/scanner"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"ashlar/diskmgr"
	"ashlar/placement/health"
)

// Every string of the program that names a command or unit of systemd must have a wording for containers.
func TestAdviceHasAWordingForContainers(t *testing.T) {
	systemd := regexp.MustCompile(`(systemctl|journalctl) |(?i:start|stop) ashlar-(placement|daemon|gateway)`)
	elsewhere := []string{ // they run only on servers, or choose their words themselves
		"tools/internal/setup/machine.go", "tools/internal/setup/summary.go", "tools/internal/disks/drives/sandbox.go", "s3gw/console/racks.go",
	}
	found := 0
	for _, dir := range []string{"daemon", "diskmgr", "placement", "s3gw", "tools/ashlar", "tools/internal", "tools/operate"} {
		err := fs.WalkDir(os.DirFS(repository), dir, func(path string, _ fs.DirEntry, err error) error {
			if err != nil || filepath.Ext(path) != ".go" || strings.HasSuffix(path, "_test.go") || path == "placement/health/container.go" || slices.Contains(elsewhere, path) {
				return err
			}
			source, err := os.ReadFile(filepath.Join(repository, path))
			if err != nil || !strings.Contains(string(source), "ashlar-") && !strings.Contains(string(source), "ctl ") {
				return err
			}
			var tokens scanner.Scanner
			tokens.Init(token.NewFileSet().AddFile(path, -1, len(source)), source, nil, 0)
			for _, kind, literal := tokens.Scan(); kind != token.EOF; _, kind, literal = tokens.Scan() {
				if text, _ := strconv.Unquote(literal); kind == token.STRING && systemd.MatchString(text) {
					found++
					if systemd.MatchString(health.ForContainer(text)) {
						t.Errorf("%s: in a container, this becomes %q", path, health.ForContainer(text))
					}
				}
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if found < 20 {
		t.Errorf("found only %d strings", found)
	}
}

func TestDiskGrowAdvisesForThisMachine(t *testing.T) {
	defer func(was func() bool) { inContainer = was }(inContainer)
	for _, container := range []bool{false, true} {
		want := "Next:  systemctl restart ashlar-daemon\n"
		if container {
			want = "Next:  restart the container\n"
		}
		inContainer = func() bool { return container }
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, diskmgr.DiskFile), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		cmd := diskGrowCommand()
		cmd.SetOut(&out)
		cmd.SetArgs([]string{dir, "--capacity=1GiB"})
		if err := cmd.Execute(); err != nil || !strings.HasSuffix(out.String(), want) {
			t.Errorf("got %q, %v; want %q", &out, err, want)
		}
	}
}

func TestSourceKeyFile(t *testing.T) {
	for text, ok := range map[string]bool{"old\nits secret\n": true, "\uFEFFold\r\nits secret\r\n\r\n": true, "": false, "old:its secret": false, "old\nits secret\nmore": false} {
		path := filepath.Join(t.TempDir(), "key")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{"-", path} {
			o := importFlags{sourceKeyFile: name}
			err := o.readSourceKey(strings.NewReader(text))
			if read := o.Source.AccessKey == "old" && o.Source.SecretKey == "its secret"; read != ok || (err == nil) != ok {
				t.Errorf("%q from %s: %v", text, name, err)
			}
		}
	}
}

func TestHelpIsForThisMachine(t *testing.T) {
	defer func(was func() bool) { inContainer = was }(inContainer)
	inContainer = func() bool { return true }
	for _, args := range [][]string{{"help", "sub"}, {"sub", "--help"}} {
		var out strings.Builder
		cmd := root()
		cmd.AddCommand(&cobra.Command{Use: "sub", Long: "See journalctl -u ashlar-daemon."})
		cmd.SetOut(&out)
		cmd.SetArgs(args)
		if err := cmd.Execute(); err != nil || !strings.HasPrefix(out.String(), "See the container's log.") {
			t.Errorf("%v: got %q, %v", args, &out, err)
		}
	}
}

package drives

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"ashlar/diskmgr"
)

func TestAReplacementEditsOnlyItsEntries(t *testing.T) {
	for before, after := range map[string]string{
		`disks = ["DIR/sda"]`: `disks = ["DIR/sd[a]", "DIR/new"]`,
		"# disks = [\"x\"]\nname = \"disks\"\n'disks' = [\n 'DIR/sda', # bay 1\n \"DIR/b\", # ]\n]\nzone = \"a\"\n": "# disks = [\"x\"]\nname = \"disks\"\n'disks' = [\n \"DIR/sd[a]\", # bay 1\n \"DIR/b\", \"DIR/new\", # ]\n]\nzone = \"a\"\n",
		`disks = ["DIR/s*", "DIR/new"]`: `disks = ["DIR/s*", "DIR/new"]`,
	} {
		h := newTestHost(t, smallDriveBytes)
		dir := h.Config.Dir
		h.ConfigFile = filepath.Join(dir, "daemon.toml")
		must(t, os.WriteFile(h.ConfigFile, []byte(strings.ReplaceAll(before, "DIR", dir)), 0o600))
		daemonSees := FollowDisks(h.ConfigFile, nil)
		h.Config.Disks = daemonSees()
		for range 2 {
			must(t, h.configure(dir+"/new"))
			h.expectRemoval(t.Context(), h.path, dir+"/new")
		}
		if got, _ := os.ReadFile(h.ConfigFile); string(got) != strings.ReplaceAll(after, "DIR", dir) {
			t.Errorf("%s\nhas become\n%s", before, got)
		}
		if paths, named := diskmgr.Places(daemonSees()); !slices.Contains(paths, h.path) || named[h.path] || !named[dir+"/new"] {
			t.Errorf("the daemon sees %v", named)
		}
		must(t, os.WriteFile(h.ConfigFile, []byte("disks = ["), 0o600))
		if got := daemonSees(); !slices.Equal(got, h.Config.Disks) {
			t.Errorf("while the file is being edited, the daemon sees %q", got)
		}
	}
}

func TestAnOptionalEntryMatchesItsPath(t *testing.T) {
	for _, path := range []string{"/a/b-", "/a/b^", "/a/b]", "/a/ä", "/a/b/"} {
		if matches, err := filepath.Match(optional(path), filepath.Clean(path)); !matches {
			t.Errorf("%s: %v", optional(path), err)
		}
	}
}

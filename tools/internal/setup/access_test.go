package setup

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"ashlar/diskmgr"
	"ashlar/tools/internal/disks/drives"
)

func TestPermissionsChangeOnlyAfterAsking(t *testing.T) {
	dir := filepath.Dir(drives.Resolve(t.TempDir()))
	for name, c := range map[string]struct {
		proposed      bool
		confirmErr    error
		asked, opened int
	}{"in the proposal": {true, nil, 0, 1}, "a continued run": {false, nil, 1, 1}, "declined": {false, errors.New("no"), 1, 0}} {
		var out strings.Builder
		asked, opened := 0, 0
		r := &Installer{
			Out: &out, Options: Options{Confirm: func() error { asked++; return c.confirmErr }},
			Record: &Record{Patterns: []string{dir, t.TempDir()}, Unclaimed: []Disk{{Path: diskmgr.FileOf(dir)}}, TLSKeyFile: "/key"},
			Machine: &Machine{
				AccessCommands: func(user, path string) []string { return []string{"open " + path + " to " + user} },
				LetDaemonPass:  func(string) error { opened++; return nil },
			},
		}
		if c.proposed {
			r.proposeAccess()
		}
		err := r.grantAccess(t.Context())
		want := "Permissions   open " + dir + " to ashlar\nPermissions   open /key to ashlar-gateway\n"
		if err != c.confirmErr || asked != c.asked || opened != c.opened || out.String() != want {
			t.Errorf("%s: %v, asked %d, opened %d\n%s", name, err, asked, opened, &out)
		}
	}
}

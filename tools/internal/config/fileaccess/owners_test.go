package fileaccess

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestUnreadableBehindALink(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	link := filepath.Join(t.TempDir(), "state")
	if err := errors.Join(err, os.Chmod(dir, 0o755), os.Symlink(dir, link), os.WriteFile(filepath.Join(dir, "closed"), nil, 0)); err != nil {
		t.Fatal(err)
	}
	service := Account{Name: "service", UID: "4711"}
	accounts := []Account{service}
	if os.Geteuid() != 0 { // root reads everything
		accounts = append(accounts, Self())
	}
	for _, a := range accounts {
		if got := a.Unreadable(link); got != filepath.Join(link, "closed") {
			t.Errorf("the user %s cannot read %q", a.UID, got)
		}
		if got := a.Unreadable(filepath.Join(dir, "absent")); got != "" {
			t.Errorf("the user %s cannot read %q, which does not exist", a.UID, got)
		}
	}
	if got, want := service.Chown(link), "chown -R service:service "+quote(dir); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

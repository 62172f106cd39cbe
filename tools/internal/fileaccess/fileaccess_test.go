package fileaccess

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

func TestCertbotLayout(t *testing.T) {
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	err := errors.Join(os.Mkdir(at("live"), 0o700), os.Mkdir(at("archive"), 0o700),
		os.WriteFile(at("archive/key1"), nil, 0o600), os.Symlink("../archive/key1", at("live/key")))
	if err != nil {
		t.Fatal(err)
	}
	group := strconv.Itoa(os.Getgid())
	a := Account{Name: "service", UID: "4711", GID: group, Groups: []string{group}}
	for _, want := range []string{"g=x " + at("live"), "g=x " + at("archive"), "g=r " + at("archive/key1")} {
		if advice := a.Advice(at("live/key")); !strings.Contains(advice, want) {
			t.Errorf("no %q in %q", want, advice)
		}
	}
	if a.CheckGrantable("/root/key") == nil {
		t.Error("a file that the sandbox hides is accepted")
	}
	if err := a.Grant(at("live/key")); err != nil || a.Advice(at("live/key")) != "" {
		t.Errorf("after Grant: %v, %s", err, a.Advice(at("live/key")))
	}
	if info, err := os.Stat(at("archive/key1")); err != nil || info.Mode() != 0o640 {
		t.Errorf("the key has %v, %v", info.Mode(), err)
	}
}

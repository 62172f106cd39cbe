package fileaccess

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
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
	for _, want := range []string{"x " + at("live"), "x " + at("archive"), "g=r " + at("archive/key1")} {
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

func TestGrantKeepsWhatOthersMayDo(t *testing.T) {
	const colleague = 61500
	a := Account{Name: "service", UID: "4711", GID: "4711", Groups: []string{"4711"}}
	for name, c := range map[string]struct {
		mode      os.FileMode // set after the ACL, so its group bits are the mask
		colleague uint16
		rejected  bool
	}{
		"a share with an ACL": {0o770, 7, false}, "a group's directory": {0o750, 0, false}, "a private one": {0o700, 0, false},
		"a narrow mask": {0o750, 7, false}, "a mask that shuts the users out": {0o700, 7, true},
	} {
		dir := filepath.Join(t.TempDir(), "my share")
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		info, _ := os.Stat(dir)
		if !readACL(dir, info).supported {
			t.Skip("the file system has no ACLs")
		}
		if c.colleague != 0 {
			if err := aclOfMode(0o700).with(colleague, c.colleague).write(dir); err != nil {
				t.Fatal(err)
			}
		}
		if err := os.Chmod(dir, c.mode); err != nil {
			t.Fatal(err)
		}
		// What a user of the ACL, a member of the owning group and a stranger may do, and the group.
		others := func() (all [10]any) {
			info, _ := os.Stat(dir)
			owner := info.Sys().(*syscall.Stat_t)
			for i, who := range []Account{{UID: strconv.Itoa(colleague)}, {UID: "5", Groups: []string{strconv.Itoa(int(owner.Gid))}}, {UID: "6"}} {
				for bit := range 3 {
					all[3*i+bit] = readACL(dir, info).allows(who, owner, 1<<bit)
				}
			}
			all[9] = owner.Gid
			return all
		}
		before, advice := others(), a.Advice(dir)
		if !strings.Contains(advice, "setfacl -m u:service:--x,m::") || !strings.HasSuffix(advice, "'"+dir+"'") {
			t.Errorf("%s: %s", name, advice)
		}
		if err := a.Grant(dir); (err != nil) != c.rejected || (a.Advice(dir) != "") != c.rejected || others() != before {
			t.Errorf("%s: %v, then %q; the others had %v and have %v", name, err, a.Advice(dir), before, others())
		}
	}
}

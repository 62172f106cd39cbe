//go:build integration && minio

package differential

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// The commands with which a user manages itself. USER stands for its name, and KEY for its service account.
var (
	// checkedOwnCommands need no Allow at MinIO, but a user must have some policy, and none that denies them.
	checkedOwnCommands = []string{
		"admin user add m USER 12345678",
		"admin user info m USER",
		"admin user svcacct add m USER",
		"admin accesskey ls m USER",
	}
	// uncheckedOwnCommands are permitted at MinIO whatever the user's policies say.
	uncheckedOwnCommands = []string{
		"admin user svcacct ls m USER",
		"admin user svcacct info m KEY",
		"admin user svcacct rm m KEY",
	}
)

// TestOwnCommands has the cases in which MinIO and a gateway differ on what a user may do to itself.
// At Ashlar, only a denial stops any of these commands, and it stops all of them.
func TestOwnCommands(t *testing.T) {
	p := newMCPair(t, 0)
	const denial = `{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Action":["admin:*"]}]}`
	must(t, os.WriteFile(filepath.Join(p.dir, "denial.json"), []byte(denial), 0o600))
	const (
		attach   = "policy attach m readonly --user USER"
		join     = "group add m USER-group USER"
		viaGroup = "policy attach m readonly --group USER-group"
	)
	for _, c := range []struct {
		user                     string
		steps                    []string
		checkedAtMinIO, atAshlar bool
	}{
		{"with-policy", []string{attach}, true, true},
		{"via-group", []string{join, viaGroup}, true, true},
		{"without-policy", nil, false, true},
		{"detached", []string{attach, "policy detach m readonly --user USER"}, false, true},
		{"in-bare-group", []string{join}, false, true},
		{"in-off-group", []string{attach, join, "group disable m USER-group"}, false, false},
		{"denied", []string{attach, "policy create m denial denial.json", "policy attach m denial --user USER"}, false, false},
	} {
		fill := func(line string) []string {
			return strings.Fields(strings.NewReplacer("USER", c.user, "KEY", c.user+"-key").Replace(line))
		}
		for _, step := range slices.Concat([]string{"user add m USER 12345678"}, c.steps) {
			if !p.run("", fill("admin "+step)) {
				t.Fatalf("%s: %s failed", c.user, step)
			}
		}
		for _, line := range slices.Concat(checkedOwnCommands, uncheckedOwnCommands) {
			want := [2]bool{c.checkedAtMinIO || slices.Contains(uncheckedOwnCommands, line), c.atAshlar}
			if strings.HasPrefix(line, "admin user info") && slices.Contains(c.steps, join) {
				want = [2]bool{} // mc also reads the user's groups, which needs a permission
			}
			for side, s := range p.sites {
				if strings.HasSuffix(line, "KEY") { // it exists already, unless the last command has removed it
					p.send(s, "", fill("admin user svcacct add m USER --access-key KEY --secret-key 12345678"))
				}
				if code, out := p.send(s, c.user, fill(line)); (code == 0) != want[side] {
					t.Errorf("mc %s as %s at %s: want success %t, got %.400s", line, c.user, []string{"MinIO", "Ashlar"}[side], want[side], out)
				}
			}
		}
	}
}

// differsForItself reports whether a random command may meet a difference of TestOwnCommands if this user sends it.
func (p *mcPair) differsForItself(user, line string) bool {
	starts := []string{
		"user add m " + user, "user info m " + user, "user svcacct add m " + user, "user svcacct ls m " + user, "accesskey create m " + user,
		"user svcacct info", "user svcacct rm", "accesskey rm", // any service account may be the user's own
	}
	if !slices.ContainsFunc(starts, func(start string) bool { return strings.HasPrefix(line+" ", "admin "+start+" ") }) {
		return false
	}
	// The sides differ only for a user to whom MinIO denies the checked commands, such as this one.
	code, _ := p.send(p.sites[0], user, []string{"admin", "accesskey", "ls", "m", user})
	return code != 0
}

//go:build integration && minio

package differential

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// ownCommands are those with which a user manages itself, each with the admin action that it needs.
// USER stands for its name. Listings come before the changes, which may succeed on one side only.
var ownCommands = []struct {
	line, action string
	// checked: at MinIO it needs no Allow, but the user must have some policy, and none that denies it.
	// MinIO permits the others whatever the user's policies say.
	checked bool
}{
	{"admin user svcacct ls m USER", "ListServiceAccounts", false},
	{"admin user svcacct info m USER-key", "ListServiceAccounts", false},
	{"admin accesskey ls m USER", "ListServiceAccounts", true},
	{"admin user svcacct rm m USER-key", "RemoveServiceAccount", false},
	{"admin user add m USER 12345678", "CreateUser", true},
	{"admin user info m USER", "GetUser", true},
	{"admin user svcacct add m USER --access-key USER-new --secret-key 12345678", "CreateServiceAccount", true},
}

// standing is the state of a user, and the commands of the root that lead to it.
type standing struct {
	user  string
	steps []string
	// denied is an admin action that a policy denies, or * for all. A disabled group denies all.
	denied           string
	noPolicy, barred bool
	readsGroups      bool
}

const joinGroup = "group add m USER-group USER"

func standings() []standing {
	const attach = "policy attach m readonly --user USER"
	all := []standing{
		{user: "with-policy", steps: []string{attach}},
		{user: "via-group", steps: []string{joinGroup, "policy attach m readonly --group USER-group"}},
		{user: "group-reader", steps: []string{joinGroup, "policy create m groups admin.json", "policy attach m groups --user USER"}, readsGroups: true},
		{user: "no-policy", noPolicy: true},
		{user: "detached", steps: []string{attach, "policy detach m readonly --user USER"}, noPolicy: true},
		{user: "in-bare-group", steps: []string{joinGroup}, noPolicy: true},
		{user: "in-off-group", steps: []string{attach, joinGroup, "group disable m USER-group"}, denied: "*"},
		{user: "disabled", steps: []string{attach, "user disable m USER"}, barred: true},
		{user: "removed", steps: []string{attach, "user rm m USER"}, barred: true},
	}
	for i, action := range strings.Fields("* ListServiceAccounts RemoveServiceAccount CreateUser GetUser CreateServiceAccount") {
		steps := []string{attach, "policy create m USER-denial denial.json", "policy attach m USER-denial --user USER"}
		all = append(all, standing{user: fmt.Sprint("denied-", i), steps: steps, denied: action})
	}
	return all
}

func (s standing) fill(line string) []string {
	return strings.Fields(strings.ReplaceAll(line, "USER", s.user))
}

// TestOwnCommands has the cases in which MinIO and a gateway may differ on what a user can do to itself.
// At Ashlar, a user needs no policy, but each command obeys a denial of its action.
func TestOwnCommands(t *testing.T) {
	p := newMCPair(t, 0)
	create := func(s standing) {
		denial := `{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Action":["admin:` + s.denied + `"]}]}`
		must(t, os.WriteFile(filepath.Join(p.dir, "denial.json"), []byte(denial), 0o600))
		first := []string{"user add m USER 12345678", "user svcacct add m USER --access-key USER-key --secret-key 12345678"}
		for _, step := range slices.Concat(first, s.steps) {
			if !p.run("", s.fill("admin "+step)) {
				t.Fatalf("%s: %s failed", s.user, step)
			}
		}
	}
	other := standing{user: "other"}
	create(other)
	for _, s := range standings() {
		create(s)
		for _, c := range ownCommands {
			p.expect(s.user, other.fill(c.line), false, false)

			denied := s.denied == "*" || s.denied == c.action
			atMinIO, atAshlar := !c.checked || !denied && !s.noPolicy, !denied
			// For a member of a group, "user info" also reads the group, which needs a permission.
			if s.barred || c.action == "GetUser" && slices.Contains(s.steps, joinGroup) && !s.readsGroups {
				atMinIO, atAshlar = false, false
			}
			p.expect(s.user, s.fill(c.line), atMinIO, atAshlar)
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
	// No policy in mcFiles denies an admin action. So the sides differ only if MinIO denies the user all checked
	// commands, such as this one.
	code, _ := p.send(p.sites[0], user, []string{"admin", "accesskey", "ls", "m", user})
	return code != 0
}

//go:build counterparts

package counterparts

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-ldap/ldap/v3"
	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"ashlar/s3gw/iam/directory"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/identity"
	"ashlar/tools/internal/rigs/pages"
)

const (
	signOnPage = "../../../../docs/tasks/sign-on.md"
	people     = "ou=people," + suffix
	groups     = "ou=groups," + suffix
	staff      = "cn=staff," + groups
	admins     = "cn=storage-admins," + groups
)

// product is what differs between directory servers.
type product struct {
	*ldap.Conn
	// heading is that of the manual's example. Tests replace only its addresses and files.
	heading, url, caFile string
	// rdn is the attribute that names a person's entry.
	rdn                 string
	addPerson, addGroup func(dn, name string)
	rename              func(name, to string)
	disable             func(name string)
}

func (p *product) dn(name string) string { return p.rdn + "=" + name + "," + people }

func (p *product) change(how func(*ldap.ModifyRequest, string, []string), dn, attribute, value string) {
	r := ldap.NewModifyRequest(dn, nil)
	how(r, attribute, []string{value})
	check(p.Modify(r))
}

func (p *product) set(dn, attribute, value string) {
	p.change((*ldap.ModifyRequest).Replace, dn, attribute, value)
}

func (p *product) extend(dn, attribute, value string) {
	p.change((*ldap.ModifyRequest).Add, dn, attribute, value)
}

func (p *product) move(dn, rdn, parent string) {
	check(p.ModifyDN(ldap.NewModifyDNRequest(dn, rdn, true, parent)))
}

// company is a cluster whose people are in a directory.
type company struct {
	*cluster
	*product
	keys map[string]*credentials.Credentials
}

func startCompany(t *testing.T, p *product) *company {
	for _, unit := range []string{people, groups} {
		addEntry(p.Conn, unit, "objectClass", "organizationalUnit")
	}
	p.addGroup(staff, "staff")
	p.addGroup(admins, "storage-admins")
	c := &company{startCluster(t), p, map[string]*credentials.Credentials{}}
	c.restart()
	return c
}

// restart uses the manual's example. Each line replaces the one with the same key.
func (c *company) restart(lines ...string) { c.configure(c.tables(lines...)) }

func (c *company) tables(lines ...string) string {
	tables := strings.Join(must(pages.Below(signOnPage, c.heading, "toml"))[0].Lines, "\n")
	for _, line := range append([]string{fmt.Sprintf("urls = [%q]", c.url), fmt.Sprintf("ca-file = %q", c.caFile), fmt.Sprintf("bind-password-file = %q", file(c.t, password))}, lines...) {
		key, _, _ := strings.Cut(line, " ")
		tables = strings.Replace(withoutKey(tables, key), "[ldap]", "[ldap]\n"+line, 1)
	}
	return "[sign-on]\ncheck-every = \"1s\"\nrevoke-within = \"10m\"\n" + tables
}

func (c *company) identities() *identity.Client {
	return &identity.Client{URL: c.S3(), Region: "us-east-1", AccessKey: c.Config().AccessKey, SecretKey: c.Config().SecretKey}
}

func (c *company) signIn(login string) *credentials.Credentials {
	return must(credentials.NewLDAPIdentity(c.S3(), login, password))
}

func (c *company) rejects(login, reason string) {
	c.t.Helper()
	_, err := c.signIn(login).GetWithContext(nil)
	want(c.t, code(err), reason)
}

// hire adds a person to a group, signs in, and creates an access key.
func (c *company) hire(name, login, group string) {
	c.addPerson(c.dn(name), name)
	c.extend(group, "member", c.dn(name))
	c.createKey(name, login)
}

func (c *company) createKey(name, login string) {
	must(c.signIn(login).GetWithContext(nil))
	key := must(c.identities().CreateKey(c.t.Context(), must(directory.ExternalName(name))))
	c.keys[name] = credentials.NewStaticV4(key.ID, key.Secret, "")
}

func (c *company) await(as *credentials.Credentials, result string) {
	c.t.Helper()
	devtest.Eventually(c.t, time.Minute, func() error {
		if got := code(c.get(as, "first")) + " " + code(c.put(as, "second", minio.PutObjectOptions{})); got != result {
			return fmt.Errorf("%s, want %s", got, result)
		}
		return nil
	})
}

// expect waits for a check of the person that began after the call. state has the user's name,
// the key's status and the user's status.
func (c *company) expect(name, state, result string) {
	c.t.Helper()
	since, id := time.Now(), must(c.keys[name].GetWithContext(nil)).AccessKeyID
	got, checked := "", false
	devtest.Eventually(c.t, time.Minute, func() error {
		all, err := c.identities().ListAllKeys(c.t.Context())
		if err != nil {
			return err
		}
		at := slices.IndexFunc(all.Keys, func(k identity.Key) bool { return k.ID == id })
		if at < 0 { // the user may be renamed between the list of users and that of its keys
			return fmt.Errorf("the key of %s is not listed", name)
		}
		key := all.Keys[at]
		got = key.User + " " + key.Status + " " + key.SignOn.Status
		if checked {
			return nil
		}
		var user struct {
			Confirmed time.Time `xml:"GetUserResult>User>SignOn>ConfirmedDate"`
		}
		checked = c.identities().Do(c.t.Context(), "GetUser", &user, "UserName", key.User) == nil && user.Confirmed.After(since)
		return fmt.Errorf("%s was not checked", name)
	})
	if got != state {
		c.t.Fatalf("the key of %s: %s, want %s", name, got, state)
	}
	c.await(c.keys[name], result)
	c.t.Logf("the key of %s: %s, %s", name, state, result)
}

// test runs `ashlar sign-on test`, and checks its exit code.
func (c *company) test(login string, exitCode int) string {
	c.t.Helper()
	cmd := exec.Command(devtest.Program(c.t), "sign-on", "test", login, "--config", c.etc("g1.toml"))
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != exitCode {
		c.t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return string(out)
}

// everyday has what must hold with any directory.
func (c *company) everyday() {
	for _, name := range []string{"bob", "o'brien", "jürgen", "van der berg"} {
		c.hire(name, `EXAMPLE\`+name, staff)
		c.await(c.signIn(strings.ToUpper(name)), reads)
		c.expect(name, must(directory.ExternalName(name))+" Active Active", reads)
	}
	for _, name := range []string{"renamed", "locked", "deleted", "demoted", "grouped"} {
		c.hire(name, name, admins)
	}
	want(c.t, c.test("locked", 0), "AdministratorAccess")
	want(c.t, c.test("nobody", 1), "no entry")

	c.denyWrites("renamed")
	c.rename("renamed", "married")
	c.disable("locked")
	check(c.Del(ldap.NewDelRequest(c.dn("deleted"), nil)))
	c.change((*ldap.ModifyRequest).Delete, admins, "member", c.dn("demoted"))
	c.expect("renamed", "married Active Active", reads)
	c.await(c.signIn("married"), reads)
	for _, name := range []string{"locked", "deleted", "demoted"} {
		c.expect(name, name+" Inactive Removed", unknownKey)
	}
	want(c.t, c.test("locked", 1), "disables the entry")
	c.rejects("locked", "incorrect")
	devtest.Eventually(c.t, time.Minute, func() error {
		if log := c.ashlar("audit", "--failed", "--json"); !regexp.MustCompile(`LDAPIdentity.*"locked"`).MatchString(log) {
			return fmt.Errorf("no record names the locked user: %s", log)
		}
		return nil
	})

	c.move(admins, "cn=for-seconds", "")
	c.rejects("grouped", "None of your groups")
	c.expect("grouped", "grouped Active Unconfirmed", unknownKey)
	c.move("cn=for-seconds,"+groups, "cn=storage-admins", "")
	c.expect("grouped", "grouped Active Active", writes)
	c.renameDenyingGroup()

	for _, name := range []string{"renamed", "deleted"} {
		c.addPerson(c.dn(name), name)
		c.extend(staff, "member", c.dn(name))
		c.rejects(name, "belongs to another identity")
	}
}

// renameDenyingGroup lists a group with a denial, and renames it.
func (c *company) renameDenyingGroup() {
	const denial = `{"Statement":{"Effect":"Deny","Action":"s3:GetObject","Resource":"*"}}`
	limited := "cn=limited," + groups
	check(c.identities().Do(c.t.Context(), "CreatePolicy", nil, "PolicyName", "no-reads", "PolicyDocument", denial))
	c.addGroup(limited, "limited")
	c.hire("limited-admin", "limited-admin", admins)
	c.extend(limited, "member", c.dn("limited-admin"))
	c.configure(c.tables() + fmt.Sprintf("\n%q = [\"no-reads\"]\n", limited))
	c.await(c.signIn("limited-admin"), "AccessDenied OK")
	c.move(limited, "cn=restricted", "")
	c.await(c.signIn("limited-admin"), "AccessDenied OK")
	c.await(c.signIn("grouped"), writes)
	c.restart()
}

func (c *company) denyWrites(user string) {
	const denial = `{"Statement":{"Effect":"Deny","Action":"s3:PutObject","Resource":"*"}}`
	check(c.identities().Do(c.t.Context(), "PutUserPolicy", nil, "UserName", user, "PolicyName", "deny", "PolicyDocument", denial))
}

// certificate returns a self-signed one for an address.
func certificate(ip net.IP) tls.Certificate {
	key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	template := &x509.Certificate{IPAddresses: []net.IP{ip}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour), IsCA: true, BasicConstraintsValid: true}
	template.Subject.CommonName = "directory"
	return tls.Certificate{Certificate: [][]byte{must(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key))}, PrivateKey: key}
}

func TestOpenLDAP(t *testing.T) {
	s := startSlapd(t, certificate(net.IPv4(127, 0, 0, 1)))
	s.add("cn=ashlar,"+suffix, "objectClass", "person", "sn", "ashlar", "userPassword", password)
	p := &product{Conn: s.Conn, heading: "OpenLDAP", url: s.implicitURL, caFile: s.caFile, rdn: "uid"}
	p.addPerson = func(dn, name string) {
		s.add(dn, "objectClass", "inetOrgPerson", "cn", name, "sn", name, "userPassword", password)
	}
	p.addGroup = func(dn, _ string) { s.add(dn, "objectClass", "groupOfNames", "member", admin) }
	p.disable = func(name string) { p.set(p.dn(name), "pwdAccountLockedTime", "000001010000Z") }
	c := startCompany(t, p)
	p.rename = func(name, to string) { // slapd leaves the groups to the administrator
		p.move(p.dn(name), "uid="+to, "")
		c.expect(name, name+" Active Unconfirmed", unknownKey)
		p.extend(admins, "member", p.dn(to))
	}
	c.everyday()
	check(must(pages.Below(signOnPage, "Test the settings", "console"))[0].Commands()[0].Check(c.test("bob", 0), *update))

	c.hire("many", "many", admins)
	for i := range 501 {
		s.add(fmt.Sprintf("cn=g%d,%s", i, groups), "objectClass", "groupOfNames", "member", p.dn("many"))
	}
	c.await(c.signIn("many"), writes)
	c.expect("many", "many Active Active", writes)
	want(t, c.test("many", 0), "more groups than the server returns")

	// An alias that sorts first, of a member by memberUid.
	s.add("cn=posix,"+people, "objectClass", "inetOrgPerson", "sn", "posix", "uid", "posix", "userPassword", password)
	check(p.Del(ldap.NewDelRequest(admins, nil)))
	s.add(admins, "objectClass", "posixGroup", "gidNumber", "1000", "memberUid", "posix")
	c.createKey("posix", "posix")
	c.denyWrites("posix")
	p.extend("cn=posix,"+people, "uid", "alias")
	c.await(c.signIn("alias"), reads)
	c.expect("posix", "posix Active Active", reads)

	// The manual's other cases, with StartTLS.
	s.add("ou=guests,"+suffix, "objectClass", "organizationalUnit")
	p.set(p.dn("bob"), "mail", "bob@example.com")
	c.restart(fmt.Sprintf("urls = [%q]", s.startTLSURL), `group-base = ""`, manualLine(`user-filter = "(mail={username})"`),
		manualLine(`user-base = "ou=people,dc=example,dc=com;ou=guests,dc=example,dc=com"`))
	c.await(c.signIn("bob@example.com"), reads)
	p.set(p.dn("bob"), "mail", "bob@example.org")
	p.move(p.dn("bob"), "uid=bob", "ou=guests,"+suffix)
	c.expect("bob", "bob Active Active", reads)
}

// manualLine returns a setting that the manual must have.
func manualLine(line string) string {
	if !strings.Contains(string(must(os.ReadFile(signOnPage))), "`"+line+"`") {
		panic("the manual lacks " + line)
	}
	return line
}

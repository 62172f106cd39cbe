//go:build counterparts

package counterparts

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/go-ldap/ldap/v3"

	"ashlar/tools/dev/devtest"
)

// sambaConfig serves only LDAP, at one address, and keeps every file below one directory.
const sambaConfig = `[global]
server role = active directory domain controller
server services = ldap
realm = EXAMPLE.COM
workgroup = EXAMPLE
netbios name = DC1
interfaces = %[1]s/8
bind interfaces only = yes
tls certfile = %[2]s
tls cafile = %[2]s
tls keyfile = %[3]s
private dir = %[4]s/private
state directory = %[4]s/state
cache directory = %[4]s/cache
lock directory = %[4]s/lock
binddns dir = %[4]s/dns
pid directory = %[4]s/run
ncalrpc dir = %[4]s/rpc
log file = %[4]s/log
vfs objects = dfs_samba4 acl_xattr xattr_tdb
[sysvol]
path = %[4]s/sysvol
[netlogon]
path = %[4]s/sysvol/example.com/scripts
`

// startSamba provisions a domain. Samba's ports are fixed, so it gets a loopback address of its own.
func startSamba(t *testing.T) *product {
	if os.Geteuid() != 0 {
		t.Skip("Samba needs root")
	}
	const adminPassword = "Administrator-1"
	ip := net.IPv4(127, 1+rand.N[byte](250), rand.N[byte](250), 1+rand.N[byte](250))
	cert := certificate(ip)
	p := &product{heading: "Active Directory", url: "ldaps://" + ip.String(), rdn: "cn"}
	var keyFile string
	p.caFile, keyFile = pemFiles(t, cert)
	dir := t.TempDir()
	config := file(t, fmt.Sprintf(sambaConfig, ip, p.caFile, keyFile, dir))
	run(t, dir, "samba-tool", "domain", "provision", "--configfile", config, "--realm", "EXAMPLE.COM", "--domain", "EXAMPLE", "--server-role", "dc",
		"--dns-backend", "NONE", "--host-name", "dc1", "--host-ip", ip.String(), "--adminpass", adminPassword)
	start(t, exec.Command("samba", "--foreground", "--debug-stdout", "--model", "single", "--configfile", config))
	roots := x509.NewCertPool()
	roots.AddCert(must(x509.ParseCertificate(cert.Certificate[0])))
	devtest.Eventually(t, 2*time.Minute, func() (err error) {
		p.Conn, err = ldap.DialURL(p.url, ldap.DialWithTLSConfig(&tls.Config{RootCAs: roots}))
		return err
	})
	t.Cleanup(func() { p.Close() })
	check(p.Bind("Administrator@example.com", adminPassword))
	p.set(suffix, "pwdProperties", "0") // accept simple passwords

	const enabled, disabled = "512", "514"
	quoted := must(binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune(`"`+password+`"`))))
	p.addPerson = func(dn, name string) {
		addEntry(p.Conn, dn, "objectClass", "user", "sAMAccountName", name, "userPrincipalName", name+"@example.com", "unicodePwd", string(quoted), "userAccountControl", enabled)
	}
	p.addGroup = func(dn, name string) { addEntry(p.Conn, dn, "objectClass", "group", "sAMAccountName", name) }
	p.rename = func(name, to string) {
		p.set(p.dn(name), "sAMAccountName", to)
		p.set(p.dn(name), "userPrincipalName", to+"@example.com")
		p.move(p.dn(name), "cn="+to, "")
	}
	p.disable = func(name string) { p.set(p.dn(name), "userAccountControl", disabled) }
	p.addPerson("cn=ashlar,cn=Users,"+suffix, "ashlar")
	return p
}

func TestSamba(t *testing.T) {
	c := startCompany(t, startSamba(t))
	c.everyday()
	t.Log(c.test("bob@example.com", 0))

	const team = "cn=team," + groups
	c.addGroup(team, "team")
	c.extend(admins, "member", team)
	c.hire("nested", "nested@example.com", team)
	c.set(c.dn("nested"), "userPrincipalName", "nested@example.org")
	c.expect("nested", "nested Active Active", writes)
	c.await(c.signIn("nested@example.org"), writes)
	c.set(c.dn("nested"), "accountExpires", "132000000000000000")
	c.expect("nested", "nested Inactive Removed", unknownKey)

	// With StartTLS and memberOf.
	c.restart(fmt.Sprintf("urls = [%q]", strings.Replace(c.url, "ldaps", "ldap", 1)), `group-base = ""`, `group-filter = ""`)
	c.expect("grouped", "grouped Active Active", writes)
}

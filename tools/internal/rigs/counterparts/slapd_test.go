//go:build counterparts

package counterparts

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os/exec"
	"testing"
	"time"

	"github.com/go-ldap/ldap/v3"

	"ashlar/tools/dev/devtest"
)

const (
	password = "p&ss wörd="
	suffix   = "dc=example,dc=com"
	admin    = "cn=admin," + suffix
)

// slapdConfig accepts a name without a password as an anonymous bind, as Active Directory does.
const slapdConfig = `include /etc/ldap/schema/core.schema
include /etc/ldap/schema/cosine.schema
include /etc/ldap/schema/inetorgperson.schema
include /etc/ldap/schema/nis.schema
modulepath /usr/lib/ldap
moduleload back_mdb
moduleload memberof
moduleload ppolicy
allow bind_anon_dn
TLSCertificateFile %s
TLSCertificateKeyFile %s
database mdb
directory %s
suffix "` + suffix + `"
rootdn "` + admin + `"
rootpw "` + password + `"
dbnosync
overlay memberof
overlay ppolicy
access to attrs=userPassword by tls_ssf=1 auth
access to * by dn.exact="cn=ashlar (Example),` + suffix + `" read by dn.exact="cn=ashlar,` + suffix + `" read
`

type slapd struct {
	*ldap.Conn
	t                        *testing.T
	config, caFile           string
	startTLSURL, implicitURL string
	stop                     func()
}

func pemFiles(t *testing.T, cert tls.Certificate) (certFile, keyFile string) {
	pemFile := func(kind string, der []byte) string {
		return file(t, string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})))
	}
	return pemFile("CERTIFICATE", cert.Certificate[0]), pemFile("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(cert.PrivateKey)))
}

func startSlapd(t *testing.T, cert tls.Certificate) *slapd {
	certFile, keyFile := pemFiles(t, cert)
	s := &slapd{t: t, caFile: certFile, startTLSURL: "ldap://" + freeAddress(), implicitURL: "ldaps://" + freeAddress()}
	s.config = file(t, fmt.Sprintf(slapdConfig, certFile, keyFile, t.TempDir()))
	s.start()
	s.add(suffix, "objectClass", "domain")
	for _, group := range []string{"readers", "writers"} {
		s.add("cn="+group+","+suffix, "objectClass", "groupOfNames", "member", admin)
	}
	s.addUser("ashlar")
	return s
}

func (s *slapd) start() {
	s.stop = start(s.t, exec.Command("slapd", "-d", "none", "-f", s.config, "-h", s.startTLSURL+" "+s.implicitURL))
	devtest.Eventually(s.t, time.Minute, func() (err error) {
		s.Conn, err = ldap.DialURL(s.startTLSURL)
		return err
	})
	check(s.Bind(admin, password))
}

func (s *slapd) add(dn string, pairs ...string) { addEntry(s.Conn, dn, pairs...) }

func addEntry(conn *ldap.Conn, dn string, pairs ...string) {
	r := ldap.NewAddRequest(dn, nil)
	for i := 0; i < len(pairs); i += 2 {
		r.Attribute(pairs[i], pairs[i+1:i+2])
	}
	check(conn.Add(r))
}

// userDN has characters that a filter must escape.
func userDN(name string) string { return "cn=" + name + " (Example)," + suffix }

func (s *slapd) addUser(name string, groups ...string) {
	s.add(userDN(name), "objectClass", "inetOrgPerson", "sn", name, "uid", name, "userPassword", password)
	for _, group := range groups {
		s.member((*ldap.ModifyRequest).Add, name, group)
	}
}

func (s *slapd) member(change func(*ldap.ModifyRequest, string, []string), name, group string) {
	r := ldap.NewModifyRequest("cn="+group+","+suffix, nil)
	change(r, "member", []string{userDN(name)})
	check(s.Modify(r))
}

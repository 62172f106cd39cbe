//go:build counterparts

package counterparts

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/go-ldap/ldap/v3"
	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/pages"
)

var (
	shot   = flag.String("shot", "", "PNG `file` for a screenshot of the sign-in page")
	update = flag.Bool("update", false, "write the output that the manual shows")
)

const (
	revokeWithin = 15 * time.Second
	clientSecret = "client+secret/="

	// The results of a GET and a PUT.
	writes, reads = "OK OK", "OK AccessDenied"
	unknownKey    = "InvalidAccessKeyId InvalidAccessKeyId"
	invalidToken  = "InvalidToken InvalidToken"
)

const signOnTables = `[sign-on]
check-every = "2s"
revoke-within = %q

[oidc]
issuer = %q
client-id = "ashlar"
client-secret-file = %q
redirect-url = %q
policies = {readers = ["AmazonS3ReadOnlyAccess"], writers = ["AmazonS3FullAccess"]}

[ldap]
%s
bind-dn = %q
bind-password-file = %q
user-base = "dc=example,dc=com"

[ldap.policies]
"cn=readers,dc=example,dc=com" = ["AmazonS3ReadOnlyAccess"]
"CN=Writers, DC=example, DC=com" = ["AmazonS3FullAccess"]
`

// organisation is a cluster with both providers and a browser.
type organisation struct {
	*cluster
	slapd               *slapd
	redirectURL, issuer string
	commands            *json.Encoder
	results             *json.Decoder
}

// startOrganisation starts all but the directory. It also returns the certificate of the console's proxy.
func startOrganisation(t *testing.T) (*organisation, tls.Certificate) {
	dir := t.TempDir()
	check(os.CopyFS(dir, os.DirFS("js")))
	run(t, dir, "npm", "ci", "--prefer-offline", "--ignore-scripts", "--no-audit", "--no-fund")
	run(t, dir, "node_modules/.bin/tsc")

	o := &organisation{cluster: startCluster(t)}
	proxy := httptest.NewTLSServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(must(url.Parse(o.Console())))
		r.SetXForwarded()
	}})
	t.Cleanup(proxy.Close)
	o.redirectURL = proxy.URL + "/sign-in/callback"
	o.startDriver(dir, proxy.URL)
	o.issuer = o.do("provider", o.redirectURL, clientSecret)
	return o, proxy.TLS.Certificates[0]
}

func TestSignOn(t *testing.T) {
	o, certificate := startOrganisation(t)
	o.slapd = startSlapd(t, certificate)
	local := o.localKey()

	o.rejectCallbacks()
	o.rejectPasswords()
	o.removeOIDCUser()
	o.removeLDAPUser()
	o.outage(local)
	o.checkLogs()
}

func (o *organisation) startDriver(dir, site string) {
	results, w, err := os.Pipe()
	check(err)
	defer w.Close()
	cmd := exec.Command("node", filepath.Join(dir, "driver.mjs"), must(exec.LookPath("chromium")), site)
	cmd.ExtraFiles = []*os.File{w}
	commands := must(cmd.StdinPipe())
	start(o.t, cmd)
	o.t.Cleanup(func() { commands.Close() })
	o.commands, o.results = json.NewEncoder(commands), json.NewDecoder(results)
}

// do runs a command of driver.mjs.
func (o *organisation) do(command ...string) (result string) {
	o.t.Helper()
	check(o.commands.Encode(command))
	if err := o.results.Decode(&result); err != nil {
		o.t.Fatalf("%q: %v", command, err)
	}
	return result
}

// restart also clears the gateways' counts of failed sign-ins.
func (o *organisation) restart(ldapURL, caFile, groupBase string) {
	server := fmt.Sprintf("urls = [%q]\nca-file = %q\ngroup-base = %q", ldapURL, caFile, groupBase)
	o.configure(fmt.Sprintf(signOnTables, revokeWithin, o.issuer, file(o.t, clientSecret+"\n"), o.redirectURL, server, userDN("ashlar"), file(o.t, password+"\n")))
}

func (o *organisation) rejected(what, page, reason string) {
	o.t.Helper()
	want(o.t, page, "Not signed in", reason)
	want(o.t, o.do("open", "/keys"), "Sign in with password")
	o.t.Logf("rejected: %s (%s)", what, reason)
}

// signIn signs in with the browser, browses, and creates an access key.
func (o *organisation) signIn(method, user string) *credentials.Credentials {
	o.t.Helper()
	want(o.t, o.do(method, user, password), "Sign out", bucket)
	return o.createKey()
}

func (o *organisation) createKey() *credentials.Credentials {
	o.t.Helper()
	want(o.t, o.do("open", "/files?bucket="+bucket), "first")
	id, secret, _ := strings.Cut(o.do("createKey"), " ")
	return credentials.NewStaticV4(id, secret, "")
}

func (o *organisation) sts(user, password string, options ...credentials.LDAPIdentityOpt) *credentials.Credentials {
	return must(credentials.NewLDAPIdentity(o.S3(), user, password, options...))
}

func (o *organisation) access(as *credentials.Credentials) string {
	return code(o.get(as, "first")) + " " + code(o.put(as, "second", minio.PutObjectOptions{}))
}

// await fails if a request that starts after the stated time still has another result.
func (o *organisation) await(event string, as *credentials.Credentials, result string) {
	o.t.Helper()
	for began := time.Now(); ; time.Sleep(250 * time.Millisecond) {
		switch elapsed, got := time.Since(began), o.access(as); {
		case got == result:
			o.t.Logf("%s: %s after %.1f s", event, got, elapsed.Seconds())
			return
		case elapsed > revokeWithin+2*time.Second:
			o.t.Fatalf("%s: %s, want %s", event, got, result)
		}
	}
}

func (o *organisation) awaitSignOut() {
	devtest.Eventually(o.t, revokeWithin, func() error {
		if page := o.do("open", "/keys"); !strings.Contains(page, "Sign in with password") {
			return fmt.Errorf("still signed in: %s", page)
		}
		return nil
	})
}

func (o *organisation) rejectCallbacks() {
	o.restart(o.slapd.implicitURL, "", "")
	o.do("groups", "ann", "readers", "writers")
	for fault, reason := range map[string]string{"state": "wrong state", "nonce": "its nonce", "code_challenge": "authorization code", "iss": "another issuer", "aud": "not for a client id"} {
		o.do("fault", fault)
		o.rejected("wrong "+fault, o.do("oidc", "ann"), reason)
	}
	o.do("fault", "")
	o.do("groups", "guest", "visitors")
	o.rejected("OpenID Connect user without a group", o.do("oidc", "guest"), "None of your groups")
}

func (o *organisation) rejectPasswords() {
	o.slapd.addUser("bob", "readers", "writers")
	o.slapd.addUser("guest")
	o.rejected("directory with an unknown CA", o.do("ldap", "bob", password), "cannot be used now")
	o.restart(o.slapd.startTLSURL, o.slapd.caFile, suffix)
	for _, c := range [][3]string{
		{"bob", "", "incorrect"}, {"bob", "wrong", "incorrect"}, {"nobody", password, "incorrect"}, {"guest", password, "None of your groups"},
		{"b*", password, "A user name has"}, {"bob)(uid=*", password, "A user name has"}, {`\62ob`, password, "A user name has"},
	} {
		_, err := o.sts(c[0], c[1]).GetWithContext(nil)
		want(o.t, code(err), c[2])
		o.rejected(fmt.Sprintf("%q in the console and STS", c[:2]), o.do("ldap", c[0], c[1]), c[2])
	}
	if *shot != "" {
		o.do("screenshot", *shot)
	}
}

func body(response *http.Response, err error) string {
	check(err)
	defer response.Body.Close()
	return string(must(io.ReadAll(response.Body)))
}

func (o *organisation) removeOIDCUser() {
	key := o.signIn("oidc", "ann")
	o.await("ann signed in by OpenID Connect", key, writes)
	shared := o.do("share", "key=first&bucket="+bucket)
	want(o.t, body(http.Get(shared)), content)
	o.do("groups", "ann", "readers")
	o.await("ann left a group", key, reads)
	o.do("groups", "ann")
	o.await("ann left her last group", key, unknownKey)
	o.awaitSignOut()
	want(o.t, body(http.Get(shared)), "InvalidToken")
}

func (o *organisation) removeLDAPUser() {
	key, session := o.signIn("ldap", "BOB"), o.sts("bob", password, credentials.LDAPIdentityExpiryOpt(24*time.Hour))
	o.await("bob signed in by LDAP", key, writes)
	o.await("bob used minio-go's STS call", session, writes)
	want(o.t, o.access(o.sts("bob", password, credentials.LDAPIdentityPolicyOpt(`{"Statement":{"Effect":"Allow","Action":"s3:Get*","Resource":"*"}}`))), reads)
	inURL := url.Values{"Action": {"AssumeRoleWithLDAPIdentity"}, "Version": {"2011-06-15"}, "LDAPUsername": {"bob"}, "LDAPPassword": {password}}
	want(o.t, body(http.Post(o.S3()+"?"+inURL.Encode(), "", nil)), "<SessionToken>")
	shown := must(pages.Below("../../../../docs/tasks/sign-on.md", "Users and their keys", "console"))[0].Commands()[0]
	check(shown.Check(strings.ReplaceAll(o.ashlar("key", "list"), o.issuer, "https://id.example.com/realms/main"), *update))

	o.slapd.member((*ldap.ModifyRequest).Delete, "bob", "writers")
	o.await("bob left a group", key, reads)
	o.await("his temporary credentials", session, reads)
	check(o.slapd.Del(ldap.NewDelRequest(userDN("bob"), nil)))
	o.await("bob was deleted", key, unknownKey)
	o.await("his temporary credentials", session, invalidToken)
	o.awaitSignOut()

	o.slapd.addUser("bob", "writers")
	o.rejected("another person named bob", o.do("ldap", "bob", password), "belongs to another identity")
	o.ashlar("user", "delete", "bob", "--recursive")
	want(o.t, o.access(o.sts("bob", password)), writes)
	want(o.t, o.access(session), invalidToken)
}

// outage stops both providers, and later changes their URLs. It returns a key that still works.
func (o *organisation) outage(local *credentials.Credentials) {
	o.do("groups", "cy", "writers")
	cy, bob := o.signIn("oidc", "cy"), o.signIn("ldap", "bob")
	o.do("fault", "down")
	o.slapd.stop()
	o.await("the provider is down", cy, unknownKey)
	o.await("the directory too", bob, unknownKey)
	o.rejected("directory down", o.do("ldap", "bob", password), "cannot be used now")
	o.restart(o.slapd.implicitURL, o.slapd.caFile, "")
	o.rejected("provider down", o.do("oidc", "cy"), "cannot be used now")
	want(o.t, o.do("key", o.Config().AccessKey, o.Config().SecretKey), "Sign out")
	want(o.t, o.access(local), writes)
	o.await("the root key meanwhile", o.root, writes)
	o.do("fault", "")
	o.slapd.start()
	o.await("the provider is back", cy, writes)
	o.await("the directory is back at another URL", bob, writes)

	former := o.issuer
	o.issuer = o.do("provider", o.redirectURL, clientSecret)
	o.restart(o.slapd.implicitURL, o.slapd.caFile, "")
	o.await("the issuer changed", cy, unknownKey)
	want(o.t, o.ashlar("key", "list"), "Unconfirmed at "+former)
	want(o.t, o.access(o.signIn("oidc", "cy")), writes)
	want(o.t, o.access(cy), unknownKey)
}

func (o *organisation) checkLogs() {
	var all string
	devtest.Eventually(o.t, time.Minute, func() error {
		if all = o.ashlar("audit", "--json"); !strings.Contains(all, "the issuer has changed") {
			return errors.New("the audit log lacks the last change")
		}
		return nil
	})
	for _, text := range []string{`"Method":"oidc"`, `"Method":"ldap"`, "wrong state", "password is incorrect", "sts:AssumeRoleWithLDAPIdentity", "ashlar:RevokeSignOnUser", "user/sign-on/ann"} {
		if !strings.Contains(all, text) {
			o.t.Errorf("the audit log lacks %s", text)
		}
	}
	o.t.Log(o.ashlar("audit", "--prefix", "bob"), o.ashlar("audit", "verify"))
	for _, name := range o.GatewayNames() {
		all += string(must(os.ReadFile(filepath.Join(o.Config().Dir, "log", name+".log"))))
	}
	want(o.t, all, "visitors", "certificate")
	for _, secret := range []string{"wörd", url.QueryEscape(password), clientSecret, "(uid=*"} {
		if strings.Contains(all, secret) {
			o.t.Errorf("a log has %q", secret)
		}
	}
}

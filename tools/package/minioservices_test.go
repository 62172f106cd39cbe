//go:build integration && minio

package main

// Set-ups in which the server talks to Redis and to an OpenID Connect provider.

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"github.com/gomodule/redigo/redis"
	"github.com/minio/minio-go/v7"

	"ashlar/internal/subprocess"
	"ashlar/tools/dev/devtest"
)

const (
	keycloakIssuer = "http://keycloak:7470/realms/app"
	// consoleURL is a port that is forwarded to the console.
	consoleURL = "http://localhost:7460"
	// minioPort is that of the real MinIO in a container's network.
	minioPort = 9200
)

// enduroVariables are all of Enduro's, besides the root key.
var enduroVariables = []string{
	"MINIO_IDENTITY_OPENID_CONFIG_URL=" + keycloakIssuer + "/.well-known/openid-configuration",
	"MINIO_IDENTITY_OPENID_CLIENT_ID=minio", "MINIO_IDENTITY_OPENID_CLIENT_SECRET=client-secret",
	"MINIO_IDENTITY_OPENID_SCOPES=openid email profile minio", "MINIO_IDENTITY_OPENID_CLAIM_NAME=minio",
	"MINIO_BROWSER_REDIRECT_URL=" + consoleURL, "MINIO_BROWSER_LOGIN_ANIMATION=off",
	"MINIO_NOTIFY_REDIS_ENABLE_PRIMARY=on", "MINIO_NOTIFY_REDIS_ADDRESS_PRIMARY=redis.app:6379",
	"MINIO_NOTIFY_REDIS_KEY_PRIMARY=minio-events", "MINIO_NOTIFY_REDIS_FORMAT_PRIMARY=access",
	"MINIO_NOTIFY_REDIS_QUEUE_DIR_PRIMARY=/tmp/events", "MINIO_NOTIFY_REDIS_QUEUE_LIMIT_PRIMARY=10000",
}

// useEnduro does what Enduro's worker and its administrator do. The job has uploaded a package.
func useEnduro(t *testing.T, c *container) {
	conn := c.startRedis()
	item, err := redis.Bytes(conn.Do("BLMOVE", "minio-events", "failed", "RIGHT", "LEFT", waitMax.Seconds()))
	check(t, err)
	var sets []struct {
		Event []struct {
			S3 struct {
				Bucket struct{ Name string }
				Object struct{ Key string }
			}
		}
	}
	check(t, json.Unmarshal(item, &sets))
	announced := sets[0].Event[0].S3
	key, err := url.QueryUnescape(announced.Object.Key)
	check(t, err)
	_, err = c.s3("admin", "admin-secret").StatObject(t.Context(), announced.Bucket.Name, key, minio.StatObjectOptions{})
	check(t, err)

	c.startKeycloak().claim([]string{"consoleAdmin"})
	browser, admitted := c.signOn()
	if _, page := visit(t, browser, consoleURL+"/buckets"); !admitted || !strings.Contains(page, "files") {
		t.Errorf("the administrator sees %s", page)
	}
}

// start runs a program of this machine in the container's network until the test ends.
func (c *container) start(env []string, args ...string) {
	process, err := subprocess.Start(c.beside(env, args...), subprocess.Options{})
	check(c.t, err)
	c.t.Cleanup(func() { process.Stop(os.Kill) })
}

func (c *container) startRedis(args ...string) (conn redis.Conn) {
	c.start(nil, append([]string{"redis-server", "--bind", "127.0.0.1", "--save", ""}, args...)...)
	devtest.Eventually(c.t, waitMax, func() (err error) {
		conn, err = redis.Dial("tcp", "127.0.0.1:6379", redis.DialContextFunc(c.transport().DialContext))
		return err
	})
	c.t.Cleanup(func() { conn.Close() })
	return conn
}

// startMinIO runs the real one, which finds the other services on the loopback address.
func (c *container) startMinIO(env []string) {
	hosts := c.t.TempDir() + "/hosts"
	check(c.t, os.WriteFile(hosts, []byte(containerHosts), 0o644))
	c.start(env, "unshare", "--mount", "sh", "-c",
		fmt.Sprintf("mount --bind %s /etc/hosts && exec minio server drive --address :%d --console-address :%d", hosts, minioPort, minioPort+1))
	c.script(nil, fmt.Sprintf("until mc alias set s http://127.0.0.1:%d %s && mc ready s; do sleep 1; done", minioPort, projectKey))
}

// keycloak imitates a realm with one client and one user, whose attribute the scope minio discloses.
type keycloak struct {
	key *rsa.PrivateKey
	mu  struct {
		sync.Mutex
		attribute     any
		authorization url.Values
	}
}

func (c *container) startKeycloak() *keycloak {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	check(c.t, err)
	var listener net.Listener
	check(c.t, inNetwork(c.network(), func() (err error) {
		listener, err = net.Listen("tcp", "127.0.0.1:7470")
		return err
	}))
	k := &keycloak{key: key}
	server := &http.Server{Handler: k}
	go server.Serve(listener)
	c.t.Cleanup(func() { server.Close() })
	return k
}

// claim sets the user's attribute, and returns an ID token with it.
func (k *keycloak) claim(attribute any) string {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.mu.attribute, k.mu.authorization = attribute, url.Values{"scope": {"minio"}}
	return k.tokenLocked()
}

func (k *keycloak) tokenLocked() string {
	claims := map[string]any{"iss": keycloakIssuer, "sub": "1", "aud": "minio", "azp": "minio", "exp": time.Now().Unix() + 3600,
		"preferred_username": "admin", "nonce": k.mu.authorization.Get("nonce")}
	if k.mu.attribute != nil && slices.Contains(strings.Fields(k.mu.authorization.Get("scope")), "minio") {
		claims["minio"] = k.mu.attribute
	}
	signer, _ := jose.NewSigner(jose.SigningKey{Algorithm: jose.RS256, Key: jose.JSONWebKey{Key: k.key, KeyID: "1"}}, nil) // the key fits
	token, _ := jwt.Signed(signer).Claims(claims).Serialize()
	return token
}

func (k *keycloak) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	k.mu.Lock()
	defer k.mu.Unlock()
	const redirect = consoleURL + "/oauth_callback"
	var body map[string]any
	switch _, secret, _ := r.BasicAuth(); strings.TrimPrefix(r.URL.Path, "/realms/app") {
	case "/.well-known/openid-configuration":
		body = map[string]any{"issuer": keycloakIssuer, "jwks_uri": keycloakIssuer + "/certs", "authorization_endpoint": keycloakIssuer + "/auth",
			"token_endpoint": keycloakIssuer + "/token", "response_types_supported": []string{"code"}}
	case "/certs":
		body = map[string]any{"keys": []jose.JSONWebKey{{Key: k.key.Public(), KeyID: "1", Algorithm: "RS256"}}}
	case "/auth":
		if r.FormValue("client_id") == "minio" && r.FormValue("redirect_uri") == redirect {
			k.mu.authorization = r.URL.Query()
			http.Redirect(w, r, redirect+"?"+url.Values{"code": {"c"}, "state": {r.FormValue("state")}}.Encode(), http.StatusFound)
			return
		}
	case "/token":
		if secret == "client-secret" && r.FormValue("redirect_uri") == redirect {
			body = map[string]any{"access_token": "a", "refresh_token": "r", "id_token": k.tokenLocked()}
		}
	}
	if body == nil {
		http.Error(w, "unknown client or redirect URI", http.StatusBadRequest)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(body) // the client notices
}

// browser reaches the services by their names, and the console through its forwarded port.
func (c *container) browser() *http.Client {
	transport := c.transport()
	dial := transport.DialContext
	transport.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		_, port, _ := net.SplitHostPort(address)
		return dial(ctx, network, "127.0.0.1:"+strings.Replace(port, "7460", "9001", 1))
	}
	jar, err := cookiejar.New(nil)
	check(c.t, err)
	return &http.Client{Transport: transport, Jar: jar}
}

func visit(t *testing.T, browser *http.Client, address string) (status int, page string) {
	resp, err := browser.Get(address)
	check(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	check(t, err)
	return resp.StatusCode, string(body)
}

func (c *container) signOn() (browser *http.Client, admitted bool) {
	browser = c.browser()
	status, page := visit(c.t, browser, consoleURL+"/sign-in/oidc")
	if status != http.StatusOK && status != http.StatusForbidden {
		c.t.Fatal(status, page)
	}
	return browser, status == http.StatusOK
}

// compareSignOn checks that the same claims admit a user here and at MinIO.
func compareSignOn(t *testing.T, bundle string) {
	env := slices.DeleteFunc(append(rootKey("admin", "admin-secret"), enduroVariables...), func(v string) bool { return strings.Contains(v, "REDIS") })
	c := asMinIO(t, bundle, usualCommand, env...).run(t).healthy()
	provider := c.startKeycloak()
	c.startMinIO(env)
	for _, port := range []int{9000, minioPort} {
		c.script(nil, fmt.Sprintf("mc alias set s http://127.0.0.1:%d %s; echo '%s' >p.json; mc admin policy create s team/app p.json", port, projectKey, objectsOnly))
	}
	for _, claim := range []struct {
		value  any
		admits bool
	}{
		{[]string{"consoleAdmin"}, true}, {"readonly", true}, {"staff, readwrite", true}, {[]string{"staff", "a,team/app"}, true},
		{"staff", false}, {"READWRITE", false}, {"AdministratorAccess", false}, {[]string{}, false}, {nil, false},
	} {
		resp, err := c.browser().PostForm(fmt.Sprint("http://minio:", minioPort),
			url.Values{"Action": {"AssumeRoleWithWebIdentity"}, "Version": {"2011-06-15"}, "WebIdentityToken": {provider.claim(claim.value)}})
		check(t, err)
		resp.Body.Close()
		if _, admitted := c.signOn(); admitted != claim.admits || (resp.StatusCode == http.StatusOK) != claim.admits {
			t.Errorf("%q: admitted here: %t; MinIO responds %s", claim.value, admitted, resp.Status)
		}
	}
	c.stop()
}

// redisScript changes objects in buckets with each format.
const redisScript = `mc mb s/access s/namespace s/versions; mc version enable s/versions; echo content >file; head -c 17000000 /dev/zero >large
mc event add s/access arn:minio:sqs::LIST:redis --event put,delete
mc event add s/namespace arn:minio:sqs::HASH:redis --event put,delete
mc event add s/versions arn:minio:sqs::HASH:redis --event put,delete
for b in s/access s/namespace s/versions; do
	mc cp file "$b/a/é b+c&d%.txt"; mc cp "$b/a/é b+c&d%.txt" $b/copy; mc cp large $b/large; mc cp file $b/removed; mc rm $b/removed
done
mc cp file s/versions/purged; mc rm --versions --force s/versions/purged`

// compareRedis checks that both formats have the same entries here and at MinIO.
func compareRedis(t *testing.T, bundle string) {
	variables := func(side string) []string {
		env := rootKey("admin", "admin-secret")
		for _, id := range []string{"LIST", "HASH"} {
			for key, value := range map[string]string{"ENABLE": "on", "ADDRESS": "redis.app:6379", "KEY": side + id, "USER": "app", "PASSWORD": "secret"} {
				env = append(env, "MINIO_NOTIFY_REDIS_"+key+"_"+id+"="+value)
			}
		}
		return append(env, "MINIO_NOTIFY_REDIS_FORMAT_LIST=access", "MINIO_API_SYNC_EVENTS=on")
	}
	c := asMinIO(t, bundle, usualCommand, variables("ashlar")...).run(t).healthy()
	conn := c.startRedis(strings.Fields("--user app on >secret ~* +@all")...)
	c.startMinIO(variables("minio"))
	for _, port := range []int{9000, minioPort} {
		c.script(nil, fmt.Sprintf("mc alias set s http://127.0.0.1:%d %s\n%s", port, projectKey, redisScript))
	}
	devtest.Eventually(t, waitMax, func() error {
		ours, theirs := redisEntries(t, conn, "ashlar"), redisEntries(t, conn, "minio")
		if len(theirs) != 12 || !reflect.DeepEqual(ours, theirs) {
			return fmt.Errorf("Ashlar has stored\n%s\nand MinIO\n%s", strings.Join(ours, "\n"), strings.Join(theirs, "\n"))
		}
		return nil
	})
	c.stop()
}

// redisEntries returns the list and the hash of a side, sorted, because only the events of one key have an order.
func redisEntries(t *testing.T, conn redis.Conn, side string) (entries []string) {
	list, err := redis.Strings(conn.Do("LRANGE", side+"LIST", 0, -1))
	check(t, err)
	hash, err := redis.StringMap(conn.Do("HGETALL", side+"HASH"))
	check(t, err)
	add := func(field, text string) {
		var value any
		check(t, json.Unmarshal([]byte(text), &value))
		entries = append(entries, fmt.Sprint(field, " ", withoutOwnValues(value)))
	}
	for _, text := range list {
		add("", text)
	}
	for field, text := range hash {
		add(field, text)
	}
	slices.Sort(entries)
	return entries
}

var (
	// ownFields have values that differ between two servers. Only their presence counts.
	ownFields = strings.Fields("EventTime eventTime eventVersion awsRegion userIdentity requestParameters responseElements configurationId ownerIdentity sequencer versionId")
	// minioFields are not sent by Ashlar, as docs/reference/mc.md says.
	minioFields = strings.Fields("source contentType userMetadata")
)

func withoutOwnValues(value any) any {
	switch v := value.(type) {
	case []any:
		for _, element := range v {
			withoutOwnValues(element)
		}
	case map[string]any:
		maps.DeleteFunc(v, func(name string, _ any) bool { return slices.Contains(minioFields, name) })
		for name, field := range v {
			v[name] = withoutOwnValues(field)
			if slices.Contains(ownFields, name) {
				v[name] = fmt.Sprintf("%T", field)
			}
		}
		if key, ok := v["key"].(string); ok { // only MinIO encodes slashes
			v["key"] = strings.ReplaceAll(key, "%2F", "/")
		}
		if v["size"] == nil { // as on AWS, a delete marker has an ETag
			delete(v, "eTag")
		}
	}
	return value
}

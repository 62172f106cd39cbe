package signon_test

import (
	"crypto/rand"
	"encoding/json"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"github.com/pelletier/go-toml/v2"

	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/iam/session"
	"ashlar/s3gw/internal/auth/signon"
)

// response is an error of the token endpoint.
type response struct {
	status            int
	code, description string
}

// product is how an OpenID Connect provider behaves by its documentation.
type product struct {
	discovery object
	// token and userInfo are the claims of a member of staff.
	token, userInfo object
	// offline reports whether an authorization request gets a refresh token.
	offline func(url.Values) bool
	// rotates: a refresh token works once, and its reuse revokes all. replaces: a sign-in revokes all.
	rotates, replaces bool
	revoked           response
}

// issuer imitates a product with one person. The site's lock guards it.
type issuer struct {
	*site
	product
	cfg          signon.Config
	valid, spent map[string]bool
	// failure, if set, is the response to each refresh.
	failure *response
	// intercept, if set, handles the next refresh. It runs without the lock.
	intercept func(w http.ResponseWriter, redeem func(http.ResponseWriter))
}

// fromManual returns the first table of gateway.toml below a heading.
func fromManual(t *testing.T, page, heading string) signon.Config {
	_, section, _ := strings.Cut(string(must(os.ReadFile("../../../../docs/"+page))), "\n## "+heading+"\n")
	_, block, _ := strings.Cut(section, "```toml\n")
	block, _, _ = strings.Cut(block, "```")
	var file struct {
		OIDC *signon.OIDCConfig `toml:"oidc"`
	}
	if err := toml.NewDecoder(strings.NewReader(block)).DisallowUnknownFields().Decode(&file); err != nil || file.OIDC == nil {
		t.Fatalf("%s, %s: %v", page, heading, err)
	}
	cfg := signon.Config{OIDC: file.OIDC, KeyLifetime: keyLifetime}
	cfg.Check(func(key string, errs ...error) {
		if errs[0] != nil {
			t.Fatal(key, errs)
		}
	})
	return cfg
}

// newIssuer changes only the issuer's host and the secret's file.
func newIssuer(t *testing.T, p product, cfg signon.Config) *issuer {
	p.token, p.userInfo = maps.Clone(p.token), maps.Clone(p.userInfo)
	i := &issuer{site: newSite(t), product: p, cfg: cfg, valid: map[string]bool{}, spent: map[string]bool{}}
	server := httptest.NewServer(i)
	t.Cleanup(server.Close)
	cfg.OIDC.Issuer = server.URL + must(url.Parse(cfg.OIDC.Issuer)).Path
	cfg.OIDC.ClientSecretFile = filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(cfg.OIDC.ClientSecretFile, []byte("secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	i.start(cfg)
	return i
}

func reply(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body)
}

func (r response) send(w http.ResponseWriter) {
	reply(w, r.status, object{"error": r.code, "error_description": r.description})
}

func (i *issuer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var intercept func(http.ResponseWriter, func(http.ResponseWriter))
	if r.FormValue("refresh_token") != "" {
		i.with(func() { intercept, i.intercept = i.intercept, nil })
	}
	serve := func(w http.ResponseWriter) { i.with(func() { i.serve(w, r) }) }
	if intercept != nil {
		intercept(w, serve)
	} else {
		serve(w)
	}
}

func (i *issuer) serve(w http.ResponseWriter, r *http.Request) {
	body, base := object{"sub": "1"}, "http://"+r.Host
	switch r.URL.Path {
	case "/token":
		i.serveToken(w, r)
		return
	case "/keys":
		body = object{"keys": []jose.JSONWebKey{{Key: i.key.Public()}}}
	case "/userinfo":
		maps.Copy(body, i.product.userInfo)
	default:
		body = object{"issuer": i.cfg.OIDC.Issuer, "jwks_uri": base + "/keys", "authorization_endpoint": base + "/auth",
			"token_endpoint": base + "/token", "userinfo_endpoint": base + "/userinfo"}
		maps.Copy(body, i.discovery)
	}
	reply(w, http.StatusOK, body)
}

func (i *issuer) serveToken(w http.ResponseWriter, r *http.Request) {
	old, issue := r.FormValue("refresh_token"), i.rotates
	switch {
	case old == "":
		if issue = i.offline(i.authorization); issue && i.replaces {
			clear(i.valid)
		}
	case i.failure != nil:
		i.failure.send(w)
		return
	case !i.valid[old]:
		if i.spent[old] {
			clear(i.valid)
		}
		i.revoked.send(w)
		return
	case i.rotates:
		i.valid[old], i.spent[old] = false, true
	}
	claims := object{"iss": i.cfg.OIDC.Issuer, "sub": "1", "aud": i.cfg.OIDC.ClientID, "exp": i.time.Unix() + 3600, "nonce": i.authorization.Get("nonce")}
	maps.Copy(claims, i.token)
	signer := must(jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: i.key}, nil))
	body := object{"access_token": "a", "id_token": must(jwt.Signed(signer).Claims(claims).Serialize())}
	if issue {
		token := rand.Text()
		body["refresh_token"], i.valid[token] = token, true
	}
	reply(w, http.StatusOK, body)
}

func (i *issuer) signIn() (signon.Session, error) {
	query := i.authorize(must(i.service.Start(i.t.Context(), "cookie")))
	return i.service.Finish(i.t.Context(), "cookie", query, signon.Terms{Lifetime: time.Hour})
}

// newKey signs in, and creates an access key.
func (i *issuer) newKey() session.Credentials {
	return i.credentials(i.iam(must(i.signIn()).Credentials, "CreateAccessKey"))
}

// is checks the status of the only user, and that the key is inactive exactly after a removal.
func (i *issuer) is(status string, key session.Credentials) {
	i.t.Helper()
	i.with(func() { i.time = i.time.Add(directory.CacheFor) })
	users := must(i.users.ExternalUsers(i.t.Context(), i.users.Operator()))
	if len(users) != 1 {
		i.t.Fatalf("there are %d users", len(users))
	}
	keys := i.want(i.iam(root, "ListAccessKeys", "UserName", users[0].Name), "<Status>"+status)
	if got := users[0].External.Status(i.now()); got != status || strings.Contains(keys, "Inactive") != (status == "Removed") {
		i.t.Fatalf("the user is %s, want %s: %s", got, status, keys)
	}
	if status == "Active" {
		i.can("Get", key)
	} else {
		i.can("rejected", key)
	}
}

// checks lets time pass for some periodic checks, which must not fail.
func (i *issuer) checks(n int) {
	i.t.Helper()
	for range n {
		if err := i.pass(checkEvery); err != nil {
			i.t.Fatal(err)
		}
	}
}

package signon_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"sync"
	"testing"
	"time"

	ber "github.com/go-asn1-ber/asn1-ber"
	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"golang.org/x/oauth2"
)

type object = map[string]any

// providers imitates an OpenID Connect provider with the user ann, and a directory with bob.
// The campaign in tools/internal/rigs/counterparts uses real ones.
type providers struct {
	sync.Mutex
	issuer, ldapURL string
	key             *ecdsa.PrivateKey
	time            time.Time
	down            bool
	requests        int

	claims, userInfo object
	authorization    url.Values
	refreshToken     string // works once
	bob              map[string][]string
	tree             tree
}

func newProviders(t *testing.T) *providers {
	p := &providers{time: time.Now(), claims: object{"preferred_username": "ann", "groups": []string{"readers", "writers", "other"}}, userInfo: object{"sub": "1"},
		bob: map[string][]string{"uid": {"bob"}, "entryUUID": {"2"}, "memberOf": {"CN=Readers, DC=test", "cn=writers,dc=test"}}}
	p.key = must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	p.listen(t)
	ln := must(net.Listen("tcp", "127.0.0.1:0"))
	t.Cleanup(func() { ln.Close() })
	p.ldapURL = "ldap://" + ln.Addr().String()
	go func() {
		for conn, err := ln.Accept(); err == nil; conn, err = ln.Accept() {
			go func() {
				defer conn.Close()
				for request, err := ber.ReadPacket(conn); err == nil; request, err = ber.ReadPacket(conn) {
					p.with(func() { p.serveLDAP(conn, request) })
				}
			}()
		}
	}()
	return p
}

// listen gives the issuer a new URL.
func (p *providers) listen(t *testing.T) {
	server := httptest.NewServer(p)
	t.Cleanup(server.Close)
	p.with(func() { p.issuer = server.URL })
}

func (p *providers) with(change func()) {
	p.Lock()
	defer p.Unlock()
	change()
}

func (p *providers) now() (now time.Time) {
	p.with(func() { now = p.time })
	return now
}

// passSecond stands in for a shorter sleep, and keeps the clock's fraction of a second.
func (p *providers) passSecond(time.Duration) { p.with(func() { p.time = p.time.Add(time.Second) }) }

func (p *providers) asked() (n int) {
	p.with(func() { n = p.requests })
	return n
}

func (p *providers) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p.Lock()
	defer p.Unlock()
	p.requests++
	w.Header().Set("Content-Type", "application/json")
	var response any
	switch path := r.URL.Path; {
	case p.down, path == "/userinfo" && p.userInfo == nil:
		w.WriteHeader(http.StatusServiceUnavailable)
	case path == "/keys":
		response = jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: p.key.Public()}}}
	case path == "/userinfo":
		response = p.userInfo
	case path != "/token":
		response = object{"issuer": p.issuer, "jwks_uri": p.issuer + "/keys", "authorization_endpoint": p.issuer + "/auth",
			"token_endpoint": p.issuer + "/token", "userinfo_endpoint": p.issuer + "/userinfo"}
	case oauth2.S256ChallengeFromVerifier(r.FormValue("code_verifier")) == p.authorization.Get("code_challenge"),
		p.refreshToken != "" && r.FormValue("refresh_token") == p.refreshToken:
		claims := object{"iss": p.issuer, "sub": "1", "aud": "console", "exp": p.time.Unix() + 60, "nonce": p.authorization.Get("nonce")}
		maps.Copy(claims, p.claims)
		signer := must(jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: p.key}, nil))
		p.refreshToken = rand.Text()
		response = object{"access_token": "a", "refresh_token": p.refreshToken, "id_token": must(jwt.Signed(signer).Claims(claims).Serialize())}
	default:
		w.WriteHeader(http.StatusBadRequest)
		response = object{"error": "invalid_grant"}
	}
	_ = json.NewEncoder(w).Encode(response)
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// Package oidc judges the tokens of OpenID Connect providers: whether one was signed
// by the provider, is meant for us, and holds now.
//
// Only providers that the operator has named are ever asked, and only under the
// addresses that they have themselves: a token says who issued it, but its bearer cannot
// make the gateway fetch anything else. What is fetched (the discovery document and the
// keys) comes over https, from loopback or with ClientConfig.Unencrypted also over http, is
// bounded, follows no redirect, and is remembered; a key that is not known makes us look
// for new ones twice a minute at most, however many tokens name it.
//
// Signatures are RS256, RS384, RS512, ES256, ES384 or ES512, as on AWS, by a key of that
// kind that the provider publishes. Everything else, "none" and HMAC above all, is refused
// before a key is looked for.
//
// Parsing and signatures are go-jose's. coreos/go-oidc was weighed: its remote keys are
// fetched anew for every unknown key, and it bounds no answer. Client, which signs users in
// to the console, adds x/oauth2.
package oidc

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rsa"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"ashlar/internal/webproxy"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/trust"
)

const (
	// TokenBytesMax bounds a token.
	TokenBytesMax = 20_000
	// keysFor is how long keys are used without another look, retryEvery how often they
	// are looked for at most.
	keysFor    = time.Hour
	retryEvery = 30 * time.Second
	fetchMax   = 5 * time.Second
	// answerBytesMax bounds a document of a provider.
	answerBytesMax = 1 << 20
	// leeway is how far the provider's clock may be ahead.
	leeway     = time.Minute
	rsaBitsMin = 2048
	// googleIssuer is in Google's tokens with or without a scheme.
	googleIssuer = "accounts.google.com"
)

// Verifier judges tokens. It is safe for concurrent use.
type Verifier struct {
	now     func() time.Time
	client  *http.Client
	issuers map[string]*issuer // by URL without a slash at the end
	// unencrypted accepts endpoints with http on other machines.
	unencrypted bool
}

// issuer is one provider and what is known of its keys.
type issuer struct {
	url string
	mu  sync.Mutex // held while it is asked: others wait for the answer
	// guarded by mu:
	keys  []jose.JSONWebKey
	until time.Time // keys need no look before
	tried time.Time
	err   error // of the last look
}

// CheckURL judges the URL of a provider.
func CheckURL(text string) error {
	u, err := url.Parse(text)
	switch {
	case err != nil || u.Host == "" || u.User != nil || u.RawQuery != "" || u.Fragment != "":
		return fmt.Errorf("%q is no URL of a provider: want https://HOST/PATH", text)
	case trust.Private(u):
		return nil
	}
	return fmt.Errorf("%q: a provider is asked over https, or over http on the loopback address", text)
}

// New returns a Verifier of the tokens of these providers, whose URLs CheckURL accepts.
func New(urls []string, now func() time.Time) *Verifier {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.Proxy = webproxy.For
	v := &Verifier{now: now, issuers: map[string]*issuer{}, client: &http.Client{
		Transport:     transport,
		Timeout:       fetchMax,
		CheckRedirect: func(*http.Request, []*http.Request) error { return errors.New("the provider responds with a redirect") },
	}}
	for _, u := range urls {
		v.issuers[trim(u)] = &issuer{url: trim(u)}
	}
	return v
}

func trim(u string) string { return strings.TrimSuffix(u, "/") }

// Allowed reports whether the operator has named a provider.
func (v *Verifier) Allowed(url string) bool { return v.issuers[trim(url)] != nil }

// Token is what a token that was believed says.
type Token struct {
	Subject string
	// Claims are the condition keys of trust policies, in lower case and without the
	// provider's name; see conditionKeys.
	Claims map[string][]string
	// Audience is the first of the token's parties that is among those that were asked for.
	Audience string
	all      map[string]any
}

// algorithms are those that AWS takes.
var algorithms = []jose.SignatureAlgorithm{jose.RS256, jose.RS384, jose.RS512, jose.ES256, jose.ES384, jose.ES512}

func refused(why string) error {
	return s3.E(s3.InvalidIdentityToken, "The token is not valid: "+why+".")
}

var errNoToken = refused("it is no JWT signed with RS256, RS384, RS512, ES256, ES384 or ES512")

// Issuer returns who says to have issued a token, which is not believed yet.
func Issuer(text string) (string, error) {
	if len(text) > TokenBytesMax {
		return "", refused("it is too long")
	}
	t, err := jwt.ParseSigned(text, algorithms)
	if err != nil {
		return "", errNoToken
	}
	var c jwt.Claims
	if err := t.UnsafeClaimsWithoutVerification(&c); err != nil || c.Issuer == "" {
		return "", refused("it names no issuer")
	}
	return c.Issuer, nil
}

// Verify judges a token of a provider for one of the audiences, its client ids. Errors are *s3.Error:
// InvalidIdentityToken, ExpiredTokenException, IDPCommunicationError.
func (v *Verifier) Verify(ctx context.Context, text, provider string, audiences []string) (*Token, error) {
	i := v.issuers[trim(provider)]
	if i == nil {
		return nil, refused("the provider is not among oidc-issuers of the gateway")
	}
	if len(text) > TokenBytesMax {
		return nil, refused("it is too long")
	}
	return v.verify(ctx, text, i, audiences)
}

func (v *Verifier) verify(ctx context.Context, text string, i *issuer, audiences []string) (*Token, error) {
	t, err := jwt.ParseSigned(text, algorithms)
	if err != nil || len(t.Headers) != 1 {
		return nil, errNoToken
	}
	key, err := v.keyOf(ctx, i, t.Headers[0])
	if err != nil {
		return nil, err
	}
	var c claims
	switch err := t.Claims(key, &c); {
	case errors.Is(err, jose.ErrCryptoFailure):
		return nil, refused("its signature does not fit")
	case err != nil:
		return nil, refused("a claim of it cannot be read")
	}
	return v.judge(&c, i.url, audiences)
}

func (v *Verifier) judge(c *claims, issuer string, audiences []string) (*Token, error) {
	now := v.now()
	parties := c.parties()
	at := slices.IndexFunc(parties, func(a string) bool { return slices.Contains(audiences, a) })
	switch {
	case trim(c.Issuer) != issuer && (issuer != "https://"+googleIssuer || c.Issuer != googleIssuer):
		return nil, refused("another issuer is named in it")
	case at < 0:
		return nil, refused(fmt.Sprintf("it is for %q, and not for a client id of the provider", parties))
	case c.Subject == "":
		return nil, refused("it has no subject")
	case c.Expiry == nil:
		return nil, refused("it never expires")
	case !now.Before(c.Expiry.Time()):
		return nil, s3.E(s3.ExpiredTokenException, "Token expired: current date/time must be before the expiration date/time.")
	case c.NotBefore != nil && now.Add(leeway).Before(c.NotBefore.Time()), c.IssuedAt != nil && now.Add(leeway).Before(c.IssuedAt.Time()):
		return nil, refused("it is not valid yet")
	}
	return &Token{Subject: c.Subject, Audience: parties[at], Claims: c.conditionKeys(), all: c.all}, nil
}

// keyOf finds the provider's key that a header names: of the right kind, and one only.
func (v *Verifier) keyOf(ctx context.Context, i *issuer, h jose.Header) (any, error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	now := v.now()
	key := find(i.keys, h)
	if (key == nil || !now.Before(i.until)) && (i.tried.IsZero() || now.Sub(i.tried) >= retryEvery || now.Before(i.tried)) {
		i.tried = now
		keys, err := v.fetch(ctx, i.url)
		if i.err = err; err == nil {
			i.keys, i.until = keys, now.Add(keysFor)
		}
		key = find(i.keys, h)
	}
	switch {
	case i.err != nil && !now.Before(i.until):
		return nil, &s3.Error{Code: s3.IDPCommunicationError, Err: i.err}
	case key == nil:
		return nil, refused("no key of the provider has signed it")
	}
	return key, nil
}

func find(keys []jose.JSONWebKey, h jose.Header) (found any) {
	for _, k := range keys {
		if h.KeyID != "" && k.KeyID != h.KeyID || k.Algorithm != "" && k.Algorithm != h.Algorithm || k.Use != "" && k.Use != "sig" {
			continue
		}
		switch {
		case !fits(k.Key, h.Algorithm):
		case found != nil:
			return nil // it must say which
		default:
			found = k.Key
		}
	}
	return found
}

// fits reports whether a key can have made a signature of an algorithm.
func fits(key any, algorithm string) bool {
	switch pub := key.(type) {
	case *rsa.PublicKey:
		return strings.HasPrefix(algorithm, "RS") && pub.N.BitLen() >= rsaBitsMin
	case *ecdsa.PublicKey:
		curve := map[string]elliptic.Curve{"ES256": elliptic.P256(), "ES384": elliptic.P384(), "ES512": elliptic.P521()}[algorithm]
		return curve != nil && pub.Curve == curve
	}
	return false
}

// discovery is what a provider publishes about itself.
type discovery struct {
	Issuer        string   `json:"issuer"`
	JWKSURI       string   `json:"jwks_uri"`
	Authorization string   `json:"authorization_endpoint"`
	Token         string   `json:"token_endpoint"`
	UserInfo      string   `json:"userinfo_endpoint"`
	Scopes        []string `json:"scopes_supported"`
	AuthMethods   []string `json:"token_endpoint_auth_methods_supported"`
	EntraCloud    string   `json:"cloud_instance_name"` // only Entra ID has it
	until         time.Time
}

func (v *Verifier) discover(ctx context.Context, provider string) (*discovery, error) {
	var doc discovery
	if err := v.document(ctx, provider+"/.well-known/openid-configuration", "", &doc); err != nil {
		return nil, err
	}
	if trim(doc.Issuer) != provider {
		return nil, fmt.Errorf("%s says to be the issuer %q", provider, doc.Issuer)
	}
	return &doc, nil
}

// mayAsk reports whether an endpoint that a provider names is secure enough.
func (v *Verifier) mayAsk(endpoint string) bool {
	u, err := url.Parse(endpoint)
	return err == nil && (trust.Private(u) || v.unencrypted && u.Scheme == "http")
}

// fetch asks a provider for its keys.
func (v *Verifier) fetch(ctx context.Context, provider string) ([]jose.JSONWebKey, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), fetchMax)
	defer cancel()
	doc, err := v.discover(ctx, provider)
	if err != nil {
		return nil, err
	}
	if !v.mayAsk(doc.JWKSURI) {
		return nil, fmt.Errorf("%s has its keys at %q, which is not https", provider, doc.JWKSURI)
	}
	var set struct {
		Keys []map[string]json.RawMessage `json:"keys"`
	}
	if err := v.document(ctx, doc.JWKSURI, "", &set); err != nil {
		return nil, err
	}
	var keys []jose.JSONWebKey
	for _, members := range set.Keys {
		// Certificates beside a key say nothing more; some providers write them in ways that
		// go-jose refuses, and the key with them.
		maps.DeleteFunc(members, func(name string, _ json.RawMessage) bool { return strings.HasPrefix(name, "x5") })
		raw, err := json.Marshal(members)
		var k jose.JSONWebKey
		if err == nil && json.Unmarshal(raw, &k) == nil && k.Valid() && k.IsPublic() { // others are of kinds that we do not take
			keys = append(keys, k)
		}
	}
	return keys, nil
}

func (v *Verifier) document(ctx context.Context, from, accessToken string, into any) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, from, nil)
	if err != nil {
		return err
	}
	if accessToken != "" {
		r.Header.Set("Authorization", "Bearer "+accessToken)
	}
	resp, err := v.client.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", from, resp.Status)
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, answerBytesMax+1))
	if err == nil && len(body) > answerBytesMax {
		err = errors.New("the response is too long")
	}
	if err == nil {
		err = json.Unmarshal(body, into)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", from, err)
	}
	return nil
}

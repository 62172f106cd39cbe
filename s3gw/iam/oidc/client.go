package oidc

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/oauth2"

	"ashlar/s3gw/trust"
)

// ClientConfig describes an application that is registered at a provider.
type ClientConfig struct {
	Issuer, ID, RedirectURL string
	// Secret is called for each request. A public client has an empty secret.
	Secret func() (string, error)
	// Scopes are requested besides openid. If nil, they are the usual ones that the provider has.
	Scopes []string
	Prompt string
	// NameClaim and GroupsClaim are names of claims, or paths such as realm_access.roles.
	NameClaim, GroupsClaim string
	TLS                    *tls.Config
}

// Client signs users in by the authorization code flow with PKCE. It is safe for concurrent use.
type Client struct {
	cfg        ClientConfig
	verifier   *Verifier
	discovered atomic.Pointer[discovery]
}

// NewClient does not contact the provider.
func NewClient(cfg ClientConfig, now func() time.Time) *Client {
	c := &Client{cfg: cfg, verifier: New([]string{cfg.Issuer}, now)}
	c.verifier.client.Transport = &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: cfg.TLS, IdleConnTimeout: time.Minute, MaxIdleConnsPerHost: 8}
	return c
}

// Attempt has the unpredictable values of one sign-in.
type Attempt struct{ State, Nonce, Verifier string }

// User is what the provider says about a person.
type User struct {
	Subject, Name string
	Groups        []string
	RefreshToken  string
}

// ErrGrant says that the provider no longer accepts a code or refresh token.
var ErrGrant = errors.New("the identity provider no longer accepts this sign-in")

// endpoints returns the cached discovery document.
func (c *Client) endpoints(ctx context.Context) (*discovery, error) {
	now := c.verifier.now()
	if doc := c.discovered.Load(); doc != nil && now.Before(doc.until) {
		return doc, nil
	}
	doc, err := c.verifier.discover(ctx, trim(c.cfg.Issuer))
	if err != nil {
		return nil, err
	}
	endpoints := []string{doc.Authorization, doc.Token}
	if doc.UserInfo != "" {
		endpoints = append(endpoints, doc.UserInfo)
	}
	for _, endpoint := range endpoints {
		if u, err := url.Parse(endpoint); err != nil || !trust.Private(u) {
			return nil, fmt.Errorf("%s names the endpoint %q, which is not https", c.cfg.Issuer, endpoint)
		}
	}
	doc.until = now.Add(retryEvery)
	c.discovered.Store(doc)
	return doc, nil
}

func (c *Client) oauth(ctx context.Context) (*oauth2.Config, error) {
	doc, err := c.endpoints(ctx)
	if err != nil {
		return nil, err
	}
	secret, err := c.cfg.Secret()
	if err != nil {
		return nil, err
	}
	// The library's own detection sends a code or refresh token twice, which can revoke it.
	style := oauth2.AuthStyleInHeader
	if secret == "" || doc.AuthMethods != nil && !slices.Contains(doc.AuthMethods, "client_secret_basic") {
		style = oauth2.AuthStyleInParams
	}
	scopes := c.cfg.Scopes
	if scopes == nil {
		scopes = slices.DeleteFunc([]string{"profile", "email", "groups", "offline_access"}, func(s string) bool {
			return doc.Scopes != nil && !slices.Contains(doc.Scopes, s)
		})
	}
	if !slices.Contains(scopes, "openid") {
		scopes = append([]string{"openid"}, scopes...)
	}
	return &oauth2.Config{ClientID: c.cfg.ID, ClientSecret: secret, RedirectURL: c.cfg.RedirectURL, Scopes: scopes,
		Endpoint: oauth2.Endpoint{AuthURL: doc.Authorization, TokenURL: doc.Token, AuthStyle: style}}, nil
}

// AuthorizationURL returns where the browser signs in.
func (c *Client) AuthorizationURL(ctx context.Context, a Attempt) (string, error) {
	cfg, err := c.oauth(ctx)
	if err != nil {
		return "", err
	}
	options := []oauth2.AuthCodeOption{oauth2.S256ChallengeOption(a.Verifier), oauth2.SetAuthURLParam("nonce", a.Nonce)}
	if c.cfg.Prompt != "" {
		options = append(options, oauth2.SetAuthURLParam("prompt", c.cfg.Prompt))
	}
	return cfg.AuthCodeURL(a.State, options...), nil
}

// Exchange redeems the code of an attempt. An invalid ID token gives the errors of Verify.
func (c *Client) Exchange(ctx context.Context, a Attempt, code string) (User, error) {
	cfg, err := c.oauth(ctx)
	if err != nil {
		return User{}, err
	}
	tokens, err := cfg.Exchange(context.WithValue(ctx, oauth2.HTTPClient, c.verifier.client), code, oauth2.VerifierOption(a.Verifier))
	if err != nil {
		return User{}, tokenError(err)
	}
	text, _ := tokens.Extra("id_token").(string)
	id, err := c.verify(ctx, text)
	if err != nil {
		return User{}, err
	}
	if id.all["nonce"] != a.Nonce {
		return User{}, refused("its nonce belongs to another sign-in")
	}
	return c.user(ctx, tokens, id.Subject, id.all)
}

// Refresh asks the provider about a user again. A new refresh token is returned even with an
// error, because the old one may be used up.
func (c *Client) Refresh(ctx context.Context, subject, refreshToken string) (User, error) {
	cfg, err := c.oauth(ctx)
	if err != nil {
		return User{}, err
	}
	tokens, err := cfg.TokenSource(context.WithValue(ctx, oauth2.HTTPClient, c.verifier.client), &oauth2.Token{RefreshToken: refreshToken}).Token()
	if err != nil {
		return User{}, tokenError(err)
	}
	text, _ := tokens.Extra("id_token").(string)
	if text == "" { // it is optional here
		return c.user(ctx, tokens, subject, nil)
	}
	id, err := c.verify(ctx, text)
	if err != nil {
		return User{RefreshToken: tokens.RefreshToken}, err
	}
	return c.user(ctx, tokens, id.Subject, id.all)
}

// tokenError leaves out the response's body, which may repeat a secret.
func tokenError(err error) error {
	e, responded := errors.AsType[*oauth2.RetrieveError](err)
	switch {
	case !responded:
		return err
	case e.ErrorCode == "invalid_grant":
		return ErrGrant
	}
	return fmt.Errorf("the token endpoint responds with status %d and the error %.80q", e.Response.StatusCode, e.ErrorCode)
}

func (c *Client) verify(ctx context.Context, text string) (*Token, error) {
	id, err := c.verifier.Verify(ctx, text, c.cfg.Issuer, []string{c.cfg.ID})
	if err == nil && !slices.Contains(id.Claims["oaud"], c.cfg.ID) { // Verify is content with azp
		return nil, refused("its audience is another client")
	}
	return id, err
}

// user completes the claims of an ID token from the UserInfo endpoint.
func (c *Client) user(ctx context.Context, tokens *oauth2.Token, subject string, all map[string]any) (User, error) {
	u := User{Subject: subject, RefreshToken: tokens.RefreshToken}
	if from := c.discovered.Load().UserInfo; from != "" && (claimAt(all, c.cfg.NameClaim) == nil || claimAt(all, c.cfg.GroupsClaim) == nil) {
		var info claims
		if err := c.verifier.document(ctx, from, tokens.AccessToken, &info); err != nil {
			return u, err
		}
		if info.Subject != subject {
			return u, refused("the provider's UserInfo is about another user")
		}
		maps.Copy(info.all, all)
		all = info.all
	}
	u.Groups = texts(claimAt(all, c.cfg.GroupsClaim))
	if c.cfg.NameClaim != "email" || slices.Equal(texts(all["email_verified"]), []string{"true"}) {
		u.Name, _ = claimAt(all, c.cfg.NameClaim).(string)
	}
	return u, nil
}

func claimAt(all map[string]any, path string) any {
	if value, ok := all[path]; ok {
		return value
	}
	first, rest, _ := strings.Cut(path, ".")
	if inner, ok := all[first].(map[string]any); ok {
		return claimAt(inner, rest)
	}
	return nil
}

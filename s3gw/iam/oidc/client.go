package oidc

import (
	"context"
	"crypto/tls"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/oauth2"

	"ashlar/internal/webproxy"
)

// ResponseMax bounds Exchange and Refresh. It is long, because giving up can lose a refresh token.
const ResponseMax = 30 * time.Second

// offlineAccess is the scope that asks for a refresh token.
const offlineAccess = "offline_access"

// ClientConfig describes an application that is registered at a provider.
type ClientConfig struct {
	Issuer, ID, RedirectURL string
	// Secret is called for each request. A public client has an empty secret.
	Secret func() (string, error)
	// Scopes are requested besides openid. If nil, they are the usual ones that the provider has.
	Scopes []string
	// Prompt, if empty, is what the provider needs to issue a refresh token.
	Prompt string
	// Parameters are added to the authorization request. An empty value leaves one out.
	Parameters map[string]string
	// NameClaim and GroupsClaim are names of claims, or paths such as realm_access.roles.
	NameClaim, GroupsClaim string
	// UnverifiedEmail accepts the claim email without email_verified.
	UnverifiedEmail bool
	// OmitsEmptyGroups says that the provider sends no groups claim for a person without groups.
	OmitsEmptyGroups bool
	// Unencrypted lets an issuer with http have endpoints with http on other machines.
	Unencrypted bool
	TLS         *tls.Config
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
	c.verifier.unencrypted = cfg.Unencrypted && strings.HasPrefix(cfg.Issuer, "http://")
	c.verifier.client.Timeout = 0 // each call has a deadline
	c.verifier.client.Transport = &http.Transport{Proxy: webproxy.For, TLSClientConfig: cfg.TLS, IdleConnTimeout: time.Minute, MaxIdleConnsPerHost: 8}
	return c
}

// Attempt has the unpredictable values of one sign-in.
type Attempt struct {
	State, Nonce, Verifier string
	// Online asks for no refresh token.
	Online bool
}

// Discover fetches the provider's discovery document, unless it is cached.
func (c *Client) Discover(ctx context.Context) error {
	_, err := c.endpoints(ctx)
	return err
}

// endpoints returns the cached discovery document.
func (c *Client) endpoints(ctx context.Context) (*discovery, error) {
	now := c.verifier.now()
	if doc := c.discovered.Load(); doc != nil && now.Before(doc.until) {
		return doc, nil
	}
	ctx, cancel := context.WithTimeout(ctx, fetchMax)
	defer cancel()
	doc, err := c.verifier.discover(ctx, trim(c.cfg.Issuer))
	if err != nil {
		return nil, err
	}
	endpoints := []string{doc.Authorization, doc.Token}
	if doc.UserInfo != "" {
		endpoints = append(endpoints, doc.UserInfo)
	}
	for _, endpoint := range endpoints {
		if !c.verifier.mayAsk(endpoint) {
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
		scopes = slices.DeleteFunc([]string{"profile", "email", "groups", offlineAccess}, func(s string) bool {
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
	if a.Online {
		cfg.Scopes = slices.DeleteFunc(slices.Clone(cfg.Scopes), func(s string) bool { return s == offlineAccess })
	}
	parameters := map[string]string{"prompt": c.cfg.Prompt}
	// OpenID Connect Core, section 11, requires this prompt. Entra ID does not, and with it rejects all
	// who may not consent themselves, although an administrator has consented for them.
	if c.cfg.Prompt == "" && slices.Contains(cfg.Scopes, offlineAccess) && c.discovered.Load().EntraCloud == "" {
		parameters["prompt"] = "consent"
	}
	maps.Copy(parameters, c.cfg.Parameters)
	if a.Online {
		delete(parameters, "access_type") // Google's form of offlineAccess
	}
	options := []oauth2.AuthCodeOption{oauth2.S256ChallengeOption(a.Verifier), oauth2.SetAuthURLParam("nonce", a.Nonce)}
	for name, value := range parameters {
		if value != "" {
			options = append(options, oauth2.SetAuthURLParam(name, value))
		}
	}
	return cfg.AuthCodeURL(a.State, options...), nil
}

// Exchange redeems the code of an attempt. An invalid ID token gives the errors of Verify. If
// only the UserInfo endpoint fails, the result has what the ID token says.
func (c *Client) Exchange(ctx context.Context, a Attempt, code string) (User, error) {
	ctx, cancel := context.WithTimeout(ctx, ResponseMax)
	defer cancel()
	tokens, err := c.redeem(ctx, func(ctx context.Context, cfg *oauth2.Config) (*oauth2.Token, error) {
		return cfg.Exchange(ctx, code, oauth2.VerifierOption(a.Verifier))
	})
	if err != nil {
		return User{}, err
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
	ctx, cancel := context.WithTimeout(ctx, ResponseMax)
	defer cancel()
	tokens, err := c.redeem(ctx, func(ctx context.Context, cfg *oauth2.Config) (*oauth2.Token, error) {
		return cfg.TokenSource(ctx, &oauth2.Token{RefreshToken: refreshToken}).Token()
	})
	if err != nil {
		return User{}, err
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

// redeem sends one request to the token endpoint. Its errors are those of tokenError.
func (c *Client) redeem(ctx context.Context, send func(context.Context, *oauth2.Config) (*oauth2.Token, error)) (*oauth2.Token, error) {
	cfg, err := c.oauth(ctx)
	if err != nil {
		return nil, err
	}
	tokens, err := send(context.WithValue(ctx, oauth2.HTTPClient, c.verifier.client), cfg)
	if err != nil {
		return nil, tokenError(err)
	}
	return tokens, nil
}

func (c *Client) verify(ctx context.Context, text string) (*Token, error) {
	// TokenBytesMax is for strangers' tokens. This one comes from the provider, and may list many groups.
	id, err := c.verifier.verify(ctx, text, c.verifier.issuers[trim(c.cfg.Issuer)], []string{c.cfg.ID})
	if err == nil && !slices.Contains(id.Claims["oaud"], c.cfg.ID) { // Verify is content with azp
		return nil, refused("its audience is another client")
	}
	return id, err
}

package signon

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/iam/oidc"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/trust"
)

// CallbackPath is where the provider sends the browser back to the console.
const CallbackPath = "/sign-in/callback"

const (
	labelDefault         = "single sign-on"
	usernameClaimDefault = "preferred_username"
	groupsClaimDefault   = "groups"
)

// OIDCConfig is [oidc] of gateway.toml; docs/configuration.md describes the keys.
type OIDCConfig struct {
	Issuer           string   `toml:"issuer"`
	ClientID         string   `toml:"client-id"`
	ClientSecretFile string   `toml:"client-secret-file,omitempty"`
	RedirectURL      string   `toml:"redirect-url"`
	CAFile           string   `toml:"ca-file,omitempty"`
	Label            string   `toml:"label,omitempty"`
	Scopes           []string `toml:"scopes,omitempty"`
	Prompt           string   `toml:"prompt,omitempty"`
	UsernameClaim    string   `toml:"username-claim,omitempty"`
	GroupsClaim      string   `toml:"groups-claim,omitempty"`
	Policies         Policies `toml:"policies"`
}

func (c *OIDCConfig) check(report func(string, ...error)) {
	report("oidc.issuer", oidc.CheckURL(c.Issuer))
	if base, found := strings.CutSuffix(c.Issuer, "/.well-known/openid-configuration"); found {
		report("oidc.issuer", fmt.Errorf("this is the discovery document: want %q", base))
	}
	if c.ClientID == "" {
		report("oidc.client-id", errors.New("set the id under which the console is registered at the provider"))
	}
	if u, err := url.Parse(c.RedirectURL); err != nil || !trust.Private(u) || u.Path != CallbackPath || u.RawQuery != "" || u.Fragment != "" {
		report("oidc.redirect-url", errors.New("want https://CONSOLE"+CallbackPath+", or http on loopback"))
	}
	report("oidc.policies", c.Policies.check())
}

func (c *OIDCConfig) open(now func() time.Time) (*oidc.Client, error) {
	roots, err := trust.TLS(c.CAFile)
	if err != nil {
		return nil, fmt.Errorf("oidc.ca-file: %w", err)
	}
	return oidc.NewClient(oidc.ClientConfig{Issuer: c.Issuer, ID: c.ClientID, RedirectURL: c.RedirectURL, Scopes: c.Scopes, Prompt: c.Prompt, TLS: roots,
		Secret:    func() (string, error) { return optionalSecret(c.ClientSecretFile) },
		NameClaim: cmp.Or(c.UsernameClaim, usernameClaimDefault), GroupsClaim: cmp.Or(c.GroupsClaim, groupsClaimDefault)}, now), nil
}

func (c *OIDCConfig) provider() string { return strings.TrimSuffix(c.Issuer, "/") }

// OIDC returns the provider's name for users, and the console's URL that the provider returns to.
// Both are empty if there is no provider.
func (s *Service) OIDC() (label, console string) {
	if s == nil || s.oidc == nil {
		return "", ""
	}
	return cmp.Or(s.cfg.OIDC.Label, labelDefault), strings.TrimSuffix(s.cfg.OIDC.RedirectURL, CallbackPath)
}

// attemptOf derives the values from a secret of the browser, so that strangers fill no table here.
func attemptOf(secret string) oidc.Attempt {
	derive := func(purpose string) string {
		sum := sha256.Sum256([]byte(purpose + " " + secret))
		return base64.RawURLEncoding.EncodeToString(sum[:])
	}
	return oidc.Attempt{State: derive("state"), Nonce: derive("nonce"), Verifier: derive("verifier")}
}

// Start returns the provider's sign-in page. secret is random, and only this browser keeps it.
func (s *Service) Start(ctx context.Context, secret string) (page string, err error) {
	err = s.ask(s.oidcSlots, func() (err error) {
		page, err = s.oidc.AuthorizationURL(ctx, attemptOf(secret))
		return err
	})
	return page, err
}

// Finish signs in the browser that has returned from the provider with a query.
func (s *Service) Finish(ctx context.Context, secret string, query url.Values, t Terms) (Session, error) {
	attempt, c := attemptOf(secret), s.confirmation(s.cfg.OIDC.provider())
	switch {
	case secret == "" || subtle.ConstantTimeCompare([]byte(query.Get("state")), []byte(attempt.State)) != 1:
		return Session{}, s3.E(s3.AccessDenied, "This sign-in has expired, or was not started in this browser (wrong state). Sign in again.")
	case query.Has("iss") && strings.TrimSuffix(query.Get("iss"), "/") != c.Provider:
		return Session{}, s3.E(s3.AccessDenied, "The response comes from another issuer than the configured one.")
	case query.Has("error"):
		return Session{}, s3.E(s3.AccessDenied, fmt.Sprintf("The identity provider responded with %.200q.", strings.TrimSpace(query.Get("error")+" "+query.Get("error_description"))))
	}
	var u oidc.User
	err := s.ask(s.oidcSlots, func() (err error) {
		if u, err = s.oidc.Exchange(ctx, attempt, query.Get("code")); errors.Is(err, oidc.ErrGrant) {
			return s3.E(s3.AccessDenied, "The identity provider rejected the authorization code. Sign in again.")
		}
		return err
	})
	if err != nil {
		return Session{}, err
	}
	if u.RefreshToken == "" {
		s.log.Warn("the identity provider issued no refresh token, so access ends after sign-on.revoke-within", "user", u.Name,
			"remedy", `allow refresh tokens and the scope offline_access for the client; some providers also need prompt = "consent" in [oidc]`)
	}
	c.Subject, c.Name, c.RefreshToken = u.Subject, u.Name, u.RefreshToken
	c.Groups, c.Policies = s.cfg.OIDC.Policies.of(u.Groups)
	s.explain(c, u.Groups)
	return s.begin(ctx, c, t)
}

func (s *Service) recheckOIDC(ctx context.Context, p *directory.Principal, c *directory.Confirmation) error {
	token, err := s.users.RefreshToken(ctx, p)
	if err != nil {
		return err
	}
	u, err := s.oidc.Refresh(ctx, p.External.Subject, token)
	if errors.Is(err, oidc.ErrGrant) {
		return nil
	}
	if c.RefreshToken = u.RefreshToken; err == nil && u.Subject == p.External.Subject {
		c.Groups, c.Policies = s.cfg.OIDC.Policies.of(u.Groups)
	}
	return err
}

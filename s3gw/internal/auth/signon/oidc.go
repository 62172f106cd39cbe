package signon

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/iam/oidc"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/trust"
)

// CallbackPath is where the provider sends the browser back to the console.
const CallbackPath = "/sign-in/callback"

// MinIOCallbackPath serves clients that were registered for MinIO's console.
const MinIOCallbackPath = "/oauth_callback"

// IsCallback reports whether a provider may send the browser back to a path.
func IsCallback(path string) bool { return path == CallbackPath || path == MinIOCallbackPath }

const (
	labelDefault         = "single sign-on"
	usernameClaimDefault = "preferred_username"
	groupsClaimDefault   = "groups"
)

// OIDCConfig is [oidc] of gateway.toml; docs/reference/configuration.md describes the keys.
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

	Parameters           map[string]string `toml:"parameters,omitempty"`
	AllowUnverifiedEmail bool              `toml:"allow-unverified-email,omitempty"`
	OmitsEmptyGroups     bool              `toml:"omits-empty-groups,omitempty"`
	MinIOPolicies        bool              `toml:"minio-policies,omitempty"`
	Unencrypted          bool              `toml:"unencrypted,omitempty"`
}

// ownParameters are those that the flow depends on, or that other keys set.
var ownParameters = []string{"client_id", "code_challenge", "code_challenge_method", "nonce", "redirect_uri", "request", "request_uri", "response_mode", "response_type", "scope", "state"}

// entraForAllTenants matches the addresses of Entra ID that are no issuer: each tenant is its own.
var entraForAllTenants = regexp.MustCompile(`^https://login\.microsoftonline\.com/(common|organizations|consumers)(/|$)`)

func (c *OIDCConfig) check(report func(string, ...error)) {
	report("oidc.issuer", oidc.CheckURL(c.asChecked(c.Issuer)))
	if base, found := strings.CutSuffix(c.Issuer, "/.well-known/openid-configuration"); found {
		report("oidc.issuer", fmt.Errorf("this is the discovery document: want %q", base))
	}
	if entraForAllTenants.MatchString(c.Issuer) {
		report("oidc.issuer", errors.New("name your tenant by its id: want https://login.microsoftonline.com/TENANT-ID/v2.0"))
	}
	for _, name := range slices.Sorted(maps.Keys(c.Parameters)) {
		if name == "" || slices.Contains(ownParameters, name) {
			report("oidc.parameters", fmt.Errorf("the parameter %q cannot be set here: remove it", name))
		}
	}
	if c.ClientID == "" {
		report("oidc.client-id", errors.New("set the id under which the console is registered at the provider"))
	}
	if u, err := url.Parse(c.asChecked(c.RedirectURL)); err != nil || !trust.Private(u) || !IsCallback(u.Path) || u.RawQuery != "" || u.Fragment != "" {
		report("oidc.redirect-url", errors.New("want https://CONSOLE"+CallbackPath+", or http on loopback"))
	}
	if !c.claimNamesPolicies() {
		report("oidc.policies", c.Policies.check())
	}
}

// asChecked lets a URL with http pass the checks of one with https, if the operator has allowed that.
func (c *OIDCConfig) asChecked(address string) string {
	if rest, ok := strings.CutPrefix(address, "http://"); ok && c.Unencrypted {
		return "https://" + rest
	}
	return address
}

func (c *OIDCConfig) open(now func() time.Time) (*oidc.Client, error) {
	roots, err := trust.TLS(c.CAFile)
	if err != nil {
		return nil, fmt.Errorf("oidc.ca-file: %w", err)
	}
	return oidc.NewClient(oidc.ClientConfig{Issuer: c.Issuer, ID: c.ClientID, RedirectURL: c.RedirectURL, Scopes: c.Scopes, Prompt: c.Prompt, TLS: roots,
		Parameters: c.Parameters, UnverifiedEmail: c.AllowUnverifiedEmail, OmitsEmptyGroups: c.OmitsEmptyGroups, Unencrypted: c.Unencrypted,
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
	return cmp.Or(s.cfg.OIDC.Label, labelDefault), strings.TrimSuffix(strings.TrimSuffix(s.cfg.OIDC.RedirectURL, CallbackPath), MinIOCallbackPath)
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
	case strings.HasPrefix(query.Get("state"), testState):
		return Session{}, errTestOnly
	case secret == "":
		return Session{}, errState
	}
	if err := s.cfg.OIDC.checkResponse(attempt, query); err != nil {
		return Session{}, err
	}
	var u oidc.User
	err := s.ask(s.oidcSlots, func() (err error) {
		if u, err = s.oidc.Exchange(ctx, attempt, query.Get("code")); errors.Is(err, oidc.ErrGrant) {
			return s3.E(s3.AccessDenied, "The identity provider rejected the authorization code. Sign in again.")
		}
		return err
	})
	c.Subject, c.RefreshToken = u.Subject, u.RefreshToken
	var result Session
	if err == nil {
		result, err = s.admit(ctx, u, c, t)
	}
	if a, _ := s.account(); err != nil && a != nil && c.RefreshToken != "" {
		if err := s.users.KeepRefreshToken(context.WithoutCancel(ctx), a, c); err != nil {
			s.log.Warn("the refresh token of a failed sign-in cannot be stored", "subject", c.Subject, "error", err)
		}
	}
	return result, err
}

var errState = s3.E(s3.AccessDenied, "This sign-in has expired, or was not started in this browser (wrong state). Sign in again.")

// checkResponse checks the query with which the provider has sent a browser back.
func (c *OIDCConfig) checkResponse(attempt oidc.Attempt, query url.Values) error {
	switch {
	case subtle.ConstantTimeCompare([]byte(query.Get("state")), []byte(attempt.State)) != 1:
		return errState
	case query.Has("iss") && strings.TrimSuffix(query.Get("iss"), "/") != c.provider():
		return s3.E(s3.AccessDenied, "The response comes from another issuer than the configured one.")
	case query.Has("error"):
		return s3.E(s3.AccessDenied, fmt.Sprintf("The identity provider responded with %.200q.", strings.TrimSpace(query.Get("error")+" "+query.Get("error_description"))))
	}
	return nil
}

// apply adds the person's name, groups and policies to a confirmation.
func (c *OIDCConfig) apply(u oidc.User, to *directory.Confirmation) {
	to.Name = u.Name
	if c.claimNamesPolicies() {
		to.Groups, to.Policies = policiesNamedBy(u.Groups), policiesNamedBy(u.Groups)
	} else {
		to.OtherGroups = c.Policies.unlistedHashes(u.Groups)
		to.Groups, to.Policies = c.Policies.of(u.Groups)
	}
	if len(to.Policies) == 0 {
		to.Unclear = u.GroupsProblem
	}
}

// claimsProblem says why claims that apply has read allow no sign-in, if that needs more
// explanation than "no group".
func claimsProblem(u oidc.User, c directory.Confirmation) string {
	switch {
	case u.NameProblem != "":
		return "You cannot sign in, because " + u.NameProblem + "."
	case c.Unclear != "":
		return unclearMessage(c)
	}
	return ""
}

const noRefreshTokenRemedy = `allow refresh tokens and the scope offline_access for the client; Google needs parameters = { access_type = "offline" } in [oidc]`

// admit begins the session of a person whom the provider has authenticated.
func (s *Service) admit(ctx context.Context, u oidc.User, c directory.Confirmation, t Terms) (Session, error) {
	s.cfg.OIDC.apply(u, &c)
	if err := s.resolvePolicies(ctx, u, &c); err != nil {
		return Session{User: c.Name}, err
	}
	s.explain(c, u.Groups)
	if problem := claimsProblem(u, c); problem != "" {
		return Session{User: c.Name}, s3.E(s3.AccessDenied, problem)
	}
	if err := s.doubtRename(ctx, nil, &c); err != nil {
		return Session{User: c.Name}, err
	}
	if u.RefreshToken == "" {
		s.log.Warn("the identity provider issued no refresh token, so access ends after sign-on.revoke-within", "user", u.Name, "remedy", noRefreshTokenRemedy)
	}
	return s.begin(ctx, c, t)
}

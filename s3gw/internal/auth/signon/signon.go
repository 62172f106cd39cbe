// Package signon signs users in through an OpenID Connect provider or an LDAP directory.
//
// A sign-in maps the person's groups to policies, stores an external user in package directory,
// and returns temporary credentials. That user's credentials work for Config.RevokeWithin. A job
// asks the provider again at Config.CheckEvery, by a search or with a refresh token, and extends
// or ends that time. No S3 request waits for a provider.
//
// The console and STS call the package, which knows neither cookies nor forms. Errors of a
// sign-in are *s3.Error, with a message for the user.
package signon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"ashlar/s3gw/audit"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/iam/oidc"
	"ashlar/s3gw/iam/session"
	"ashlar/s3gw/s3"
)

// signInsMax bounds the sign-ins that wait for one provider. Anybody can start one.
const signInsMax = 64

// Providers is a configuration whose files could be read.
type Providers struct {
	cfg  Config
	now  func() time.Time
	oidc *oidc.Client
	ldap *ldapClient
}

// Tables names the tables of gateway.toml that declare the providers. p may be nil.
func (p *Providers) Tables() (tables []string) {
	if p != nil && p.cfg.OIDC != nil {
		tables = append(tables, "[oidc] with the issuer "+p.cfg.OIDC.Issuer)
	}
	if p != nil && p.cfg.LDAP != nil {
		tables = append(tables, "[ldap]")
	}
	return tables
}

// Open contacts no provider: the gateway must start while they are down. cfg has passed Check.
// The result is nil if it has no provider.
func Open(cfg Config, now func() time.Time) (p *Providers, err error) {
	if cfg.OIDC == nil && cfg.LDAP == nil {
		return nil, nil
	}
	p = &Providers{cfg: cfg.withDefaults(), now: now}
	if cfg.OIDC != nil {
		p.oidc, err = cfg.OIDC.open(now)
	}
	if cfg.LDAP != nil && err == nil {
		p.ldap, err = cfg.LDAP.open(now)
	}
	return p, err
}

// Service is safe for concurrent use. A nil Service has no provider.
type Service struct {
	*Providers
	users                        *directory.Directory
	log                          *slog.Logger
	oidcSlots, ldapSlots         slots
	findPolicy, findStoredPolicy FindPolicy
	// change is the request that signs in with a password, if it is audited.
	change *audit.Change
}

// New returns a Service that keeps its users in a directory.
func New(p *Providers, users *directory.Directory, log *slog.Logger) *Service {
	return &Service{Providers: p, users: users, log: log, oidcSlots: make(slots, signInsMax), ldapSlots: make(slots, signInsMax)}
}

// Audited returns a view of s whose Password names the user and the session in the record of a change.
func (s *Service) Audited(change *audit.Change) *Service {
	if s == nil {
		return nil
	}
	view := *s
	view.users, view.change = s.users.Audited(change), change
	return &view
}

// Terms are what the caller asks of a session.
type Terms struct {
	Lifetime time.Duration
	// Policy, if not empty, limits the session.
	Policy string
}

// Session is the result of a sign-in. User is also set after an error, if it is known.
type Session struct {
	session.Credentials
	User    string
	Expires time.Time
}

func (s *Service) account() (*iam.Account, error) {
	a := s.users.Operator()
	if s.cfg.Account != "" {
		a = s.users.AccountByID(s.cfg.Account)
	}
	if a == nil {
		return nil, s3.E(s3.ServiceUnavailable, fmt.Sprintf("There is no account with the id %q. An administrator must correct sign-on.account in gateway.toml.", s.cfg.Account))
	}
	return a, nil
}

// confirmation is called before the provider is asked.
func (s *Service) confirmation(provider string) directory.Confirmation {
	return directory.Confirmation{Provider: provider, Asked: s.now(), ValidFor: s.cfg.RevokeWithin, KeyLifetime: s.cfg.KeyLifetime}
}

func (s *Service) begin(ctx context.Context, c directory.Confirmation, t Terms) (Session, error) {
	now := s.now()
	result := Session{User: c.Name, Expires: now.Add(min(t.Lifetime, s.cfg.KeyLifetime))}
	claims := session.Claims{Issued: now.Unix(), Expires: result.Expires.Unix()}
	a, err := s.account()
	if err == nil {
		err = s.users.Scope(ctx, a, &claims, t.Policy, nil)
	}
	if err == nil {
		var user string
		user, result.Credentials, err = s.users.SignOnUser(ctx, a, c, claims)
		result.User = cmp.Or(user, c.Name)
	}
	if err == nil {
		actor := iam.ARN(a, "user", directory.ExternalPath, result.User)
		s.change.Amend(func(r *audit.Record) { r.Actor, r.Account = actor, a.ID })
		s.change.Note("AccessKeyId", result.AccessKey)
	} else if c.Unclear != "" && s3.Classify(err).Code == s3.AccessDenied {
		err = s3.E(s3.AccessDenied, unclearMessage(c))
	} else if s3.Classify(err).Code == s3.ReadOnlySite {
		err = s3.E(s3.ReadOnlySite, "This site is a read-only standby. Sign on at the primary site: its credentials and access keys work here too.")
	}
	return result, err
}

type slots chan struct{}

// ask calls a provider for a sign-in. The cause of an outage is logged, not shown to a stranger.
func (s *Service) ask(in slots, call func() error) error {
	select {
	case in <- struct{}{}:
		defer func() { <-in }()
	default:
		return s3.E(s3.ServiceUnavailable, "Too many sign-ins are waiting for the identity provider. Try again.")
	}
	err := call()
	if e, rejected := errors.AsType[*s3.Error](err); err == nil || rejected && e.Code != s3.IDPCommunicationError {
		return err
	}
	s.log.Warn("the identity provider cannot be used", "error", err)
	return s3.E(s3.ServiceUnavailable, "The identity provider cannot be used now; the gateway's log has the cause. The root key and local users still work.")
}

// explain shows the administrator how the provider spells the groups of somebody without access.
func (s *Service) explain(c directory.Confirmation, groups []string) {
	const shownMax = 50
	if len(c.Policies) == 0 {
		s.log.Info("no group of the user has a policy", "user", c.Name, "groups", fmt.Sprintf("%.200q", groups[:min(len(groups), shownMax)]))
	}
}

// unclearMessage tells a person why the provider's response allows no sign-in.
func unclearMessage(c directory.Confirmation) string {
	return "None of your groups has access, as far as is known: " + c.Unclear + "."
}

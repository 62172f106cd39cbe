package s3gw

import (
	"context"
	"errors"
	"fmt"
	"time"

	"ashlar/s3gw/internal/auth/signon"
)

// SignOnConfig is [sign-on] of gateway.toml, which applies to [oidc] and [ldap].
type SignOnConfig struct {
	// Account is the id of the users' account; that of the root key if empty.
	Account string `toml:"account,omitempty"`
	// The provider is asked about each user at CheckEvery. Without a confirmation for
	// RevokeWithin, the user's credentials stop working.
	CheckEvery   Duration `toml:"check-every,omitempty"`
	RevokeWithin Duration `toml:"revoke-within,omitempty"`
	// KeyLifetime is when a new access key of such a user expires.
	KeyLifetime Duration `toml:"key-lifetime,omitempty"`
}

func (c *Config) signOn() signon.Config {
	all := signon.Config{OIDC: c.OIDC, LDAP: c.LDAP}
	if s := c.SignOn; s != nil {
		all.Account, all.CheckEvery, all.RevokeWithin, all.KeyLifetime = s.Account, time.Duration(s.CheckEvery), time.Duration(s.RevokeWithin), time.Duration(s.KeyLifetime)
	}
	return all
}

func (c *Config) checkSignOn(report func(key string, errs ...error)) {
	if c.SignOn != nil && c.OIDC == nil && c.LDAP == nil {
		report("sign-on", errors.New("has no effect without [oidc] or [ldap]"))
	}
	c.signOn().Check(report)
}

func (c *Config) openSignOn() (*signon.Providers, error) {
	providers, err := signon.Open(c.signOn(), time.Now)
	return providers, invalid("", err)
}

// SignOnReport is what an identity provider says about a person, and what a sign-in would make of it.
type SignOnReport = signon.Report

// TestLDAP looks a name up in the directory as a sign-in does. It needs no cluster, and changes nothing.
func (c *Config) TestLDAP(ctx context.Context, login string) (SignOnReport, error) {
	if c.LDAP == nil {
		return SignOnReport{}, invalid("", errors.New("there is no [ldap] table"))
	}
	providers, err := c.openCheckedSignOn()
	if err != nil {
		return SignOnReport{}, err
	}
	return providers.TestLDAP(ctx, login)
}

// TestOIDC reports what a sign-in at the OpenID Connect provider yields. It needs no cluster. visit
// has somebody sign in at a page, and returns the address that the browser was sent back to. With
// refresh, a periodic check is tried too.
func (c *Config) TestOIDC(ctx context.Context, refresh bool, visit func(page string) (string, error)) (SignOnReport, error) {
	if c.OIDC == nil {
		return SignOnReport{}, invalid("", errors.New("there is no [oidc] table: to test [ldap], give a user's name"))
	}
	providers, err := c.openCheckedSignOn()
	if err != nil {
		return SignOnReport{}, err
	}
	return providers.TestOIDC(ctx, refresh, visit)
}

// openCheckedSignOn is openSignOn for a configuration that Check has not seen.
func (c *Config) openCheckedSignOn() (*signon.Providers, error) {
	var problems []error
	c.checkSignOn(func(key string, errs ...error) {
		if err := errors.Join(errs...); err != nil {
			problems = append(problems, fmt.Errorf("%s: %w", key, err))
		}
	})
	if len(problems) > 0 {
		return nil, invalid("", errors.Join(problems...))
	}
	return c.openSignOn()
}

package s3gw

import (
	"errors"
	"time"

	"ashlar/s3gw/internal/signon"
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

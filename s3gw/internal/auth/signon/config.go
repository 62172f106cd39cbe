package signon

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"ashlar/s3gw/textfile"
)

// The defaults of Config.
const (
	checkEveryDefault   = 5 * time.Minute
	revokeWithinDefault = 30 * time.Minute
	keyLifetimeDefault  = 90 * 24 * time.Hour
)

// Config has the tables [sign-on], [oidc] and [ldap] of gateway.toml. A zero field gets the default.
type Config struct {
	// Account is the id of the users' account.
	Account                               string
	CheckEvery, RevokeWithin, KeyLifetime time.Duration
	OIDC                                  *OIDCConfig
	LDAP                                  *LDAPConfig
}

func (c Config) withDefaults() Config {
	c.RevokeWithin = cmp.Or(c.RevokeWithin, revokeWithinDefault)
	c.CheckEvery = cmp.Or(c.CheckEvery, min(checkEveryDefault, c.RevokeWithin/3))
	c.KeyLifetime = cmp.Or(c.KeyLifetime, keyLifetimeDefault)
	return c
}

// Check passes each problem with its key to report, which must ignore nil. It opens no file.
func (c Config) Check(report func(key string, errs ...error)) {
	switch c = c.withDefaults(); {
	case c.RevokeWithin < 3*time.Second || c.RevokeWithin/3 < c.CheckEvery:
		report("sign-on.revoke-within", errors.New("must be at least 3s and three times check-every, so that one late check locks nobody out"))
	case c.CheckEvery < time.Second:
		report("sign-on.check-every", errors.New("must be at least 1s"))
	}
	if c.KeyLifetime < time.Hour {
		report("sign-on.key-lifetime", errors.New("must be at least 1h"))
	}
	if c.OIDC != nil {
		c.OIDC.check(report)
	}
	if c.LDAP != nil {
		c.LDAP.check(report)
	}
}

// Policies has the names of managed policies for each group of a provider.
type Policies map[string][]string

func (p Policies) check() error {
	if len(p) == 0 {
		return errors.New(`nobody could sign in: add a line such as "GROUP" = ["AmazonS3ReadOnlyAccess"]`)
	}
	for group, names := range p {
		if group == "" || len(names) == 0 || slices.Contains(names, "") {
			return fmt.Errorf("the group %q needs a name and at least one policy", group)
		}
	}
	return nil
}

// of returns the groups that have policies, and those policies.
func (p Policies) of(all []string) (groups, policies []string) {
	for _, group := range all {
		if names := p[group]; names != nil {
			groups, policies = append(groups, group), append(policies, names...)
		}
	}
	slices.Sort(groups)
	slices.Sort(policies)
	return slices.Compact(groups), slices.Compact(policies)
}

// optionalSecret is called for each use, so that a secret can be rotated without a restart.
func optionalSecret(file string) (string, error) {
	if file == "" {
		return "", nil
	}
	return textfile.Secret(file)
}

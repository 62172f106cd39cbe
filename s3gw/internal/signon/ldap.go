package signon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/go-ldap/ldap/v3"

	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/trust"
)

const (
	// ldapProvider is no URL: an entry's id is the same at every replica.
	ldapProvider                    = "ldap"
	usernameAttributeDefault        = "uid"
	loginBytesMax, passwordBytesMax = 256, 1024
)

// LDAPConfig is [ldap] of gateway.toml; docs/configuration.md describes the keys.
type LDAPConfig struct {
	URLs              []string `toml:"urls"`
	CAFile            string   `toml:"ca-file,omitempty"`
	BindDN            string   `toml:"bind-dn,omitempty"`
	BindPasswordFile  string   `toml:"bind-password-file,omitempty"`
	UserBase          string   `toml:"user-base"`
	UserFilter        string   `toml:"user-filter,omitempty"`
	UsernameAttribute string   `toml:"username-attribute,omitempty"`
	GroupBase         string   `toml:"group-base,omitempty"`
	GroupFilter       string   `toml:"group-filter,omitempty"`
	Policies          Policies `toml:"policies"`
}

func (c *LDAPConfig) nameAttribute() string {
	return cmp.Or(c.UsernameAttribute, usernameAttributeDefault)
}

func (c *LDAPConfig) userFilter(login string) string {
	return fill(cmp.Or(c.UserFilter, "("+c.nameAttribute()+"={username})"), login, "")
}

func (c *LDAPConfig) groupFilter(name, dn string) string {
	return fill(cmp.Or(c.GroupFilter, "(|(member={dn})(uniqueMember={dn})(memberUid={username}))"), name, dn)
}

func fill(filter, username, dn string) string {
	return strings.NewReplacer("{username}", ldap.EscapeFilter(username), "{dn}", ldap.EscapeFilter(dn)).Replace(filter)
}

func (c *LDAPConfig) check(report func(string, ...error)) {
	if len(c.URLs) == 0 {
		report("ldap.urls", errors.New(`list the servers, such as ["ldaps://ldap.example.com"]`))
	}
	for _, text := range c.URLs {
		if u, err := url.Parse(text); err != nil || ldapPorts[u.Scheme] == "" || u.Hostname() == "" || u.User != nil || len(u.Path) > 1 {
			report("ldap.urls", errors.New("want ldaps://HOST or, for StartTLS, ldap://HOST"))
		}
	}
	if (c.BindDN == "") != (c.BindPasswordFile == "") {
		report("ldap.bind-dn", errors.New("set both bind-dn and bind-password-file, or neither"))
	}
	report("ldap.user-base", checkDN(c.UserBase))
	report("ldap.user-filter", checkFilter(c.userFilter("a"), c.userFilter("b"), "{username}"))
	if c.GroupBase != "" || c.GroupFilter != "" {
		report("ldap.group-base", checkDN(c.GroupBase))
		report("ldap.group-filter", checkFilter(c.groupFilter("a", "a"), c.groupFilter("b", "b"), "{dn} or {username}"))
	}
	report("ldap.policies", c.Policies.check())
	for group := range c.Policies {
		report("ldap.policies", checkDN(group))
	}
}

// checkFilter is given the filter for two users.
func checkFilter(one, other, placeholder string) error {
	if one == other {
		return fmt.Errorf("is the same for every user: it must contain %s", placeholder)
	}
	_, err := ldap.CompileFilter(one)
	return err
}

func checkDN(text string) error {
	if normalDN(text) == "" {
		return fmt.Errorf("%q is not a distinguished name: want one such as ou=staff,dc=example,dc=com", text)
	}
	return nil
}

// normalDN returns the form in which names are compared, or "" for an invalid one.
func normalDN(text string) string {
	dn, err := ldap.ParseDN(text)
	if err != nil {
		return ""
	}
	return strings.ToLower(dn.String()) // which escapes all but ASCII, so no other letter folds into it
}

func (c *LDAPConfig) open(now func() time.Time) (*ldapClient, error) {
	roots, err := trust.TLS(c.CAFile)
	if err != nil {
		return nil, fmt.Errorf("ldap.ca-file: %w", err)
	}
	client := &ldapClient{LDAPConfig: c, roots: roots, now: now, byDN: Policies{}}
	for group, names := range c.Policies {
		dn := normalDN(group)
		client.byDN[dn] = append(client.byDN[dn], names...)
	}
	return client, nil
}

// HasLDAP reports whether users can sign in with a password.
func (s *Service) HasLDAP() bool { return s != nil && s.ldap != nil }

// errPassword does not tell whether the user exists.
var errPassword = s3.E(s3.AccessDenied, "The user name or password is incorrect.")

// Password signs a user of the directory in.
func (s *Service) Password(ctx context.Context, login, password string, t Terms) (Session, error) {
	switch {
	case !s.HasLDAP():
		return Session{}, s3.E(s3.InvalidRequest, "This gateway has no [ldap] table in gateway.toml.")
	case login == "" || len(login) > loginBytesMax || !utf8.ValidString(login) || strings.ContainsAny(login, `*()\`) || strings.ContainsFunc(login, unicode.IsControl):
		return Session{}, s3.E(s3.AccessDenied, fmt.Sprintf(`A user name has 1 to %d bytes, without * ( ) \ and control characters.`, loginBytesMax))
	case password == "" || len(password) > passwordBytesMax || strings.Contains(password, "\x00"):
		return Session{}, errPassword // a bind without a password is anonymous, and can succeed
	}
	c := s.confirmation(ldapProvider)
	var u *ldapUser
	err := s.ask(s.ldapSlots, func() (err error) {
		u, err = s.ldap.authenticate(ctx, login, password)
		return err
	})
	if u == nil { // an unknown name is not reported: it may be a password in the wrong field
		return Session{}, err
	}
	if err != nil {
		return Session{User: u.name}, err
	}
	c.Subject, c.Login, c.Name = u.id, login, u.name
	c.Groups, c.Policies = s.ldap.byDN.of(u.groups)
	s.explain(c, u.groups)
	return s.begin(ctx, c, t)
}

func (s *Service) recheckLDAP(ctx context.Context, p *directory.Principal, c *directory.Confirmation) error {
	return s.ldap.connected(ctx, func(conn *ldap.Conn) error {
		u, err := s.ldap.find(conn, p.External.Login)
		if u != nil && u.id == p.External.Subject {
			c.Groups, c.Policies = s.ldap.byDN.of(u.groups)
		}
		return err
	})
}

package signon

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/go-ldap/ldap/v3"

	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/internal/auth/signonindex"
	"ashlar/s3gw/s3"
)

const (
	ldapProvider                    = signonindex.LDAP
	loginBytesMax, passwordBytesMax = 256, 1024
)

// HasLDAP reports whether users can sign in with a password.
func (s *Service) HasLDAP() bool { return s != nil && s.ldap != nil }

var (
	// errPassword does not tell whether the user exists.
	errPassword = s3.E(s3.AccessDenied, "The user name or password is incorrect.")
	errLogin    = s3.E(s3.AccessDenied, fmt.Sprintf(`A user name has 1 to %d bytes, without * ( ) and control characters, and with \ only as in DOMAIN\name.`, loginBytesMax))
)

func validLogin(login string) bool {
	parts := strings.Split(login, `\`)
	return len(parts) <= 2 && !slices.Contains(parts, "") && len(login) <= loginBytesMax && utf8.ValidString(login) &&
		!strings.ContainsAny(login, "*()") && !strings.ContainsFunc(login, unicode.IsControl)
}

// Password signs a user of the directory in.
func (s *Service) Password(ctx context.Context, login, password string, t Terms) (Session, error) {
	switch {
	case !s.HasLDAP():
		return Session{}, s3.E(s3.InvalidRequest, "This gateway has no [ldap] table in gateway.toml.")
	case !validLogin(login):
		return Session{}, errLogin
	case password == "" || len(password) > passwordBytesMax || strings.Contains(password, "\x00"):
		return Session{}, errPassword // a bind without a password is anonymous, and can succeed
	}
	c := s.confirmation(ldapProvider)
	var u *ldapUser
	err := s.ask(s.ldapSlots, func() error {
		return s.ldap.connected(ctx, func(in searcher) (err error) {
			if u, err = in.byLogin(login); u == nil {
				return cmp.Or[error](err, errPassword)
			}
			return s.authenticate(in, u, password)
		})
	})
	if u == nil { // an unknown name is not reported: it may be a password in the wrong field
		return Session{}, err
	}
	s.ldap.confirm(&c, u)
	if err == nil && len(c.Policies) == 0 {
		s.explain(c, u.groups)
		err = s.checkLeaver(ctx, &c)
	} else if err == nil {
		err = s.ask(s.ldapSlots, func() error { return s.keepDenials(ctx, u, &c) })
	}
	if err != nil {
		return Session{User: u.recordedName()}, err
	}
	return s.begin(ctx, c, t)
}

// authenticate reads the groups first, because the bind ends the service account's.
func (s *Service) authenticate(in searcher, u *ldapUser, password string) error {
	if attribute := u.disabledBy(s.now()); attribute != "" {
		s.log.Info("the directory has disabled the user", "user", u.recordedName(), "attribute", attribute)
		return errPassword
	}
	if err := in.readGroups(u); err != nil {
		return err
	}
	err := in.conn.Bind(u.DN, password)
	if ldap.IsErrorAnyOf(err, ldap.LDAPResultInvalidCredentials, ldap.LDAPResultInappropriateAuthentication,
		ldap.LDAPResultConstraintViolation, ldap.LDAPResultUnwillingToPerform) {
		return errPassword
	}
	return err
}

// recordedName names the person of a rejected sign-in: of several names, by the one that was typed.
func (u *ldapUser) recordedName() string {
	name := u.name()
	if at := indexFold(u.names, u.login); at >= 0 {
		name = u.names[at]
	}
	if user, err := directory.ExternalName(name); err == nil {
		return user
	}
	return u.DN
}

// confirm fills in what the entry says.
func (c *ldapClient) confirm(into *directory.Confirmation, u *ldapUser) {
	into.Subject, into.Login, into.DN, into.Name, into.Aliases = u.subject(), u.login, u.DN, u.name(), u.names
	into.DNSubject = normalDN(u.DN)
	into.Groups, into.Policies = c.byDN.of(u.groups)
}

// checkLeaver lets the rules of the periodic check decide whether a sign-in without a group
// removes the person's user.
func (s *Service) checkLeaver(ctx context.Context, c *directory.Confirmation) error {
	p, err := s.userOf(ctx, c)
	if p == nil {
		return err
	}
	return s.ask(s.ldapSlots, func() error { return s.recheckLDAP(ctx, p, c) })
}

// userOf returns the person's user if it has groups, or else nil.
func (s *Service) userOf(ctx context.Context, c *directory.Confirmation) (*directory.Principal, error) {
	a, err := s.account()
	if err != nil {
		return nil, err
	}
	users, err := s.users.ExternalUsersFor(ctx, a, *c)
	for _, p := range users {
		if e := p.External; e.Provider == c.Provider && e.Subject == c.Subject && len(e.Groups) > 0 {
			return p, nil
		}
	}
	return nil, err
}

func (s *Service) recheckLDAP(ctx context.Context, p *directory.Principal, c *directory.Confirmation) error {
	var u *ldapUser
	e := p.External
	err := s.ldap.connected(ctx, func(in searcher) (err error) {
		if u, err = s.findAgain(in, e, c); u == nil || len(c.Policies) > 0 || len(e.Groups) == 0 {
			return err
		}
		if c.Unclear, err = in.doubt(p, c); c.Unclear == "" && err == nil { // a group may have returned just now
			u, err = s.findAgain(in, e, c)
		}
		return err
	})
	if err != nil || len(c.Policies) == 0 {
		return err
	}
	return s.keepDenials(ctx, u, c)
}

// doubt returns why a person who is in none of the user's groups may not have left them.
func (s searcher) doubt(p *directory.Principal, c *directory.Confirmation) (reason string, err error) {
	e := p.External
	// A group that is gone may only have been renamed or moved.
	missing, err := s.missingGroups(func(dn string) bool { return slices.Contains(e.Groups, dn) })
	if len(missing) > 0 {
		return "the directory has no group " + missing[0], nil
	}
	formerDN := cmp.Or(e.Dn, c.DN)
	renamed := formerDN != c.DN || indexFold(c.Aliases, p.Name) < 0
	if err != nil || !renamed && s.GroupBase != "" {
		return "", err
	}
	// Not every server updates the groups of an entry that is renamed or moved. And a memberOf that
	// bind-dn may not read looks like an empty one.
	for group := range s.Policies {
		if !slices.Contains(e.Groups, normalDN(group)) {
			continue
		}
		switch listed, err := s.matches(group, s.groupFilter(formerDN, p.Name)); {
		case err != nil:
			return "", err
		case listed && renamed:
			return "the group " + group + " lists the person by a former name", nil
		case listed:
			return "the group " + group + " lists the person, but bind-dn does not see it in memberOf", nil
		}
	}
	return "", nil
}

// findAgain fills in c. It returns nil unless the person still has an enabled entry.
func (s *Service) findAgain(in searcher, e *directory.External, c *directory.Confirmation) (u *ldapUser, err error) {
	if u, c.Unclear, err = in.bySubject(e.Subject, e.Login); u == nil || u.disabledBy(s.now()) != "" {
		return nil, err
	}
	if err := in.readGroups(u); err != nil {
		return nil, err
	}
	s.ldap.confirm(c, u)
	return u, nil
}

// TestLDAP looks a name up as a sign-in does. It tries no password and changes nothing. There must be a directory.
func (p *Providers) TestLDAP(ctx context.Context, login string) (r Report, err error) {
	if !validLogin(login) {
		return r, errLogin
	}
	err = p.ldap.connected(ctx, func(in searcher) error {
		u, err := in.byLogin(login)
		if u == nil {
			r = Report{Provider: ldapProvider, Problem: fmt.Sprintf("no entry that bind-dn can read below %s matches %s", in.UserBase, in.userFilter(login))}
			return err
		}
		if err := in.readGroups(u); err != nil {
			return err
		}
		c := directory.Confirmation{Provider: ldapProvider}
		p.ldap.confirm(&c, u)
		r = newReport(c, u.attributes(), u.groups)
		if attribute := u.disabledBy(p.now()); attribute != "" {
			r.Problem = attribute + " disables the entry"
		}
		r.Warnings, err = in.warnings(u)
		return err
	})
	return r, err
}

func (s searcher) warnings(u *ldapUser) (warnings []string, err error) {
	if u.stableID() == "" {
		warnings = append(warnings, "the entry shows no entryUUID, objectGUID or nsUniqueId, so a rename removes the person, and a successor inherits the user: let bind-dn read one")
	}
	if u.limited {
		warnings = append(warnings, "the person has more groups than the server returns, so only those with policies are shown")
	}
	if s.GroupBase == "" && len(u.groups) == 0 {
		warnings = append(warnings, "the entry has no memberOf: set group-base")
	}
	missing, err := s.missingGroups(func(string) bool { return true })
	for _, group := range slices.Sorted(maps.Keys(s.Policies)) {
		if slices.Contains(missing, group) {
			warnings = append(warnings, "the group "+group+" does not exist, or bind-dn cannot read it")
		} else if s.GroupBase != "" && !below(s.GroupBase, group) {
			warnings = append(warnings, "the group "+group+" is not below group-base")
		}
	}
	return warnings, err
}

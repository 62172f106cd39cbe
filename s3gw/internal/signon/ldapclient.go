package signon

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/go-ldap/ldap/v3"

	"ashlar/s3gw/textfile"
	"ashlar/s3gw/trust"
)

const (
	// ldapTimeout bounds the use of one connection.
	ldapTimeout = 10 * time.Second
	groupsMax   = 10_000
)

var ldapPorts = map[string]string{"ldap": "389", "ldaps": "636"}

type ldapClient struct {
	*LDAPConfig
	roots *tls.Config
	now   func() time.Time
	byDN  Policies
	// preferred is the index of the server that worked last.
	preferred atomic.Int64
}

type ldapUser struct {
	dn, id, name string
	groups       []string
}

// connected calls fn with one server after another, until one gives a result.
func (c *ldapClient) connected(ctx context.Context, fn func(*ldap.Conn) error) error {
	var failures []error
	first := int(c.preferred.Load())
	for n := range c.URLs {
		at := (first + n) % len(c.URLs)
		err := c.use(ctx, c.URLs[at], fn)
		if err == nil || errors.Is(err, errPassword) {
			c.preferred.Store(int64(at))
			return err
		}
		failures = append(failures, fmt.Errorf("%s: %w", c.URLs[at], err))
	}
	return errors.Join(failures...)
}

// use calls fn with a connection that is bound as the service account.
func (c *ldapClient) use(ctx context.Context, server string, fn func(*ldap.Conn) error) error {
	ctx, cancel := context.WithTimeout(ctx, ldapTimeout)
	defer cancel()
	u, err := url.Parse(server)
	if err != nil {
		return err
	}
	socket, err := new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), ldapPorts[u.Scheme])))
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { socket.Close() }) // the library takes no context
	stream, roots := socket, c.roots.Clone()
	if roots.ServerName = u.Hostname(); u.Scheme == "ldaps" {
		secure := tls.Client(socket, roots)
		if err := secure.HandshakeContext(ctx); err != nil {
			return err
		}
		stream = secure
	}
	conn := ldap.NewConn(stream, u.Scheme == "ldaps")
	conn.SetTimeout(ldapTimeout)
	conn.Start()
	defer conn.Close()
	if u.Scheme == "ldap" && (c.CAFile != "" || !trust.Local(u.Hostname())) {
		if err := conn.StartTLS(roots); err != nil {
			return fmt.Errorf("StartTLS: %w", err)
		}
	}
	if c.BindDN != "" {
		password, err := textfile.Secret(c.BindPasswordFile)
		if err == nil {
			err = conn.Bind(c.BindDN, password)
		}
		if err != nil {
			return fmt.Errorf("bind with bind-dn and bind-password-file: %w", err)
		}
	}
	return fn(conn)
}

func (c *ldapClient) authenticate(ctx context.Context, login, password string) (u *ldapUser, err error) {
	err = c.connected(ctx, func(conn *ldap.Conn) (err error) {
		if u, err = c.find(conn, login); u == nil {
			return cmp.Or[error](err, errPassword)
		}
		err = conn.Bind(u.dn, password)
		if ldap.IsErrorAnyOf(err, ldap.LDAPResultInvalidCredentials, ldap.LDAPResultInappropriateAuthentication,
			ldap.LDAPResultConstraintViolation, ldap.LDAPResultUnwillingToPerform) {
			return errPassword
		}
		return err
	})
	return u, err
}

// find returns nil without an error only if the directory says that it has no such active user.
func (c *ldapClient) find(conn *ldap.Conn, login string) (*ldapUser, error) {
	found, err := search(conn, c.UserBase, c.userFilter(login), 2, c.nameAttribute(), "entryUUID", "objectGUID", "nsUniqueId", "memberOf",
		"userAccountControl", "accountExpires", "nsAccountLock", "pwdAccountLockedTime")
	switch {
	case len(found) > 1:
		return nil, fmt.Errorf("user-filter matches both %q and %q", found[0].DN, found[1].DN)
	case err != nil || len(found) == 0 || disabled(found[0], c.now()):
		return nil, err
	}
	e := found[0]
	u := &ldapUser{dn: e.DN, id: cmp.Or(hex.EncodeToString(e.GetEqualFoldRawAttributeValue("objectGUID")),
		e.GetEqualFoldAttributeValue("entryUUID"), e.GetEqualFoldAttributeValue("nsUniqueId"), normalDN(e.DN))}
	if names := e.GetEqualFoldAttributeValues(c.nameAttribute()); len(names) > 0 {
		u.name = slices.Min(names) // values have no order
	}
	if c.GroupBase == "" {
		for _, dn := range e.GetEqualFoldAttributeValues("memberOf") {
			u.groups = append(u.groups, normalDN(dn))
		}
		return u, nil
	}
	const noAttributes = "1.1"
	if found, err = search(conn, c.GroupBase, c.groupFilter(u.name, u.dn), groupsMax, noAttributes); err != nil {
		return nil, err
	}
	for _, group := range found {
		u.groups = append(u.groups, normalDN(group.DN))
	}
	return u, nil
}

// search follows no referral. With an error, the entries are incomplete.
func search(conn *ldap.Conn, base, filter string, limit int, attributes ...string) (entries []*ldap.Entry, err error) {
	result, err := conn.Search(&ldap.SearchRequest{BaseDN: base, Scope: ldap.ScopeWholeSubtree, Filter: filter, Attributes: attributes,
		SizeLimit: limit, EnforceSizeLimit: true, TimeLimit: int(ldapTimeout / time.Second)})
	if result != nil {
		entries = result.Entries
	}
	if err != nil {
		err = fmt.Errorf("search below %s: %w", base, err)
	}
	return entries, err
}

// disabled knows the marks of Active Directory, 389 Directory Server and OpenLDAP. A lockout after
// wrong passwords does not count: anybody can cause one.
func disabled(e *ldap.Entry, now time.Time) bool {
	const accountDisable, ticksPerSecond, secondsFrom1601 = 2, 10_000_000, 11_644_473_600
	value := e.GetEqualFoldAttributeValue
	control, _ := strconv.ParseInt(value("userAccountControl"), 10, 64) // zero if absent
	expires, _ := strconv.ParseInt(value("accountExpires"), 10, 64)
	return control&accountDisable != 0 || expires > 0 && expires/ticksPerSecond-secondsFrom1601 <= now.Unix() ||
		strings.EqualFold(value("nsAccountLock"), "true") || value("pwdAccountLockedTime") == "000001010000Z"
}

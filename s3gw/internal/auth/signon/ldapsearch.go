package signon

// The searches for people and groups. An empty result without an error is the directory's definite
// response. Whatever is incomplete is an error, so that it removes nobody.

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/go-ldap/ldap/v3"
)

const (
	groupsMax    = 10_000
	noAttributes = "1.1"
	anyEntry     = "(objectClass=*)"
)

var errAmbiguous = errors.New("user-filter must match one entry")

// searcher is a connection that is bound as the service account.
type searcher struct {
	*LDAPConfig
	conn *ldap.Conn
}

// search follows no referral. With an error, the entries are incomplete.
func (s searcher) search(base string, scope int, filter string, limit int, attributes ...string) (entries []*ldap.Entry, err error) {
	result, err := s.conn.Search(&ldap.SearchRequest{BaseDN: base, Scope: scope, Filter: filter, Attributes: attributes,
		SizeLimit: limit, EnforceSizeLimit: true, TimeLimit: int(ldapTimeout / time.Second)})
	if result != nil {
		entries = result.Entries
	}
	if err != nil {
		err = fmt.Errorf("search below %s: %w", base, err)
	}
	return entries, err
}

// read returns nil if the entry does not exist or does not match.
func (s searcher) read(dn, filter string, attributes ...string) (*ldap.Entry, error) {
	found, err := s.search(dn, ldap.ScopeBaseObject, filter, 1, attributes...)
	switch {
	case ldap.IsErrorWithCode(err, ldap.LDAPResultNoSuchObject):
		return nil, nil
	case err != nil || len(found) == 0:
		return nil, err
	}
	return found[0], nil
}

func (s searcher) matches(dn, filter string) (bool, error) {
	e, err := s.read(dn, filter, noAttributes)
	return e != nil, err
}

func (s searcher) personAttributes() []string {
	return slices.Concat([]string{s.nameAttribute()}, idAttributes, personAttributes)
}

// person returns the one entry below user-base that matches, or nil.
func (s searcher) person(filter string) (u *ldapUser, err error) {
	for _, base := range splitBases(s.UserBase) {
		found, err := s.search(base, ldap.ScopeWholeSubtree, filter, 2, s.personAttributes()...)
		for _, e := range found {
			if u != nil && u.DN != e.DN { // bases may overlap
				return nil, fmt.Errorf("%w, but matches both %q and %q", errAmbiguous, u.DN, e.DN)
			}
			u = newLDAPUser(e, s.nameAttribute())
		}
		if err != nil {
			return nil, err
		}
	}
	return u, nil
}

// byLogin returns the person whom a typed name stands for, or nil.
func (s searcher) byLogin(login string) (*ldapUser, error) {
	u, err := s.person(s.userFilter(login))
	if domain, name, qualified := strings.Cut(login, `\`); qualified && u == nil && err == nil {
		login = name
		if u, err = s.person(s.userFilter(name)); u != nil && !u.inDomain(domain) {
			return nil, nil
		}
	}
	if u != nil {
		u.login = login
	}
	return u, err
}

// bySubject finds a person again, whatever their names are now. The result is nil if user-base and
// user-filter no longer include them, with a reason if only their name keeps them out.
func (s searcher) bySubject(subject, login string) (u *ldapUser, unclear string, err error) {
	// The login comes first, because many servers have no index of ids.
	u, err = s.byLogin(login)
	isDN := strings.Contains(subject, "=")
	switch {
	case err != nil && !errors.Is(err, errAmbiguous):
		return nil, "", err
	case u != nil && u.is(subject):
		return u, "", nil
	case isDN:
		return nil, "", err
	case u != nil && u.stableID() == "":
		return nil, "", fmt.Errorf("%s no longer shows its id: let bind-dn read entryUUID, objectGUID or nsUniqueId", u.DN)
	}
	if u, err = s.person(subjectFilter(subject)); u == nil || !u.is(subject) {
		return nil, "", err
	}
	anyName, anyValue := s.namelessFilters()
	if ok, err := s.matches(u.DN, anyName); ok {
		u.login = u.name()
		return u, "", nil
	} else if err != nil {
		return nil, "", err
	}
	if ok, err := s.matches(u.DN, anyValue); !ok {
		return nil, "", err
	}
	return nil, "no name of the entry has the form that user-filter asks for", nil
}

// readGroups sets the person's groups.
func (s searcher) readGroups(u *ldapUser) (err error) {
	var groups []string
	if s.GroupBase == "" {
		groups, err = s.memberOf(u.Entry)
	} else if groups, err = s.searchGroups(u); overLimit(err) {
		u.limited = true
		groups, err = s.listedGroups(u)
	}
	for _, dn := range groups {
		u.groups = append(u.groups, normalDN(dn))
	}
	slices.Sort(u.groups)
	u.groups = slices.Compact(u.groups)
	return err
}

func overLimit(err error) bool {
	return errors.Is(err, ldap.ErrSizeLimitExceeded) || ldap.IsErrorAnyOf(err, ldap.LDAPResultSizeLimitExceeded, ldap.LDAPResultAdminLimitExceeded)
}

// memberOf reads all values. Active Directory returns a long list in parts, as the attributes
// memberOf;range=0-1499 and so on. The last range ends with *.
func (s searcher) memberOf(e *ldap.Entry) ([]string, error) {
	const ranged = "memberof;range="
	groups := slices.Clone(e.GetEqualFoldAttributeValues("memberOf"))
	for first := true; ; first = false {
		at := slices.IndexFunc(e.Attributes, func(a *ldap.EntryAttribute) bool { return strings.HasPrefix(strings.ToLower(a.Name), ranged) })
		if at < 0 && first {
			return groups, nil
		}
		if at < 0 || len(e.Attributes[at].Values) == 0 || len(groups) > groupsMax {
			return nil, fmt.Errorf("memberOf of %s is incomplete after %d values: set group-base", e.DN, len(groups))
		}
		groups = append(groups, e.Attributes[at].Values...)
		if strings.HasSuffix(e.Attributes[at].Name, "*") {
			return groups, nil
		}
		next, err := s.read(e.DN, anyEntry, "memberOf;range="+strconv.Itoa(len(groups))+"-*")
		if next == nil {
			return nil, cmp.Or(err, fmt.Errorf("%s has moved while its groups were read", e.DN))
		}
		e = next
	}
}

func (s searcher) searchGroups(u *ldapUser) (groups []string, err error) {
	for _, base := range splitBases(s.GroupBase) {
		found, err := s.search(base, ldap.ScopeWholeSubtree, s.groupFilter(u.DN, u.names...), groupsMax, noAttributes)
		if err != nil {
			return nil, err
		}
		for _, group := range found {
			groups = append(groups, group.DN)
		}
	}
	return groups, nil
}

// listedGroups asks each group that has policies. Paging would not help: OpenLDAP's size limit
// also bounds the sum of all pages.
func (s searcher) listedGroups(u *ldapUser) (groups []string, err error) {
	for group := range s.Policies {
		if !below(s.GroupBase, group) {
			continue
		}
		member, err := s.matches(group, s.groupFilter(u.DN, u.names...))
		if err != nil {
			return nil, err
		}
		if member {
			groups = append(groups, group)
		}
	}
	return groups, nil
}

// missingGroups returns the groups with policies that are wanted, and that the directory lacks.
func (s searcher) missingGroups(wanted func(dn string) bool) (missing []string, err error) {
	for _, group := range slices.Sorted(maps.Keys(s.Policies)) {
		if !wanted(normalDN(group)) {
			continue
		}
		exists, err := s.matches(group, anyEntry)
		if err != nil && !ldap.IsErrorWithCode(err, ldap.LDAPResultReferral) { // which another server has
			return nil, err
		}
		if !exists && err == nil {
			missing = append(missing, group)
		}
	}
	return missing, nil
}

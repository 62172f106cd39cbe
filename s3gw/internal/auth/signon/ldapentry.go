package signon

import (
	"cmp"
	"encoding/hex"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/go-ldap/ldap/v3"
)

// idAttributes are where servers keep the id of an entry.
var idAttributes = []string{"entryUUID", "objectGUID", "nsUniqueId"}

// personAttributes are read besides the name and the id.
var personAttributes = []string{"memberOf", "msDS-PrincipalName", "userAccountControl", "accountExpires", "nsAccountLock", "pwdAccountLockedTime"}

// ldapUser is a person's entry.
type ldapUser struct {
	*ldap.Entry
	// login is what user-filter found the entry by.
	login string
	// names are the values of username-attribute, the preferred one first.
	names []string
	// groups are distinguished names in normal form.
	groups []string
	// limited says that the person has more groups than the server returns, so that groups has
	// only those with policies.
	limited bool
}

// newLDAPUser prefers the name in the distinguished name, because values have no order.
func newLDAPUser(e *ldap.Entry, nameAttribute string) *ldapUser {
	names := slices.Sorted(slices.Values(e.GetEqualFoldAttributeValues(nameAttribute)))
	if dn, err := ldap.ParseDN(e.DN); err == nil && len(dn.RDNs) > 0 {
		for _, part := range dn.RDNs[0].Attributes {
			if at := indexFold(names, part.Value); at > 0 && strings.EqualFold(part.Type, nameAttribute) {
				names[0], names[at] = names[at], names[0]
			}
		}
	}
	return &ldapUser{Entry: e, names: names}
}

func indexFold(list []string, text string) int {
	return slices.IndexFunc(list, func(s string) bool { return strings.EqualFold(s, text) })
}

func (u *ldapUser) name() string {
	if len(u.names) == 0 {
		return ""
	}
	return u.names[0]
}

// idOf returns what survives a rename and a move of an entry. It is empty if the server shows none.
func idOf(e *ldap.Entry) string {
	return cmp.Or(hex.EncodeToString(e.GetEqualFoldRawAttributeValue("objectGUID")),
		e.GetEqualFoldAttributeValue("entryUUID"), e.GetEqualFoldAttributeValue("nsUniqueId"))
}

func (u *ldapUser) stableID() string { return idOf(u.Entry) }

func (u *ldapUser) subject() string { return cmp.Or(u.stableID(), normalDN(u.DN)) }

func (u *ldapUser) is(subject string) bool {
	return subject == u.stableID() || subject == normalDN(u.DN)
}

// subjectFilter finds the entry with a stable id.
func subjectFilter(id string) string {
	const guidBytes = 16
	if guid, err := hex.DecodeString(id); err == nil && len(guid) == guidBytes {
		filter := "(objectGUID="
		for _, b := range guid {
			filter += `\` + hex.EncodeToString([]byte{b})
		}
		return filter + ")"
	}
	return "(|(entryUUID=" + ldap.EscapeFilter(id) + ")(nsUniqueId=" + ldap.EscapeFilter(id) + "))"
}

// inDomain accepts a domain's NetBIOS or DNS name, or any name if the server does not tell.
func (u *ldapUser) inDomain(domain string) bool {
	netBIOS, _, known := strings.Cut(u.GetEqualFoldAttributeValue("msDS-PrincipalName"), `\`)
	return !known || strings.EqualFold(domain, netBIOS) ||
		strings.HasSuffix(normalDN(u.DN), ",dc="+strings.ReplaceAll(strings.ToLower(domain), ".", ",dc="))
}

// disabledBy returns the attribute that disables the entry, if any. It knows the marks of Active
// Directory, 389 Directory Server and OpenLDAP. A lockout after wrong passwords does not count:
// anybody can cause one.
func (u *ldapUser) disabledBy(now time.Time) string {
	const accountDisable, ticksPerSecond, secondsFrom1601 = 2, 10_000_000, 11_644_473_600
	value := u.GetEqualFoldAttributeValue
	control, _ := strconv.ParseInt(value("userAccountControl"), 10, 64) // zero if absent
	expires, _ := strconv.ParseInt(value("accountExpires"), 10, 64)
	switch {
	case control&accountDisable != 0:
		return "userAccountControl"
	case expires > 0 && expires/ticksPerSecond-secondsFrom1601 <= now.Unix():
		return "accountExpires"
	case strings.EqualFold(value("nsAccountLock"), "true"):
		return "nsAccountLock"
	case value("pwdAccountLockedTime") == "000001010000Z":
		return "pwdAccountLockedTime"
	}
	return ""
}

// attributes returns the entry as text.
func (u *ldapUser) attributes() map[string][]string {
	all := map[string][]string{"dn": {u.DN}}
	for _, a := range u.Attributes {
		all[a.Name] = a.Values
		if strings.EqualFold(a.Name, "objectGUID") {
			all[a.Name] = []string{u.stableID()}
		}
	}
	return all
}

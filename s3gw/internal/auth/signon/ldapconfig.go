package signon

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/go-ldap/ldap/v3"

	"ashlar/s3gw/trust"
)

const usernameAttributeDefault = "uid"

// LDAPConfig is [ldap] of gateway.toml; docs/reference/configuration.md describes the keys.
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

func (c *LDAPConfig) userTemplate() string {
	return cmp.Or(c.UserFilter, "("+c.nameAttribute()+"={username})")
}

func (c *LDAPConfig) userFilter(login string) string { return fill(c.userTemplate(), login, "") }

// nameTest finds a comparison with the typed name, and captures its attribute and operator.
var nameTest = regexp.MustCompile(`\(([^()=:~<>]*)([^()=]*=)[^()]*\{username\}[^()]*\)`)

// namelessFilters returns user-filter for an entry whose login is unknown. anyName keeps the text
// around the name, such as a domain. anyValue only asks that the compared attributes exist.
func (c *LDAPConfig) namelessFilters() (anyName, anyValue string) {
	present := func(test string) string {
		return "(" + cmp.Or(nameTest.FindStringSubmatch(test)[1], "objectClass") + "=*)"
	}
	anyName = nameTest.ReplaceAllStringFunc(c.userTemplate(), func(test string) string {
		if nameTest.FindStringSubmatch(test)[2] != "=" { // other operators have no wildcards
			return present(test)
		}
		return strings.NewReplacer("*{username}*", "*", "*{username}", "*", "{username}*", "*", "{username}", "*").Replace(test)
	})
	return anyName, nameTest.ReplaceAllStringFunc(c.userTemplate(), present)
}

// groupFilter matches the groups that list the entry, or any of its names.
func (c *LDAPConfig) groupFilter(dn string, names ...string) string {
	template := cmp.Or(c.GroupFilter, "(|(member={dn})(uniqueMember={dn})(memberUid={username}))")
	if len(names) == 0 {
		return fill(template, "", dn)
	}
	var filters []string
	for _, name := range names {
		filters = append(filters, fill(template, name, dn))
	}
	if filters = slices.Compact(filters); len(filters) == 1 {
		return filters[0]
	}
	return "(|" + strings.Join(filters, "") + ")"
}

// splitBases reads a list of subtrees with semicolons, as MinIO does. Without any comma, the text
// is one name in the older notation that has semicolons for commas.
func splitBases(text string) (bases []string) {
	start := 0
	for i := 0; i < len(text) && strings.Contains(text, ","); i++ {
		switch text[i] {
		case '\\':
			i++
		case ';':
			bases, start = append(bases, strings.TrimSpace(text[start:i])), i+1
		}
	}
	return append(bases, strings.TrimSpace(text[start:]))
}

// below reports whether an entry is in one of a list of subtrees.
func below(bases, entry string) bool {
	dn, err := ldap.ParseDN(entry)
	return err == nil && slices.ContainsFunc(splitBases(bases), func(text string) bool {
		base, err := ldap.ParseDN(text)
		return err == nil && (base.EqualFold(dn) || base.AncestorOfFold(dn))
	})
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
	for _, base := range splitBases(c.UserBase) {
		report("ldap.user-base", checkDN(base))
	}
	report("ldap.user-filter", checkFilter(c.userFilter("a"), c.userFilter("b"), "{username}"))
	if c.GroupBase != "" || c.GroupFilter != "" {
		for _, base := range splitBases(c.GroupBase) {
			report("ldap.group-base", checkDN(base))
		}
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

package policy

import (
	"fmt"
	"strings"
)

// Check returns why a policy should not be stored although Parse accepts it: a statement makes one of
// Ashlar's actions depend on a condition key for which no request here has a value. It would deny
// everything, or nothing, which is hardly what its author means. Such a policy that is stored already is
// evaluated as it stands.
//
// An identity policy that was written for AWS may also have keys of other services, as long as the
// statement then allows nothing.
func (p *Policy) Check() error {
	for i := range p.statements {
		if name := p.statements[i].unsupportedKey(); name != "" {
			return fmt.Errorf("no request here has a value for the condition key %q: leave it out", name)
		}
	}
	return nil
}

// unsupportedKey returns the first key that the statement should not depend on.
func (s *statement) unsupportedKey() string {
	if !s.concernsUs() {
		return ""
	}
	for i := range s.conditions {
		c := &s.conditions[i]
		harmless := s.principals == nil && foreignKey(c.key) && !s.deny && !c.holds(&Request{})
		if !harmless && !s.hasValue(c.key) {
			return c.name
		}
		for j := range c.values {
			if name := s.unsupportedVariable(&c.values[j].text); name != "" {
				return name
			}
		}
	}
	for i := range s.resources {
		if name := s.unsupportedVariable(&s.resources[i]); name != "" {
			return name
		}
	}
	return ""
}

// concernsUs reports whether the statement is about any action that the gateways ask for.
func (s *statement) concernsUs() bool {
	if s.notActions {
		return true
	}
	for i := range s.actions {
		if matchesAny(&s.actions[i], evaluated) {
			return true
		}
	}
	return false
}

// hasValue reports whether some request has a value for a key. The claims of a token have one where a role
// trusts its provider, and some of them in the sessions of the role.
func (s *statement) hasValue(key string) bool {
	provider, claim, ok := claimKey(key)
	switch {
	case among(key, answered, answeredTags):
		return true
	case !ok:
		return false
	case s.resources == nil:
		return s.principals.federates(provider)
	}
	return s.principals == nil && sessionClaims[claim] && (provider == "jwt" || strings.ContainsAny(provider, ".:"))
}

// unsupportedVariable returns the first variable that never has a value.
func (s *statement) unsupportedVariable(p *pattern) string {
	for i := range p.pieces {
		if v := p.pieces[i].variable; v != "" && !s.hasValue(v) {
			return p.pieces[i].name
		}
	}
	return ""
}

// federates reports whether an identity provider, by its name in lower case, is among the
// principals.
func (s *principals) federates(provider string) bool {
	for arn := range s.arns {
		_, name, found := strings.Cut(lower(arn), ":oidc-provider/")
		if !found {
			name = lower(arn)
		}
		if strings.TrimSuffix(name, "/") == strings.TrimSuffix(provider, "/") {
			return true
		}
	}
	return false
}

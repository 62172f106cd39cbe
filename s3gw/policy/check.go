package policy

import (
	"fmt"
	"strings"
)

// Check says why a policy that Parse reads should not be kept: a statement makes
// something that we judge depend on a condition key for which no request here has a
// value. It would deny everything, or nothing, and hardly what its author means. Where
// such a policy is kept already, it is judged as it stands.
//
// Keys of other services may stand beside ours in an identity policy, as in one that
// was made for AWS, as long as the statement then allows nothing.
func (p *Policy) Check() error {
	for i := range p.statements {
		if name := p.statements[i].unanswered(); name != "" {
			return fmt.Errorf("no request here has a value for the condition key %q: leave it out", name)
		}
	}
	return nil
}

// unanswered returns the first key that the statement should not depend on.
func (s *statement) unanswered() string {
	if !s.concernsUs() {
		return ""
	}
	for i := range s.conditions {
		c := &s.conditions[i]
		harmless := s.principals == nil && foreignKey(c.key) && !s.deny && !c.holds(&Request{})
		if !harmless && !s.answers(c.key) {
			return c.name
		}
		for j := range c.values {
			if name := s.unansweredIn(&c.values[j].text); name != "" {
				return name
			}
		}
	}
	for i := range s.resources {
		if name := s.unansweredIn(&s.resources[i]); name != "" {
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
		if matchesAny(&s.actions[i], judged) {
			return true
		}
	}
	return false
}

// answers reports whether some request has a value for a key. The claims of a token have
// one where a role trusts its provider, and some of them in the sessions of the role.
func (s *statement) answers(key string) bool {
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

// unansweredIn returns the first variable that never has a value.
func (s *statement) unansweredIn(p *pattern) string {
	for i := range p.pieces {
		if v := p.pieces[i].variable; v != "" && !s.answers(v) {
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

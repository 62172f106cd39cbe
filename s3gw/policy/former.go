package policy

import "slices"

// A denial that names a user still applies after an identity provider has renamed the user. A
// permission does not, and neither does an exception from a denial.

// nameKeys are the condition keys whose value is the user's name.
var nameKeys = []string{"aws:username", "ldap:username", "jwt:preferred_username", MinIOUser}

// namesFormerly reports whether a former ARN of the principal is in the set.
func (s *principals) namesFormerly(p *Principal) bool {
	return slices.ContainsFunc(p.FormerARNs, func(arn string) bool { return s.arns[arn] })
}

// formerly reports whether a condition on a key holds for a former name of the principal.
func (r *Request) formerly(key string, holds func(*Request) bool) bool {
	if len(r.Principal.FormerARNs) == 0 || key != "aws:principalarn" && !slices.Contains(nameKeys, key) {
		return false
	}
	return slices.ContainsFunc(r.Principal.FormerARNs, func(arn string) bool {
		former := *r
		former.Values = func(key string) []string {
			switch {
			case key == "aws:principalarn":
				return []string{arn}
			case slices.Contains(nameKeys, key):
				return []string{lastSegment(arn)}
			}
			return r.values(key)
		}
		return holds(&former)
	})
}

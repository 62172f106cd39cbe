package signon

// With OIDCConfig.MinIOPolicies, policies have the names that MinIO's mc shows.

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/iam/oidc"
	"ashlar/s3gw/s3"
)

// FindPolicy returns the IAM name of the policy that mc knows by a name, or "" if there is none.
type FindPolicy func(ctx context.Context, d *directory.Directory, a *iam.Account, name string) (string, error)

// UseMinIOPolicies must precede the first use of a Service whose provider has MinIOPolicies. find is for
// a sign-in, and may create the policy. findStored only reads.
func (s *Service) UseMinIOPolicies(find, findStored FindPolicy) {
	s.findPolicy, s.findStoredPolicy = find, findStored
}

// claimNamesPolicies reports whether each group is the name of a policy.
func (c *OIDCConfig) claimNamesPolicies() bool { return c.MinIOPolicies && len(c.Policies) == 0 }

// policiesNamedBy splits the values of a claim at commas, as MinIO does.
func policiesNamedBy(values []string) (names []string) {
	for name := range strings.SplitSeq(strings.Join(values, ","), ",") {
		names = append(names, strings.TrimSpace(name))
	}
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return name == "" })
}

// isCommaList reports whether a claim is one string with commas, and with no other separator.
// Package oidc reports that form as a problem, but it is MinIO's usual one.
func isCommaList(values []string) bool {
	hasSeparator := func(name string) bool { return strings.ContainsAny(name, ";|[ \t\n") }
	return len(values) == 1 && strings.Contains(values[0], ",") && !slices.ContainsFunc(policiesNamedBy(values), hasSeparator)
}

// resolvePolicies replaces MinIO's names by IAM's. A claim may also have names that are no policy, which
// are dropped. An unknown name in gateway.toml is an error, because IAM could resolve it to another policy.
func (s *Service) resolvePolicies(ctx context.Context, u oidc.User, c *directory.Confirmation) error {
	if !s.cfg.OIDC.MinIOPolicies {
		return nil
	}
	a, err := s.account()
	if err != nil {
		return err
	}
	var known, policies []string
	for _, name := range c.Policies {
		found, err := s.findPolicy(ctx, s.users, a, name)
		switch {
		case err != nil:
			return err
		case found != "":
			known, policies = append(known, name), append(policies, found)
		case !s.cfg.OIDC.claimNamesPolicies():
			return s3.E(s3.AccessDenied, fmt.Sprintf("The policy %q does not exist. "+
				"An administrator must create it, or configure a name that `mc admin policy ls` shows.", name))
		}
	}
	c.Policies = policies
	if s.cfg.OIDC.claimNamesPolicies() {
		c.Groups = known
		if len(known) == 0 && !isCommaList(u.Groups) {
			c.Unclear = u.GroupsProblem // a dropped name may be a list in another form
		}
	}
	return nil
}

// storedPolicies returns oidc.policies with IAM's names. It leaves out the policies that IAM does not have.
func (s *Service) storedPolicies(ctx context.Context, a *iam.Account) (Policies, error) {
	if !s.cfg.OIDC.MinIOPolicies {
		return s.cfg.OIDC.Policies, nil
	}
	stored := Policies{}
	for group, names := range s.cfg.OIDC.Policies {
		for _, name := range names {
			found, err := s.findStoredPolicy(ctx, s.users, a, name)
			if err != nil {
				return nil, err
			}
			if found != "" {
				stored[group] = append(stored[group], found)
			}
		}
	}
	return stored, nil
}

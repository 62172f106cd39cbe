package signon

// With OIDCConfig.MinIOPolicies, policies have the names that MinIO's mc shows.

import (
	"context"
	"slices"
	"strings"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
)

// FindPolicy returns the IAM name of the policy that mc knows by a name, or "" if there is none.
type FindPolicy func(ctx context.Context, d *directory.Directory, a *iam.Account, name string) (string, error)

// UseMinIOPolicies must precede the first use of a Service whose provider has MinIOPolicies.
func (s *Service) UseMinIOPolicies(find FindPolicy) { s.findPolicy = find }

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

// resolvePolicies replaces MinIO's names by IAM's. A claim may also have names that are no policy, which
// are dropped. An unknown name in gateway.toml stays, so that the sign-in fails with it.
func (s *Service) resolvePolicies(ctx context.Context, c *directory.Confirmation) error {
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
			policies = append(policies, name)
		}
	}
	c.Policies = policies
	if s.cfg.OIDC.claimNamesPolicies() {
		c.Groups = known
	}
	return nil
}

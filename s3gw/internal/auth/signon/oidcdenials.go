package signon

// A groups claim has no ids, so a rename looks like a move from one group to another. A person who
// loses a group with a denial and gains an unknown one is paused, until it is clear which it was.

import (
	"context"
	"fmt"
	"hash/crc32"
	"regexp"
	"slices"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/internal/job"
)

// groupID matches a UUID, which a rename does not change.
var groupID = regexp.MustCompile(`^[[:xdigit:]]{8}(-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}$`)

// unlistedHashes returns short hashes, because a person can have hundreds of groups with long names.
func (p Policies) unlistedHashes(all []string) (hashes []uint32) {
	for _, group := range all {
		if p[group] == nil {
			hashes = append(hashes, crc32.ChecksumIEEE([]byte(group)))
		}
	}
	slices.Sort(hashes)
	return slices.Compact(hashes)
}

// doubtRename withdraws the confirmation of a person whose group with a denial may have been renamed.
// p is the person's user, or nil if it has not been read.
func (s *Service) doubtRename(ctx context.Context, p *directory.Principal, c *directory.Confirmation) error {
	a, err := s.account()
	if err != nil || len(c.Policies) == 0 {
		return err
	}
	missed, err := s.denyingOIDCGroups(ctx, a)
	missed = slices.DeleteFunc(missed, func(group string) bool { return slices.Contains(c.Groups, group) || groupID.MatchString(group) })
	if err != nil || len(missed) == 0 {
		return err
	}
	if p == nil {
		if p, err = s.userOf(ctx, c); p == nil {
			return err
		}
	}
	e := p.External
	if missed = slices.DeleteFunc(missed, func(group string) bool { return !slices.Contains(e.Groups, group) }); len(missed) == 0 {
		return nil
	}
	if !slices.ContainsFunc(c.OtherGroups, func(hash uint32) bool { return !slices.Contains(e.OtherGroups, hash) }) {
		s.log.Warn("a user has lost a group with a denial, and keeps other permissions", "user", p.Name, "groups", missed,
			"remedy", "if the group was renamed, correct oidc.policies")
		return nil
	}
	if slices.Equal(missed, e.MissedGroups) {
		if exist, err := s.reportedSince(ctx, a, missed, e.MissedNs); exist || err != nil {
			return err
		}
	}
	c.Groups, c.Policies, c.MissedGroups, c.Unclear = nil, nil, missed, renamedGroupProblem(missed[0])
	return nil
}

func (s *Service) denyingOIDCGroups(ctx context.Context, a *iam.Account) ([]string, error) {
	listed, err := s.storedPolicies(ctx, a)
	if err != nil {
		return nil, err
	}
	return s.denyingGroups(ctx, a, listed)
}

func renamedGroupProblem(group string) string {
	return "the group " + group + " has a denial, and may have been renamed. An administrator must correct oidc.policies, or have a member of that group sign in"
}

// reportedSince reports whether the provider has confirmed a member of each group after a time.
func (s *Service) reportedSince(ctx context.Context, a *iam.Account, groups []string, sinceNs int64) (bool, error) {
	users, err := s.users.ExternalUsers(ctx, a)
	unreported := slices.Clone(groups)
	for _, p := range users {
		if e := p.External; e.Provider == s.cfg.OIDC.provider() && e.AskedNs > sinceNs && e.Status(s.now()) == "Active" {
			unreported = slices.DeleteFunc(unreported, func(group string) bool { return slices.Contains(e.Groups, group) })
		}
	}
	return len(unreported) == 0, err
}

// checkOIDCGroups fails while doubtRename pauses a user who has credentials.
func (s *Service) checkOIDCGroups(ctx context.Context, r *job.Runner, a *iam.Account) error {
	denying, err := s.denyingOIDCGroups(ctx, a)
	if err != nil {
		return job.Skip(err)
	}
	if len(denying) == 0 {
		return nil
	}
	x, err := s.indexed(ctx, r, a)
	if err != nil {
		return job.Skip(err)
	}
	return x.pausedUsers(ctx, s.cfg.OIDC.provider(), func(p *directory.Principal) error {
		for _, group := range p.External.MissedGroups {
			if slices.Contains(denying, group) && s.now().Unix() < p.External.NeededUntilS {
				return fmt.Errorf("the user %s is paused, because %s", p.Name, renamedGroupProblem(group))
			}
		}
		return nil
	})
}

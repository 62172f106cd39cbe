package signon

import (
	"context"
	"errors"
	"maps"
	"slices"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/internal/job"
)

// denyingGroups returns the listed groups whose policies have a Deny statement, in order.
func (s *Service) denyingGroups(ctx context.Context, a *iam.Account, listed Policies) (groups []string, err error) {
	for _, group := range slices.Sorted(maps.Keys(listed)) {
		denies, err := s.users.HasDenial(ctx, a, listed[group])
		if err != nil {
			return nil, err
		}
		if denies {
			groups = append(groups, group)
		}
	}
	return groups, nil
}

// GroupsJob fails while users are paused for a group with a denial, so that `ashlar status` shows that.
func (s *Service) GroupsJob(r *job.Runner) job.Job {
	return job.Job{Name: "sign-on groups", Shards: 1, Every: s.cfg.CheckEvery / turnsPerCheck, Turn: func(ctx context.Context, _ *job.Turn) error {
		a, err := s.account()
		if err != nil {
			return job.ErrSkipped // the checks of the users report it
		}
		if s.oidc != nil {
			err = s.checkOIDCGroups(ctx, r, a)
		}
		if s.ldap != nil && (err == nil || errors.Is(err, job.ErrSkipped)) {
			if ldapErr := s.checkLDAPGroups(ctx, a); ldapErr != nil {
				err = ldapErr
			}
		}
		return err
	}}
}

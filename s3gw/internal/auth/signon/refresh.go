package signon

import (
	"cmp"
	"context"
	"errors"
	"time"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/iam/oidc"
)

// claimFor covers a refresh, and the storing of its result.
const claimFor = oidc.ResponseMax + 15*time.Second

// checkOIDC confirms a user with the refresh token. Package directory explains the claim.
func (s *Service) checkOIDC(ctx context.Context, a *iam.Account, was *directory.Principal, c directory.Confirmation) error {
	token, err := s.users.RefreshToken(ctx, was)
	if err == nil {
		err = s.oidc.Discover(ctx) // most outages end here, without a claim
	}
	if err != nil {
		return err
	}
	ctx = context.WithoutCancel(ctx) // a shutdown must not lose the next token; each step has a timeout
	p, err := s.users.ClaimRefreshToken(ctx, a, was, claimFor)
	if p == nil {
		return err
	}
	u, err := s.oidc.Refresh(ctx, p.External.Subject, token)
	token = cmp.Or(u.RefreshToken, token)
	switch {
	case errors.Is(err, oidc.ErrDisabled): // a removal
		err = nil
	case errors.Is(err, oidc.ErrGrant):
		c.Unclear, err = err.Error()+", so the user must sign in again", nil
	case err == nil:
		c.RefreshToken = token
		if u.Subject == p.External.Subject {
			s.cfg.OIDC.apply(u, &c)
			if err = s.resolvePolicies(ctx, u, &c); err == nil {
				err = s.doubtRename(ctx, p, &c)
			}
		}
	}
	if err == nil {
		err = s.users.Reconfirm(ctx, a, p, c)
	}
	if err != nil {
		return errors.Join(err, s.users.SetRefreshToken(ctx, a, p, token))
	}
	if c.Unclear != "" && was.External.Status(c.Asked) == "Active" {
		s.log.Warn("the identity provider does not confirm a user, whose keys stop working until it does", "user", p.Name, "reason", c.Unclear)
	}
	return nil
}

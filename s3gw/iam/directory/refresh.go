package directory

// Many providers replace a refresh token with each use, and revoke the new one if the old one is
// used again. So a gateway claims the token in the user's row before it sends it, which keeps
// other gateways from sending it too.

import (
	"context"
	"time"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/session"
)

// RefreshClaimed reports whether a gateway may be waiting for the next refresh token.
func (e *External) RefreshClaimed(now time.Time) bool { return now.UnixNano() < e.RefreshClaimNs }

// LacksRefreshToken reports whether a user of an OpenID Connect provider may have credentials
// that only a sign-in can confirm.
func (e *External) LacksRefreshToken(now time.Time) bool {
	return e.Login == "" && len(e.RefreshToken) == 0 && e.ValidUntilS != 0 && now.Unix() < e.NeededUntilS
}

// ClaimRefreshToken reserves the user's refresh token for a duration, and returns the user as
// stored. It returns nil if the user has changed since it was read. Reconfirm or
// SetRefreshToken ends the claim.
func (d *Directory) ClaimRefreshToken(ctx context.Context, a *iam.Account, was *Principal, duration time.Duration) (claimed *Principal, err error) {
	stored, err := d.alterExternal(ctx, a, was, func(_ *change, p *Principal) (*Principal, error) {
		p.External.RefreshClaimNs = d.clock().Add(duration).UnixNano()
		claimed = p
		return p, nil
	})
	if !stored {
		return nil, err
	}
	return claimed, nil
}

// SetRefreshToken replaces only the refresh token of an external user. An empty one deletes it.
func (d *Directory) SetRefreshToken(ctx context.Context, a *iam.Account, was *Principal, token string) error {
	// A store that has filled up since the claim must not lose the token.
	_, err := d.ForRemoval().alterExternal(ctx, a, was, func(ch *change, p *Principal) (*Principal, error) {
		return p, ch.setRefreshToken(p, token)
	})
	return err
}

// KeepRefreshToken stores the token of a sign-in that has failed, if the person has a user.
// Some providers have revoked the stored one by then.
func (d *Directory) KeepRefreshToken(ctx context.Context, a *iam.Account, c Confirmation) error {
	return d.change(ctx, func(ch *change) error {
		own, _, err := ch.searchUsers(a, c)
		if err != nil || len(own) == 0 {
			return err
		}
		p := own[0]
		if err := ch.setRefreshToken(p, c.RefreshToken); err != nil {
			return err
		}
		return ch.put(keyOf(a, byte(User), p.Name), p)
	})
}

// setRefreshToken also ends a claim.
func (ch *change) setRefreshToken(p *Principal, token string) error {
	e := p.External
	e.RefreshToken, e.RefreshClaimNs = nil, 0
	if token == "" {
		return nil
	}
	secret, err := ch.d.sessionSecret(ch.ctx, false)
	if err == nil {
		e.RefreshToken, err = session.Seal(secret, p.Id, token)
	}
	return err
}

// RefreshToken decrypts the refresh token of an external user who has one.
func (d *Directory) RefreshToken(ctx context.Context, p *Principal) (string, error) {
	secret, err := d.sessionSecret(ctx, false)
	if err != nil {
		return "", err
	}
	return session.Unseal(secret, p.Id, p.External.RefreshToken)
}

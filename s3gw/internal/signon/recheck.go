package signon

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/internal/job"
)

const (
	checksAtOnce = 8
	// A turn ends after failuresMax failures in a row: the provider is down.
	failuresMax = 32
	// The job looks for users that are due turnsPerCheck times in Config.CheckEvery.
	turnsPerCheck = 5
	leaseMin      = 2 * time.Second
)

// checker confirms the users of one provider again.
type checker struct {
	*Service
	provider string
	// lookUp fills in the groups and policies. It leaves them empty for a user who was removed.
	lookUp func(context.Context, *directory.Principal, *directory.Confirmation) error
}

// Workers returns a worker for each provider. Gateways with other providers have other leases.
func (s *Service) Workers(r *job.Runner) (workers []*job.Worker) {
	add := func(name string, c checker) {
		if s.cfg.Account != "" {
			name += "-" + s.cfg.Account
		}
		every := s.cfg.CheckEvery / turnsPerCheck
		// Yield gives the next turn to any gateway, in case this one cannot reach the provider.
		workers = append(workers, r.Worker(job.Job{Name: name, Shards: 1, Every: every, Eager: true, Lease: max(every, leaseMin), Yield: true, Exclusive: true, Turn: c.turn}))
	}
	if s.oidc != nil {
		add("sign-on-oidc", checker{s, s.cfg.OIDC.provider(), s.recheckOIDC})
	}
	if s.ldap != nil {
		add("sign-on-ldap", checker{s, ldapProvider, s.recheckLDAP})
	}
	return workers
}

func (c checker) turn(ctx context.Context, t *job.Turn) error {
	a, err := c.account()
	if err != nil {
		return err
	}
	names, err := c.dueUsers(ctx, a)
	if err != nil {
		return job.Skip(err)
	}
	if len(names) == 0 {
		return nil
	}
	if mine, err := t.Hold(ctx); !mine {
		return job.Skip(err)
	}
	var group errgroup.Group
	var failures atomic.Int64
	group.SetLimit(checksAtOnce)
	for _, i := range rand.Perm(len(names)) { // so that users whose check fails hold up nobody
		if ctx.Err() != nil || failures.Load() >= failuresMax {
			break
		}
		group.Go(func() error {
			if err := c.check(ctx, a, names[i]); err != nil {
				failures.Add(1)
				return fmt.Errorf("the user %s cannot be confirmed: %w", names[i], err)
			}
			failures.Store(0)
			return nil
		})
	}
	return group.Wait()
}

func (c checker) dueUsers(ctx context.Context, a *iam.Account) (names []string, err error) {
	for marker := ""; ; {
		var page []*directory.Principal
		page, marker, err = c.users.List(ctx, a, directory.User, directory.ExternalPath, marker, directory.ListMax)
		for _, p := range page {
			if c.due(p.External) {
				names = append(names, p.Name)
			}
		}
		if err != nil || marker == "" {
			return names, err
		}
	}
}

// due skips the users of another issuer, whose refresh tokens this one must not see.
func (c checker) due(e *directory.External) bool {
	if e.GetProvider() != c.provider || c.now().Sub(time.Unix(0, e.AskedNs)).Abs() < c.cfg.CheckEvery-c.cfg.CheckEvery/turnsPerCheck {
		return false
	}
	return len(e.RefreshToken) > 0 || c.provider == ldapProvider && c.needed(e)
}

// needed reports whether the user may have a key or session that has not expired.
func (c checker) needed(e *directory.External) bool { return c.now().Unix() < e.NeededUntilS }

func (c checker) check(ctx context.Context, a *iam.Account, name string) error {
	// The list is older than the lease, so another gateway may have used up its refresh token.
	p, err := c.users.Get(ctx, a, directory.User, name)
	if err != nil || !c.due(p.External) {
		return err
	}
	if !c.needed(p.External) {
		return c.users.SetRefreshToken(ctx, a, p, "")
	}
	if c.provider != ldapProvider {
		ctx = context.WithoutCancel(ctx) // a shutdown must not lose the next token; each step has a timeout
	}
	result := c.confirmation(c.provider)
	if err = c.lookUp(ctx, p, &result); err == nil {
		err = c.users.Reconfirm(ctx, a, p, result)
	}
	if err != nil && result.RefreshToken != "" {
		err = errors.Join(err, c.users.SetRefreshToken(ctx, a, p, result.RefreshToken))
	}
	return err
}

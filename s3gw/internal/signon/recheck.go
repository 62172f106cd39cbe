package signon

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/s3"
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
	// confirm asks the provider about a user, and stores the result. Without a response it fails.
	confirm func(context.Context, *iam.Account, *directory.Principal, directory.Confirmation) error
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
		add("sign-on-oidc", checker{s, s.cfg.OIDC.provider(), s.checkOIDC})
	}
	if s.ldap != nil {
		add("sign-on-ldap", checker{s, ldapProvider, s.checkLDAP})
	}
	return workers
}

func (c checker) turn(ctx context.Context, t *job.Turn) error {
	a, err := c.account()
	if err != nil {
		return err
	}
	people, err := c.duePeople(ctx, a)
	if err != nil {
		return job.Skip(err)
	}
	if len(people) == 0 {
		return nil
	}
	if mine, err := t.Hold(ctx); !mine {
		return job.Skip(err)
	}
	var group errgroup.Group
	var failures atomic.Int64
	group.SetLimit(checksAtOnce)
	for _, i := range rand.Perm(len(people)) { // so that users whose check fails hold up nobody
		if ctx.Err() != nil || failures.Load() >= failuresMax {
			break
		}
		group.Go(func() error {
			if err := c.checkPerson(ctx, a, people[i]); err != nil {
				failures.Add(1)
				return err
			}
			failures.Store(0)
			return nil
		})
	}
	return group.Wait()
}

// duePeople returns the users of each person who is due for a check or a merge. There are several
// if an older release created a user for each of the person's names. The best one to keep comes
// first, because the provider may have revoked the refresh tokens of the others.
func (c checker) duePeople(ctx context.Context, a *iam.Account) (people [][]*directory.Principal, err error) {
	all, err := c.users.ExternalUsers(ctx, a)
	slices.SortFunc(all, func(p, q *directory.Principal) int {
		return cmp.Or(cmp.Compare(c.rank(q.External), c.rank(p.External)), cmp.Compare(q.External.AskedNs, p.External.AskedNs), cmp.Compare(q.CreatedNs, p.CreatedNs))
	})
	bySubject := map[string][]*directory.Principal{}
	for _, p := range all {
		if e := p.External; e.Provider == c.provider {
			bySubject[e.Subject] = append(bySubject[e.Subject], p)
		}
	}
	for _, users := range bySubject {
		if c.mergeable(users) || slices.ContainsFunc(users, func(p *directory.Principal) bool { return c.due(p.External) }) {
			people = append(people, users)
		}
	}
	return people, err
}

// rank is highest for an active user that can be confirmed again with a refresh token.
func (c checker) rank(e *directory.External) int {
	switch {
	case e.Status(c.now()) != "Active":
		return 0
	case len(e.RefreshToken) == 0:
		return 1
	}
	return 2
}

// mergeable reports whether the provider has confirmed one of several users. Otherwise the check
// that confirms one merges them.
func (c checker) mergeable(users []*directory.Principal) bool {
	return len(users) > 1 && users[0].External.Status(c.now()) == "Active"
}

// checkPerson merges without waiting for a check, which each sign-in postpones: until the merge,
// the person is free of the other users' denials.
func (c checker) checkPerson(ctx context.Context, a *iam.Account, users []*directory.Principal) (failed error) {
	if c.mergeable(users) {
		if err := c.users.MergeUsers(ctx, a, users[0]); err != nil {
			failed = fmt.Errorf("the user %s cannot be merged with the person's others: %w", users[0].Name, err)
		}
		if !c.due(users[0].External) { // a sign-in may have delayed the merge, and revoked the others' tokens
			return failed
		}
	}
	for _, p := range users {
		if err := c.check(ctx, a, p.Name, len(users) > 1); err != nil {
			failed = fmt.Errorf("the user %s cannot be confirmed: %w", p.Name, err)
		}
	}
	return failed
}

// due skips the users of another issuer, whose refresh tokens this one must not see.
func (c checker) due(e *directory.External) bool {
	if e.GetProvider() != c.provider || c.now().Sub(time.Unix(0, e.AskedNs)).Abs() < c.cfg.CheckEvery-c.cfg.CheckEvery/turnsPerCheck {
		return false
	}
	return len(e.RefreshToken) > 0 && !e.RefreshClaimed(c.now()) || c.provider == ldapProvider && c.needed(e)
}

// needed reports whether the user may have a key or session that has not expired.
func (c checker) needed(e *directory.External) bool { return c.now().Unix() < e.NeededUntilS }

func (c checker) check(ctx context.Context, a *iam.Account, name string, duplicated bool) error {
	// The list is older than the lease, so another gateway may have used up its refresh token.
	p, err := c.users.Get(ctx, a, directory.User, name)
	if err != nil && s3.Classify(err).Code == s3.NoSuchEntity { // deleted, renamed or merged since
		return nil
	}
	if err != nil || !c.due(p.External) {
		return err
	}
	if !c.needed(p.External) {
		return c.users.SetRefreshToken(ctx, a, p, "")
	}
	result := c.confirmation(c.provider)
	result.Duplicated = duplicated
	return c.confirm(ctx, a, p, result)
}

func (s *Service) checkLDAP(ctx context.Context, a *iam.Account, p *directory.Principal, c directory.Confirmation) error {
	if err := s.recheckLDAP(ctx, p, &c); err != nil {
		return err
	}
	return s.users.Reconfirm(ctx, a, p, c)
}

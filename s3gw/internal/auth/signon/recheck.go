package signon

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/internal/auth/signonindex"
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
		workers = append(workers, r.Worker(job.Job{Name: name, Shards: 1, Every: every, Eager: true, Lease: max(every, leaseMin), Yield: true, Exclusive: true,
			Turn: func(ctx context.Context, t *job.Turn) error { return c.turn(ctx, r, t) }}))
	}
	if s.oidc != nil {
		add("sign-on-oidc", checker{s, s.cfg.OIDC.provider(), s.checkOIDC})
	}
	if s.ldap != nil {
		add("sign-on-ldap", checker{s, ldapProvider, s.checkLDAP})
	}
	return workers
}

// turn takes the lease only for work, because gateways with another issuer need the same lease.
func (c checker) turn(ctx context.Context, r *job.Runner, t *job.Turn) error {
	a, err := c.account()
	if err != nil {
		return err
	}
	x, err := c.indexed(ctx, r, a)
	if err != nil {
		return job.Skip(err)
	}
	var buildErr error
	if x.state.BuildDue && !x.state.Complete {
		if mine, err := t.Hold(ctx); !mine {
			return job.Skip(err)
		}
		buildErr = x.build(ctx) // if it fails, the checks find their users by a listing
	}
	err = c.checkDue(ctx, x, t)
	if x.state.BuildDue && x.state.Complete && err != job.ErrSkipped { // the daily one must not delay the checks
		if mine, _ := t.Hold(ctx); mine {
			buildErr = x.build(ctx)
		}
	}
	if buildErr != nil && ctx.Err() == nil {
		c.log.Info("the index of sign-on users is built again in the next turn", "error", buildErr)
	}
	return err
}

// task reports whether it has checked a user, rather than only tidied the index.
type task func() (checked bool, err error)

func (c checker) checkDue(ctx context.Context, x *indexed, t *job.Turn) error {
	people, err := x.peopleOutsideChecks(ctx, c.provider)
	if err != nil {
		return job.Skip(err)
	}
	var tasks []task
	listed := map[string]bool{}
	for _, users := range people {
		for _, p := range users {
			listed[p.Name] = true
		}
		if c.mergeable(users) || slices.ContainsFunc(users, func(p *directory.Principal) bool { return c.due(p.External) }) {
			tasks = append(tasks, func() (bool, error) { return true, c.checkPerson(ctx, x, users) })
		}
	}
	if len(tasks) == 0 {
		if first, err := x.index.Due(ctx, c.provider, c.now(), c.dueAfter(), 1); err != nil {
			return job.Skip(err)
		} else if len(first) == 0 {
			return nil
		}
	}
	if mine, err := t.Hold(ctx); !mine {
		return job.Skip(err)
	}
	entries, err := x.index.Due(ctx, c.provider, c.now(), c.dueAfter(), 0)
	if err != nil && len(tasks) == 0 {
		return job.Skip(err)
	}
	for _, f := range entries {
		tasks = append(tasks, func() (bool, error) { return c.checkEntry(ctx, x, f, listed[f.Name]) })
	}
	return runTasks(ctx, tasks)
}

func runTasks(ctx context.Context, tasks []task) error {
	var group errgroup.Group
	var failures atomic.Int64
	group.SetLimit(checksAtOnce)
	for _, i := range rand.Perm(len(tasks)) { // so that users whose check fails hold up nobody
		if ctx.Err() != nil || failures.Load() >= failuresMax {
			break
		}
		group.Go(func() error {
			checked, err := tasks[i]()
			if err != nil {
				failures.Add(1)
			} else if checked {
				failures.Store(0)
			}
			return err
		})
	}
	return group.Wait()
}

// mergeable reports whether the provider has confirmed one of several users. Otherwise the check
// that confirms one merges them.
func (c checker) mergeable(users []*directory.Principal) bool {
	return len(users) > 1 && users[0].External.Status(c.now()) == "Active"
}

// checkPerson merges without waiting for a check, which each sign-in postpones: until the merge,
// the person is free of the other users' denials.
func (c checker) checkPerson(ctx context.Context, x *indexed, users []*directory.Principal) (failed error) {
	if c.mergeable(users) {
		if err := c.users.MergeUsers(ctx, x.a, users[0]); err != nil {
			failed = fmt.Errorf("the user %s cannot be merged with the person's others: %w", users[0].Name, err)
		}
		if !c.due(users[0].External) { // a sign-in may have delayed the merge, and revoked the others' tokens
			return failed
		}
	}
	for _, listed := range users {
		// The list is older than the lease, so another gateway may have used up its refresh token.
		p, err := x.user(ctx, listed.Name)
		if p != nil && c.due(p.External) {
			err = c.check(ctx, x.a, p, len(users) > 1)
		}
		if err != nil {
			failed = errUnconfirmed(listed.Name, err)
		}
	}
	return failed
}

// checkEntry checks the user of an entry, and then retires the entry if that has outdated it.
func (c checker) checkEntry(ctx context.Context, x *indexed, f signonindex.Found, listed bool) (checked bool, err error) {
	p, err := x.follow(ctx, f)
	if checked = p != nil && !listed && c.due(p.External); checked {
		err = c.check(ctx, x.a, p, false)
	}
	if checked && err == nil {
		if f, there := x.index.Reread(ctx, f); there { // the claim of a refresh token has written it again
			_, _ = x.follow(ctx, f) // if this fails, the next turn does it
		}
	}
	if err != nil {
		err = errUnconfirmed(f.Name, err)
	}
	return checked, err
}

func errUnconfirmed(name string, cause error) error {
	return fmt.Errorf("the user %s cannot be confirmed: %w", name, cause)
}

func (c checker) dueAfter() time.Duration { return c.cfg.CheckEvery - c.cfg.CheckEvery/turnsPerCheck }

// due skips the users of another issuer, whose refresh tokens this one must not see.
func (c checker) due(e *directory.External) bool {
	if e.GetProvider() != c.provider || c.now().Sub(time.Unix(0, e.AskedNs)).Abs() < c.dueAfter() {
		return false
	}
	return len(e.RefreshToken) > 0 && !e.RefreshClaimed(c.now()) || c.provider == ldapProvider && c.needed(e)
}

// needed reports whether the user may have a key or session that has not expired.
func (c checker) needed(e *directory.External) bool { return c.now().Unix() < e.NeededUntilS }

func (c checker) check(ctx context.Context, a *iam.Account, p *directory.Principal, duplicated bool) error {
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

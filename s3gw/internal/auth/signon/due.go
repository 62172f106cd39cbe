package signon

// The job finds its work in package signonindex. It lists all users only while that is incomplete.

import (
	"cmp"
	"context"
	"hash/maphash"
	"slices"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/internal/auth/signonindex"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/s3"
)

// indexed are the users of the account, with their index.
type indexed struct {
	*Service
	a     *iam.Account
	index signonindex.Index
	state signonindex.State
}

func (s *Service) indexed(ctx context.Context, r *job.Runner, a *iam.Account) (x *indexed, err error) {
	x = &indexed{Service: s, a: a, index: signonindex.Index{Runner: r, Account: a.Canonical}}
	x.state, err = x.index.State(ctx)
	return x, err
}

// build indexes the users of all providers. Of each person it keeps a hash and a name in memory.
func (x *indexed) build(ctx context.Context) error {
	seed, names := maphash.MakeSeed(), map[uint64]string{}
	for marker, more := "", true; more; more = marker != "" {
		page, next, err := x.users.List(ctx, x.a, directory.User, directory.ExternalPath, marker, directory.ListMax)
		if err != nil {
			return err
		}
		var entries []signonindex.Entry
		for _, p := range page {
			e := p.External
			if e == nil {
				continue
			}
			entries = append(entries, x.entriesOf(p)...)
			entries = append(entries, signonindex.KnownAs(p.Name, e)...)
			person := maphash.Comparable(seed, [2]string{e.Provider, e.Subject})
			if other, seen := names[person]; seen {
				for _, name := range []string{other, p.Name} {
					entries = append(entries, signonindex.Entry{List: signonindex.Duplicates, Provider: e.Provider, Name: name})
				}
			}
			names[person] = p.Name
		}
		if err := x.index.Insert(ctx, entries); err != nil {
			return err
		}
		marker = next
	}
	err := x.index.Finish(ctx, x.state)
	x.state.Complete, x.state.BuildDue = x.state.Complete || err == nil, err != nil
	return err
}

// entriesOf accepts nil.
func (x *indexed) entriesOf(p *directory.Principal) []signonindex.Entry {
	if p == nil {
		return nil
	}
	return signonindex.EntriesOf(p.Name, p.External, x.now())
}

// user returns nil if there is no such external user: it was deleted, renamed or merged.
func (x *indexed) user(ctx context.Context, name string) (*directory.Principal, error) {
	p, err := x.users.Get(ctx, x.a, directory.User, name)
	if err != nil && s3.Classify(err).Code != s3.NoSuchEntity {
		return nil, err
	}
	if err != nil || p.External == nil {
		return nil, nil
	}
	return p, nil
}

// follow returns the user of an entry. If the entry is outdated, it retires it and returns nil.
func (x *indexed) follow(ctx context.Context, f signonindex.Found) (*directory.Principal, error) {
	p, err := x.user(ctx, f.Name)
	if err != nil || slices.Contains(x.entriesOf(p), f.Entry) {
		return p, err
	}
	return nil, x.index.Retire(ctx, f, x.entriesOf(p))
}

// people groups the users of a provider by person. There are several if an older release created a
// user for each of the person's names. The best one to keep comes first, because the provider may have
// revoked the refresh tokens of the others.
func (x *indexed) people(provider string, all []*directory.Principal) map[string][]*directory.Principal {
	slices.SortFunc(all, func(p, q *directory.Principal) int {
		return cmp.Or(cmp.Compare(x.rank(q.External), x.rank(p.External)), cmp.Compare(q.External.AskedNs, p.External.AskedNs), cmp.Compare(q.CreatedNs, p.CreatedNs))
	})
	bySubject := map[string][]*directory.Principal{}
	for _, p := range all {
		if e := p.External; e.Provider == provider {
			bySubject[e.Subject] = append(bySubject[e.Subject], p)
		}
	}
	return bySubject
}

// rank is highest for an active user that can be confirmed again with a refresh token.
func (s *Service) rank(e *directory.External) int {
	switch {
	case e.Status(s.now()) != "Active":
		return 0
	case len(e.RefreshToken) == 0:
		return 1
	}
	return 2
}

// peopleOutsideChecks returns those whom the list of checks does not serve: the people with several
// users, or all while the index is incomplete.
func (x *indexed) peopleOutsideChecks(ctx context.Context, provider string) (map[string][]*directory.Principal, error) {
	if !x.state.Complete {
		all, err := x.users.ExternalUsers(ctx, x.a)
		return x.people(provider, all), err
	}
	entries, err := x.index.All(ctx, signonindex.Duplicates, provider)
	if err != nil {
		return nil, err
	}
	var users []*directory.Principal
	for _, f := range entries {
		p, err := x.user(ctx, f.Name)
		if err != nil {
			return nil, err
		}
		if p != nil && p.Name == f.Name {
			users = append(users, p)
		}
	}
	people, duplicates := x.people(provider, users), map[string]bool{}
	for subject, own := range people {
		if len(own) == 1 {
			delete(people, subject)
			continue
		}
		for _, p := range own {
			duplicates[p.Name] = true
		}
	}
	// A build writes these entries in pairs, so one that is alone is outdated, or gets a new version.
	for _, f := range entries {
		if !duplicates[f.Name] {
			_ = x.index.Retire(ctx, f, nil) // otherwise the next turn does
		}
	}
	return people, nil
}

// pausedUsers passes users to fn until it fails. They include all who are paused and have credentials.
func (x *indexed) pausedUsers(ctx context.Context, provider string, fn func(*directory.Principal) error) error {
	var users []*directory.Principal
	var entries []signonindex.Found
	var err error
	if x.state.Complete {
		entries, err = x.index.All(ctx, signonindex.Paused, provider)
	} else {
		users, err = x.users.ExternalUsers(ctx, x.a)
	}
	if err != nil {
		return job.Skip(err)
	}
	for _, p := range users {
		if err := fn(p); err != nil {
			return err
		}
	}
	for _, f := range entries {
		p, err := x.follow(ctx, f)
		if err != nil {
			return job.Skip(err)
		}
		if p != nil {
			if err := fn(p); err != nil {
				return err
			}
		}
	}
	return nil
}

package sitesync

import (
	"context"
	"errors"
	"slices"
	"time"

	"ashlar/internal/parallel"
	"ashlar/s3gw/internal/standby/sitestore"
	"ashlar/s3gw/internal/standby/writegate"
)

// Staged content whose version will never come counts against quotas, and no client can abort it at a
// standby. So the receiver finds it, and needs nothing that a sender may have forgotten. Dropping too
// much loses no data: the sender is told again what is lacking.

const (
	abandonedEvery = 10 * time.Second
	// Staged content is dropped when no more of it has arrived for a time: unexpectedFor if no site should be
	// sending, repairFor if this site already has the version, and stagedFor in any case.
	unexpectedFor, repairFor = time.Minute, time.Hour
)

// family is the uploads of one version.
type family struct {
	tasks []*entry
	last  time.Time // when content arrived last
}

// dropAbandoned is a task of tidy.
func (s *Service) dropAbandoned(ctx context.Context, st *state) error {
	families, failure := s.families(ctx, st)
	var abandoned, open, unexpected []writegate.Object
	for name, f := range families {
		here, err := s.objects.HasVersionOf(ctx, name)
		switch idle := s.now().Sub(f.last); {
		case !st.paired(), idle > stagedFor, here && idle > repairFor:
			abandoned = append(abandoned, name)
		case err != nil:
			failure = err
		case !here && idle > unexpectedFor && !st.awaitsVersions(f.last):
			unexpected = append(unexpected, name)
			fallthrough
		default:
			open = append(open, name)
		}
	}
	for page := range slices.Chunk(open, pageRows) {
		rep, err := s.ask(ctx, st, opAbandoned, request{Families: page})
		if err != nil { // the other site is older, or the status says that it cannot be reached
			abandoned = append(abandoned, unexpected...)
			break
		}
		abandoned = append(abandoned, rep.Families...)
	}
	var tasks []*entry
	for _, name := range abandoned {
		tasks = append(tasks, families[name].tasks...)
	}
	return errors.Join(failure, s.unstage(ctx, tasks))
}

// awaitsVersions reports whether the other site may still be sending a version that it was sending at a time.
func (st *state) awaitsVersions(since time.Time) bool {
	if st.Role == primary {
		return st.PeerReturning
	}
	return st.Complete.Before(since.Add(unexpectedFor))
}

// families returns the uploads that have content, and ends the tasks of the others.
func (s *Service) families(ctx context.Context, st *state) (map[writegate.Object]family, error) {
	all := map[writegate.Object]family{}
	err := s.inPages(ctx, st, writegate.Key(writegate.SortUpload), writegate.Key(writegate.SortUpload+1), func(page []*entry) error {
		last := make([]time.Time, len(page))
		failure := parallel.Try(atOnce, len(page), func(i int) error {
			if last[i], page[i].err = s.objects.LastStaged(ctx, page[i].Object); page[i].err != nil {
				last[i] = s.now()
			}
			return page[i].err
		})
		var ended []*entry
		for i, e := range page {
			name := sitestore.FamilyOf(e.Object)
			if last[i].IsZero() {
				ended = append(ended, e)
			} else {
				all[name] = family{append(all[name].tasks, e), later(all[name].last, last[i])}
			}
		}
		return errors.Join(failure, s.unstage(ctx, ended))
	})
	return all, err
}

// withoutVersion returns the families for which this site has nothing to send.
func (s *Service) withoutVersion(ctx context.Context, families []writegate.Object) (without []writegate.Object, err error) {
	for _, name := range families {
		has, err := s.objects.HasVersionOf(ctx, name)
		if err != nil {
			return nil, err
		}
		if !has {
			without = append(without, name)
		}
	}
	return without, nil
}

// unstage aborts the uploads of tasks, and removes those.
func (s *Service) unstage(ctx context.Context, tasks []*entry) error {
	s = s.forRemoval()
	return parallel.Try(atOnce, len(tasks), func(i int) error {
		if err := s.objects.Unstage(ctx, tasks[i].Object); err != nil {
			return err
		}
		return s.remove(ctx, writegate.Pass{Writer: writegate.Recovery}, tasks[i:i+1])
	})
}

// dropStaged drops all staged content of a site that is about to accept writes. A failure must not
// hold that up, and dropAbandoned finds the rest.
func (s *Service) dropStaged(ctx context.Context, st *state) {
	ctx, cancel := context.WithTimeout(ctx, greetTimeout)
	defer cancel()
	_ = s.inPages(ctx, st, writegate.Key(writegate.SortUpload), writegate.Key(writegate.SortUpload+1), func(page []*entry) error { return s.unstage(ctx, page) })
}

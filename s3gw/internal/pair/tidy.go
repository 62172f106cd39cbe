package pair

import (
	"context"
	"errors"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/parallel"
	"ashlar/s3gw/internal/gate"
	"ashlar/s3gw/store"
)

const (
	// tombstonesFor is how far tombstones reach back from the horizon. It must exceed clockMargin.
	tombstonesFor = time.Hour
	// stagedFor is how long content may wait for its version.
	stagedFor = 7 * 24 * time.Hour
	// The log of a standby and the conflicts are looked at every lookEvery, all old rows every sweepEvery.
	lookEvery, sweepEvery = 20 * time.Second, 10 * time.Minute
)

// tidy applies the deletions that are due, and removes the rows that have done their work, until ctx ends.
func (s *Service) tidy(ctx context.Context) {
	var looked, swept time.Time
	for ashlar.Sleep(ctx, tickEvery) == nil {
		st, err := s.current(ctx)
		if err != nil {
			continue
		}
		following := st.Role == standby && !st.Returning && st.Ending == ""
		if following && !st.Partial {
			// A compliance retention may end later by this site's clock.
			err = s.tasks(ctx, st, gate.SortRemoval, st.dueBefore(), func(e *entry) error {
				return s.objects.Purge(ctx, st.Step, e.Entry, true)
			})
		}
		if now := s.now(); now.Sub(looked).Abs() >= lookEvery {
			looked, err = now, errors.Join(err, s.lookForConflicts(ctx))
			if following { // the gate rejects that once the site has been promoted
				err = errors.Join(err, s.sweep(ctx, st, gate.SortLog, gate.Pass{Writer: gate.Primary, Session: st.Step}, now.Add(stagedFor)))
			}
		}
		if now := s.now(); now.Sub(swept).Abs() >= sweepEvery {
			swept, err = now, errors.Join(err, s.sweepOld(ctx, st))
		}
		if err != nil && ctx.Err() == nil {
			s.log.Debug("the rows of the pair of sites are tidied again", "error", err)
		}
	}
}

func (s *Service) sweepOld(ctx context.Context, st *state) error {
	anyway := gate.Pass{Writer: gate.Recovery}
	err := s.tasks(ctx, st, gate.SortUpload, s.now().Add(-stagedFor), func(e *entry) error { return s.objects.Unstage(ctx, e.Object) })
	if st.paired() {
		return errors.Join(err, s.sweep(ctx, st, gate.SortTombstone, anyway, st.Horizon.Add(-tombstonesFor)))
	}
	// A new pair may begin meanwhile, and its rows are newer.
	before := s.now().Add(-clockMargin)
	return errors.Join(err, s.sweep(ctx, st, gate.SortTombstone, anyway, before), s.sweep(ctx, st, gate.SortLog, anyway, before))
}

// inPages calls fn with the rows of a range, a page at a time, in all shards. It continues after an error.
func (s *Service) inPages(ctx context.Context, st *state, start, end []byte, fn func([]*entry) error) (failure error) {
	note := func(err error) {
		if failure == nil {
			failure = err
		}
	}
	for shard := range ashlar.ShardID(st.Shards) {
		var page []*entry
		note(s.entries(ctx, shard, start, end, func(e *entry) error {
			if page = append(page, e); len(page) == pageRows {
				note(fn(page))
				page = nil
			}
			return nil
		}))
		if page != nil {
			note(fn(page))
		}
	}
	return failure
}

// sweep removes the rows of a sort from before a time.
func (s *Service) sweep(ctx context.Context, st *state, sort byte, pass gate.Pass, before time.Time) error {
	return s.inPages(ctx, st, gate.Key(sort), gate.Key(sort+1), func(page []*entry) error {
		var old []*entry
		for _, e := range page {
			if e.At.Before(before) {
				old = append(old, e)
			}
		}
		return s.remove(ctx, pass, old)
	})
}

// tasks runs the tasks of a sort from before a time, and removes each one that is done.
func (s *Service) tasks(ctx context.Context, st *state, sort byte, before time.Time, do func(*entry) error) error {
	return s.inPages(ctx, st, gate.Key(sort), gate.Until(sort, before), func(page []*entry) error {
		failure := parallel.Try(atOnce, len(page), func(i int) error {
			page[i].err = do(page[i])
			return page[i].err
		})
		var done []*entry
		for _, e := range page {
			if e.err == nil {
				done = append(done, e)
			}
		}
		return errors.Join(failure, s.remove(ctx, gate.Pass{Writer: gate.Recovery}, done))
	})
}

// endStandby applies the deletions that the standby has delayed, as far as applyBefore allows, and
// then opens its gates. The other versions stay, as conflicts.
func (s *Service) endStandby(ctx context.Context) error {
	st, err := s.current(ctx)
	if err != nil || st.Ending == "" {
		return err
	}
	if err := s.setGates(ctx, st); err != nil { // ends the former primary's session
		return err
	}
	ctx = meta.WithRemoval(ctx) // a cluster that is full must still change its role
	unchanged := func(now *state) error {
		if now.Step != st.Step {
			return errOtherTerm
		}
		return nil
	}
	rescan := sync.OnceValue(func() error { // the other site needs the versions that stay
		_, err := s.update(ctx, func(now *state) error {
			now.Scan = firstPosition
			return unchanged(now)
		})
		return err
	})
	err = s.tasks(ctx, st, gate.SortRemoval, forever, func(e *entry) error {
		if e.At.Before(st.applyBefore()) {
			if err := s.objects.Purge(ctx, st.Step, e.Entry, true); !errors.Is(err, store.ErrLocked) {
				return err
			}
		}
		switch stays, err := s.objects.Doomed(ctx, e.Entry); {
		case err != nil && !errors.Is(err, store.ErrNoSuchBucket):
			return err
		case stays && st.Ending == handed: // otherwise the rebase after its return finds them
			if err := rescan(); err != nil {
				return err
			}
		}
		return s.objects.Purge(ctx, st.Step, e.Entry, false)
	})
	if err == nil {
		err = s.objects.RedistributeQuotas(ctx)
	}
	if err == nil {
		err = s.objects.AwaitRenames(ctx)
	}
	if err != nil {
		return err
	}
	if st.Ending == leaving {
		// After ErrSession, the update below tells whether another gateway has done it.
		if err := s.identities.EndSessions(ctx, st.Step); err != nil && !errors.Is(err, gate.ErrSession) {
			return err
		}
	}
	_, err = s.update(ctx, func(now *state) error {
		if now.Ending == "" && now.Term == st.Term { // another gateway was faster
			return nil
		}
		now.Role, now.action, now.PromotedWith = primary, "Promote", now.choice()
		switch now.Ending {
		case handed:
			now.PeerRole = standby
		case forced:
			now.action = "PromoteAlone"
		case leaving:
			now.Role, now.action = none, "Remove"
		}
		now.Ending, now.Returning, now.Outdated, now.SendProblem = "", false, false, ""
		now.ApplyDelayed, now.KeepAsked = false, time.Time{} // Damaged stays, and counts again after a failback
		return unchanged(now)
	})
	return err
}

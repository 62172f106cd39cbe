package sitesync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"ashlar"
	"ashlar/internal/parallel"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/internal/standby/writegate"
)

const (
	// tombstonesFor is how far tombstones reach back from the horizon. It must exceed clockMargin.
	tombstonesFor = time.Hour
	// stagedFor is how long content may wait for its version.
	stagedFor = 7 * 24 * time.Hour
	// The log of a standby and the conflicts are looked at every lookEvery, all old rows every sweepEvery.
	lookEvery, sweepEvery = 20 * time.Second, 10 * time.Minute
	// tidyFailuresMin failures of a task in a row are a problem.
	tidyFailuresMin = 3
)

// tidyTask is one of the things that tidy repeats.
type tidyTask struct {
	// name completes "the standby cannot".
	name  string
	every time.Duration
	run   func(context.Context, *state) error

	last     time.Time
	failures int // in a row
	problem  string
}

// tidy applies the deletions that are due, and removes the rows that have done their work, until ctx ends.
// A task that keeps failing is a problem in the status.
func (s *Service) tidy(ctx context.Context, turn *job.Turn) {
	tasks := []*tidyTask{
		{name: "apply the deletions that are due", run: s.applyDue},
		{name: "remove deleted versions that are unreadable", every: healthEvery, run: s.applyLost},
		{name: "look for conflicts", every: lookEvery, run: func(ctx context.Context, _ *state) error { return s.lookForConflicts(ctx) }},
		{name: "clear its log", every: lookEvery, run: s.clearLog},
		{name: "remove abandoned transfers", every: abandonedEvery, run: s.dropAbandoned},
		{name: "look for overwritten versions", every: sweepEvery, run: s.forgetOverwrites},
		{name: "remove old rows", every: sweepEvery, run: s.sweepOld},
	}
	for ashlar.Sleep(ctx, tickEvery) == nil {
		st, err := s.current(ctx)
		if err != nil {
			continue // the status fails too
		}
		problem := ""
		for _, task := range tasks {
			s.runTidyTask(ctx, turn, st, task)
			problem = cmp.Or(problem, task.problem)
		}
		if problem != st.TidyProblem {
			_, _ = s.update(ctx, func(st *state) error { // the next round tries again
				st.TidyProblem = problem
				return nil
			})
		}
	}
}

func (s *Service) runTidyTask(ctx context.Context, turn *job.Turn, st *state, task *tidyTask) {
	pause := task.every
	if task.failures > 0 {
		pause = min(pause, lookEvery)
	}
	if s.now().Sub(task.last).Abs() < pause {
		return
	}
	task.last = s.now()
	switch err := task.run(ctx, st); {
	case ctx.Err() != nil, errors.Is(err, writegate.ErrSession): // the next round has the new session
	case err == nil:
		task.failures, task.problem = 0, ""
		turn.Note(ctx, task.name, nil)
	default:
		turn.Note(ctx, task.name, fmt.Errorf("cannot %s: %w", task.name, err))
		task.failures++
		if task.failures == tidyFailuresMin {
			task.problem = fmt.Sprintf("the %s cannot %s, see `ashlar status` there: %s", st.Role, task.name, textOf(err))
		}
	}
}

// following reports whether the site is a standby that only receives.
func (st *state) following() bool { return st.Role == standby && !st.Returning && st.Ending == "" }

// clearLog removes the entries that a standby has from its time as the primary. The gates reject that
// once it has been promoted.
func (s *Service) clearLog(ctx context.Context, st *state) error {
	if !st.following() {
		return nil
	}
	return s.sweepLog(ctx, st, writegate.Pass{Writer: writegate.Primary, Session: st.Step}, forever)
}

// sweepLog is sweep for the log and the note entries.
func (s *Service) sweepLog(ctx context.Context, st *state, pass writegate.Pass, before time.Time) error {
	return errors.Join(s.sweep(ctx, st, writegate.SortLog, pass, before), s.sweep(ctx, st, writegate.SortNote, pass, before))
}

func (s *Service) sweepOld(ctx context.Context, st *state) error {
	anyway := writegate.Pass{Writer: writegate.Recovery}
	if st.paired() {
		return s.sweep(ctx, st, writegate.SortTombstone, anyway, st.Horizon.Add(-tombstonesFor))
	}
	// A new pair may begin meanwhile, and its rows are newer.
	before := s.now().Add(-clockMargin)
	return errors.Join(s.sweep(ctx, st, writegate.SortTombstone, anyway, before), s.sweepLog(ctx, st, anyway, before))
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
			page = append(page, e)
			if len(page) == pageRows {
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

// sweep removes the rows of a sort that are older than before.
func (s *Service) sweep(ctx context.Context, st *state, sort byte, pass writegate.Pass, before time.Time) error {
	return s.inPages(ctx, st, writegate.Key(sort), writegate.Key(sort+1), func(page []*entry) error {
		var old []*entry
		for _, e := range page {
			if e.At.Before(before) {
				old = append(old, e)
			}
		}
		return s.remove(ctx, pass, old)
	})
}

// errLater leaves a row in its queue, and is no failure.
var errLater = errors.New("the task is left for later")

// tasks works through a queue, such as that of delayed deletions. It calls do for each row that was
// queued before a time, and removes the row if that succeeds.
func (s *Service) tasks(ctx context.Context, st *state, sort byte, before time.Time, do func(*entry) error) error {
	return s.inPages(ctx, st, writegate.Key(sort), writegate.Until(sort, before), func(page []*entry) error {
		failure := parallel.Try(atOnce, len(page), func(i int) error {
			page[i].err = do(page[i])
			if page[i].err == errLater {
				return nil
			}
			return page[i].err
		})
		var done []*entry
		for _, e := range page {
			if e.err == nil {
				done = append(done, e)
			}
		}
		return errors.Join(failure, s.remove(ctx, writegate.Pass{Writer: writegate.Recovery}, done))
	})
}

// endStandby applies the deletions that the standby has delayed, as far as the operator has chosen, and
// then opens its gates. The other versions stay, as conflicts.
func (s *Service) endStandby(ctx context.Context) error {
	st, err := s.current(ctx)
	if err != nil || st.Ending == "" {
		return err
	}
	if err := s.setGates(ctx, st); err != nil { // ends the former primary's session
		return err
	}
	s = s.forRemoval() // a cluster that is full must still change its role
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
	err = s.tasks(ctx, st, writegate.SortRemoval, forever, func(e *entry) error {
		return s.settleDeletion(ctx, st, e, rescan)
	})
	if err == nil {
		s.dropStaged(ctx, st)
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
		if err := s.identities.EndSessions(ctx, st.Step); err != nil && !errors.Is(err, writegate.ErrSession) {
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
		if now.Keep != nil {
			now.detail = "kept the versions that were deleted " + now.Keep.String()
		}
		now.protection = protection{Kept: now.Keep}
		now.ApplyDelayed, now.KeepAsked = false, time.Time{} // Damaged stays, and counts again after a failback
		return unchanged(now)
	})
	return err
}

package sitesync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"ashlar"
	"ashlar/s3gw/internal/job"
)

const (
	// tickEvery is how often the sites greet each other, and the primary tells how complete the standby is.
	tickEvery = 2 * time.Second
	// contactEvery is how often the time of the last contact is stored.
	contactEvery = 10 * time.Second
)

// job is the work of the one gateway that holds the lease.
func (s *Service) job() job.Job {
	return job.Job{Name: "site", Shards: 1, Every: tickEvery, Eager: true, Lease: 8 * time.Second, Exclusive: true,
		Turn: func(ctx context.Context, t *job.Turn) error {
			if st, err := s.read(ctx); err != nil || st.Role == "" {
				return job.Skip(err)
			}
			if mine, err := t.Hold(ctx); !mine {
				return job.Skip(err)
			}
			var revoked revocation
			var tidying sync.WaitGroup
			defer tidying.Wait()
			tidying.Go(func() { s.tidy(ctx, t) })
			tidying.Go(func() { s.watchHealth(ctx) })
			var w work
			defer w.stop()
			for ticked := true; ticked; ticked = ashlar.Sleep(ctx, tickEvery) == nil {
				s.noteProblem(ctx, s.tick(ctx, &w, &revoked))
			}
			return nil
		}}
}

// work is what the job does beside its ticks: it sends, merges, or ends a standby's role.
type work struct {
	name   string
	cancel context.CancelFunc
	done   chan struct{}
}

// run starts fn, unless work of this name is still running.
func (w *work) run(ctx context.Context, name string, fn func(context.Context)) {
	if w.name == name {
		select {
		case <-w.done:
		default:
			return
		}
	}
	w.stop()
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	*w = work{name, cancel, done}
	go func() {
		defer close(done)
		fn(ctx)
	}()
}

func (w *work) stop() {
	if w.cancel != nil {
		w.cancel()
		<-w.done
	}
	*w = work{}
}

// tick completes what a gateway may have left half done, greets the other site, and starts the work
// that the roles call for.
func (s *Service) tick(ctx context.Context, w *work, revoked *revocation) error {
	st, err := s.update(ctx, func(st *state) error {
		if !st.YieldUntil.IsZero() && s.now().After(st.YieldUntil) {
			st.YieldUntil, st.action = time.Time{}, "Resume"
		}
		return nil
	})
	if err != nil {
		return err
	}
	// A shard that is unavailable must not keep a revocation from being sent.
	gatesErr := s.setGates(ctx, st)
	revokeErr := s.revoke(ctx, st, revoked)
	switch {
	case st.Joining:
		return s.finishJoin(ctx)
	case st.Ending != "":
		w.run(ctx, "end", func(ctx context.Context) { s.noteWork(ctx, s.endStandby(ctx)) })
		return gatesErr
	case !st.paired():
		w.stop()
		return gatesErr
	}
	st, other, err := s.contact(ctx)
	switch {
	case err != nil:
		return err
	case st.Role == primary && other.Role == standby && !other.Returning && other.Term == st.Term:
		w.run(ctx, fmt.Sprint("send ", st.Term, st.Rebase), (&sender{Service: s, term: st.Term, rebase: st.Rebase}).run)
	case st.Returning && other.Role == primary && other.Term == st.Term:
		w.run(ctx, fmt.Sprint("merge ", st.Term), func(ctx context.Context) { s.noteWork(ctx, s.merge(ctx, st, other)) })
	default:
		w.stop()
	}
	return cmp.Or(gatesErr, revokeErr)
}

// noteProblem stores what keeps the sites apart, for the status at every gateway.
func (s *Service) noteProblem(ctx context.Context, problem error) {
	if ctx.Err() == nil {
		_, _ = s.update(ctx, func(st *state) error { // the next tick tries again
			if text := textOf(problem); st.Role != "" && text != st.ContactProblem {
				if st.ContactProblem == "" {
					s.log.Warn("the other site cannot be kept up to date", "peer", st.Peer, "error", problem)
				}
				st.ContactProblem = text
			}
			st.noteApart(s.now())
			return nil
		})
	}
}

// noteWork does the same for work that has ended.
func (s *Service) noteWork(ctx context.Context, problem error) {
	if ctx.Err() == nil {
		_, _ = s.update(ctx, func(st *state) error {
			st.SendProblem = textOf(problem)
			return nil
		})
	}
}

func textOf(err error) string {
	const bytesMax = 2000
	if err == nil {
		return ""
	}
	return fmt.Sprintf("%.*s", bytesMax, err)
}

// hear reacts to the state that the other site has reported, whichever of the two has called.
func (st *state) hear(other standing, now time.Time) {
	if st.paired() && other.Pair == st.Pair && other.Role == primary && now.Sub(st.PrimarySeen).Abs() >= contactEvery {
		st.PrimarySeen = now
	}
	if !st.paired() || other.Pair != st.Pair || other.Role == none || st.Ending == leaving || !other.Term.after(st.Term) {
		return
	}
	st.Term = other.Term
	asked := st.Role == standby && !st.YieldAsked.IsZero()
	if asked && st.Term.Primary == st.Site && !st.Returning && !other.Returning && st.Token.ID == other.Token.ID {
		st.Ending = handed
	} else {
		st.stepDown()
	}
}

// contact greets the other site, and returns both states as they are afterwards.
func (s *Service) contact(ctx context.Context) (st *state, other standing, err error) {
	before, err := s.current(ctx)
	if err != nil {
		return nil, other, err
	}
	rep, err := s.ask(ctx, before, opHello, request{Profile: s.profile(before)})
	if err != nil {
		return nil, other, err
	}
	if rep.From == nil {
		return nil, other, errors.New("the other site has not said what it is")
	}
	switch other = *rep.From; {
	case rep.Cluster == s.rows.Map().Cluster && other.Site == before.Site:
		return nil, other, fmt.Errorf("the target %q leads to this cluster itself: correct it in gateway.toml", before.Peer)
	case other.Pair == before.Pair && other.Role != none:
	case before.Role == primary && (other.vacant() || other.Role == standby && other.PeerCluster == s.rows.Map().Cluster):
		if err := s.invite(ctx, before, false); err != nil {
			return nil, other, err
		}
		return nil, other, errors.New("the other site was empty, and has just become the standby")
	case other.vacant():
		return nil, other, errors.New("the other site belongs to no pair, so it was rebuilt or restored: run `ashlar site promote --accept-missing-writes` here, and it is filled again")
	default:
		return nil, other, errors.New("the other site has left the pair: run `ashlar site remove` here too")
	}
	st, err = s.update(ctx, func(st *state) error {
		now := s.now()
		st.hear(other, now)
		st.compareProfiles(s.profile(st), rep.Profile, now)
		st.PeerProblem = ""
		if rep.Profile != nil {
			st.PeerProblem = rep.Profile.Problem
		}
		// Only a token that did not change during the call can be compared.
		if st.Role == primary && other.Role == standby && !other.Returning && other.Term == st.Term && st.Token == before.Token &&
			other.Token.ID != st.Token.ID && other.Token.ID != st.Token.Previous {
			if other.Token.Number < st.Token.Number {
				st.rebase(other, now)
				st.action = "Rebase"
			} else {
				st.stepDown()
			}
		}
		st.PeerUnavailable = other.Role == standby && other.Unavailable
		st.PeerProtection = rep.Protection
		st.PeerDamaged = other.Role == standby && other.Damaged
		if st.PeerRole != other.Role || st.PeerReturning != other.Returning || st.ContactProblem != "" || now.Sub(st.Contact).Abs() >= contactEvery {
			st.Contact, st.PeerRole, st.PeerReturning, st.PeerCluster = now, other.Role, other.Returning, rep.Cluster
		}
		return nil
	})
	return st, other, err
}

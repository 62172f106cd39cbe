package pair

import (
	"context"
	"errors"
	"fmt"
	"time"

	"ashlar"
	"ashlar/s3gw/internal/gate"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store"
)

// A standby may have the last copy of what was deleted by mistake or by an attacker. So a promotion
// applies the deletions that are not due yet only with the operator's consent.

// previewMax bounds the versions that are counted for the operator.
const previewMax = 1000

// keepFor is how long a command's choice to keep rules out the other one. A command that is still
// running repeats it sooner.
const keepFor = promoteWait + greetTimeout

var forever = time.Unix(0, 1<<63-1)

// DecideDeletions says what the next promotion does with deletions that are not due yet. Without a
// choice it fails if there are any, and describes them. Those that arrive afterwards are kept.
// Of two commands at the same time, the one that keeps prevails until a promotion has begun to delete.
func (s *Service) DecideDeletions(ctx context.Context, choice string) error {
	if choice != "" && choice != replication.DeletionsApply && choice != replication.DeletionsKeep {
		return operatorError("--deletions is apply or keep, not %.40q.", choice)
	}
	if _, err := s.paired(ctx); err != nil {
		return err
	}
	st, err := s.update(ctx, func(st *state) error {
		switch now := s.now(); {
		case st.Role != standby || st.Ending != "":
			return st.checkChoice(choice)
		case choice == replication.DeletionsKeep:
			st.KeepAsked = now
		case choice == replication.DeletionsApply && st.KeepDeleted > 0 && now.Sub(st.KeepAsked).Abs() < keepFor:
			return operatorError("Another command is promoting this site with --deletions keep, so nothing is destroyed. If that has ended, repeat this one in %v.", keepFor)
		}
		st.ApplyDelayed = choice == replication.DeletionsApply
		return nil
	})
	if err != nil || choice != "" || st.Role != standby || st.Ending != "" || st.KeepDeleted == 0 {
		return err
	}
	count, first, err := s.delayed(ctx, st)
	if err != nil || count == 0 {
		return err
	}
	number := fmt.Sprint(count)
	if count == previewMax {
		number = "at least " + number
	}
	return operatorError("This site may have the last copy of versions that the primary has deleted permanently: %s, such as %s, deleted at %s UTC. "+
		"Repeat the command with --deletions apply to destroy them here too, or with --deletions keep to bring them back, each as a conflict.",
		number, s.describe(first.Subject), first.At.Format(time.DateTime))
}

// choice is what a promotion that begins now does with the deletions that are not due yet.
func (st *state) choice() string {
	switch {
	case st.KeepDeleted == 0:
		return ""
	case st.ApplyDelayed:
		return replication.DeletionsApply
	}
	return replication.DeletionsKeep
}

// checkChoice fails if a promotion has begun or ended with another choice than a command's.
func (st *state) checkChoice(asked string) error {
	differs := func(made string) bool { return asked != "" && made != "" && made != asked }
	switch promoting := st.Ending == handed || st.Ending == forced; {
	case promoting && differs(st.choice()):
		return operatorError("A promotion with --deletions %s has already begun. Repeat it with that choice to finish it.", st.choice())
	case st.Role != primary || !differs(st.PromotedWith):
		return nil
	case st.PromotedWith == replication.DeletionsApply:
		return operatorError("This site is the primary, but it was promoted with --deletions apply: the deleted versions that it had kept are destroyed.")
	}
	return operatorError("This site is the primary, but another command has kept the deleted versions. `ashlar site conflicts` lists them.")
}

var errEnough = errors.New("enough versions were counted")

// delayed counts the versions whose deletion is not due yet, up to previewMax, and returns the earliest of them.
func (s *Service) delayed(ctx context.Context, st *state) (count int, first *entry, err error) {
	gone := map[ashlar.BucketID]bool{} // the copy of a deleted bucket loses nothing
	for shard := 0; shard < st.Shards && err == nil; shard++ {
		err = s.entries(ctx, ashlar.ShardID(shard), gate.Until(gate.SortRemoval, st.dueBefore()), gate.Key(gate.SortRemoval+1), func(e *entry) error {
			if gone[e.Object.BucketID] {
				return nil
			}
			doomed, err := s.objects.Doomed(ctx, e.Entry)
			if errors.Is(err, store.ErrNoSuchBucket) {
				gone[e.Object.BucketID] = true
				return nil
			}
			if !doomed {
				return err
			}
			if first == nil || e.At.Before(first.At) {
				first = e
			}
			if count++; count == previewMax {
				return errEnough
			}
			return nil
		})
	}
	if err == errEnough {
		err = nil
	}
	return count, first, err
}

// dueBefore is the time before which a deletion has waited long enough at a standby.
func (st *state) dueBefore() time.Time { return st.Complete.Add(-st.KeepDeleted) }

// applyBefore is the time before which deletions are applied when a standby's role ends. One from
// after the time up to which it is complete may depend on a write that it lacks.
func (st *state) applyBefore() time.Time {
	switch {
	case st.Ending == leaving, st.KeepDeleted > 0 && !st.ApplyDelayed:
		return st.dueBefore()
	case st.Ending == handed:
		return forever
	}
	return st.Complete
}

package sitesync

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"ashlar"
	"ashlar/s3gw/internal/standby/sitestore"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store"
)

// A standby may have the last copy of what was deleted by mistake or by an attacker. So a promotion
// applies the deletions that are not due yet only with the operator's consent.

// previewMax bounds the versions that are counted for the operator.
const previewMax = 1000

// keepFor is how long a command's choice to keep the deleted versions blocks another command's choice to destroy
// them. A command that is still running repeats its choice sooner.
const keepFor = promoteWait + greetTimeout

var forever = time.Unix(0, 1<<63-1)

// DecideDeletions says what the next promotion does with deletions that are not due yet. Without a
// choice it fails if there are any, and describes them. Those that arrive afterwards are kept.
// Of two commands at the same time, the one that keeps prevails until a promotion has begun to delete.
func (s *Service) DecideDeletions(ctx context.Context, choice string) error {
	return s.decide(ctx, Promotion{Deletions: choice})
}

func (s *Service) decide(ctx context.Context, p Promotion) error {
	choice := p.Deletions
	if choice != "" && choice != replication.DeletionsApply && choice != replication.DeletionsKeep {
		return operatorError("--deletions is apply or keep, not %.40q.", choice)
	}
	if err := s.checkFilter(ctx, p); err != nil {
		return err
	}
	st, err := s.update(ctx, func(st *state) error {
		destroysMore := choice == replication.DeletionsApply || !p.Only.Includes(orAll(st.Keep))
		switch now := s.now(); {
		case st.Role != standby || st.Ending != "":
			return st.checkChoice(p)
		case destroysMore && st.KeepDeleted > 0 && now.Sub(st.KeepAsked).Abs() < keepFor:
			return operatorError("Another command is promoting this site with --deletions keep, so nothing is destroyed. If that has ended, repeat this one in %v.", keepFor)
		case choice == replication.DeletionsKeep:
			st.KeepAsked, st.Keep = now, &p.Only
		default:
			st.Keep = nil
		}
		st.ApplyDelayed = choice == replication.DeletionsApply
		return nil
	})
	if err != nil || choice != "" || st.Role != standby || st.Ending != "" || st.KeepDeleted == 0 {
		return err
	}
	return s.checkNoneKept(ctx, st)
}

// checkLateOverwrites stops a switch-over without a choice if an overwrite has arrived since its start. Keeping
// that version would suspend its bucket's versioning permanently. The primary hands over only for the token in
// st, so nothing arrives after the last check.
func (s *Service) checkLateOverwrites(ctx context.Context, st *state) error {
	if st.OverwriteStep == 0 || st.choice() != replication.DeletionsKeep || st.Keep != nil {
		return nil
	}
	return s.checkNoneKept(ctx, st)
}

// checkNoneKept asks for a choice if the standby keeps versions whose deletion is not due.
func (s *Service) checkNoneKept(ctx context.Context, st *state) error {
	count, first, err := s.delayed(ctx, st, replication.DeletionFilter{}, previewMax)
	if err != nil || count == 0 {
		return err
	}
	number := fmt.Sprint(count)
	if count == previewMax {
		number = "at least " + number
	}
	warning := ""
	if st.wasFull() {
		warning = "It was full, so it may lack what has replaced them. "
	}
	return operatorError("This site may have the last copy of versions that the primary has overwritten or deleted permanently: %s, such as %s, deleted at %s UTC. %s"+
		"`ashlar site deletions` shows them. Repeat the command with --deletions apply to destroy them here too, or with --deletions keep to bring them back, "+
		"each as a conflict. --bucket and --since keep only some.",
		number, s.describe(first.Subject), first.At.Format(time.DateTime), warning)
}

func orAll(filter *replication.DeletionFilter) replication.DeletionFilter {
	if filter == nil {
		return replication.DeletionFilter{}
	}
	return *filter
}

// checkFilter rejects a filter that keeps nothing, or nothing of one of its buckets. A mistyped name or
// time would destroy what the operator wants to keep.
func (s *Service) checkFilter(ctx context.Context, p Promotion) error {
	st, err := s.paired(ctx)
	switch {
	case err != nil || p.Only.All():
		return err
	case p.Deletions != replication.DeletionsKeep:
		return operatorError("--bucket, --since and --before need --deletions keep.")
	case st.checkStandby() != nil:
		return nil
	}
	for i := range max(len(p.Only.Buckets), 1) {
		one := p.Only
		if len(one.Buckets) > 0 {
			one.Buckets = one.Buckets[i : i+1]
		}
		count, _, err := s.delayed(ctx, st, one, 1)
		if err != nil {
			return err
		}
		if count == 0 {
			return operatorError("Nothing was changed: this site keeps no version that was deleted %v. `ashlar site deletions` shows what it keeps.", one)
		}
	}
	return nil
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
func (st *state) checkChoice(p Promotion) error {
	asked := p.Deletions
	keptLess := func(made *replication.DeletionFilter) bool {
		return asked == replication.DeletionsKeep && !orAll(made).Includes(p.Only)
	}
	differs := func(made string) bool { return asked != "" && made != "" && made != asked }
	switch promoting := st.Ending == handed || st.Ending == forced; {
	case promoting && differs(st.choice()):
		return operatorError("A promotion with --deletions %s has already begun. Repeat it with that choice to finish it.", st.choice())
	case promoting && keptLess(st.Keep):
		return operatorError("A promotion has already begun that keeps only the versions that were deleted %v.", st.Keep)
	case st.Role == primary && keptLess(st.Kept):
		return operatorError("This site is the primary, but its promotion has kept only the versions that were deleted %v.", st.Kept)
	case st.Role != primary || !differs(st.PromotedWith):
		return nil
	case st.PromotedWith == replication.DeletionsApply:
		return operatorError("This site is the primary, but it was promoted with --deletions apply: the deleted versions that it had kept are destroyed.")
	}
	return operatorError("This site is the primary, but another command has kept the deleted versions. `ashlar site conflicts` lists them.")
}

var errEnough = errors.New("enough versions were counted")

// delayed counts the versions whose deletion is not due yet, up to a limit, and returns the earliest of them.
func (s *Service) delayed(ctx context.Context, st *state, filter replication.DeletionFilter, limit int) (count int, first *entry, err error) {
	gone := map[ashlar.BucketID]bool{} // the copy of a deleted bucket loses nothing
	for shard := 0; shard < st.Shards && err == nil; shard++ {
		err = s.entries(ctx, ashlar.ShardID(shard), writegate.Until(writegate.SortRemoval, st.dueBefore(s.now())), writegate.Key(writegate.SortRemoval+1), func(e *entry) error {
			if gone[e.Object.BucketID] || !mayMatch(filter, e.Entry) {
				return nil
			}
			doomed, err := s.objects.Doomed(ctx, e.Entry)
			if errors.Is(err, store.ErrNoSuchBucket) {
				gone[e.Object.BucketID] = true
				return nil
			}
			if doomed == nil {
				return err
			}
			if first == nil || e.At.Before(first.At) {
				first = e
			}
			count++
			if count == limit {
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

// chosenToKeep reports whether the operator has not consented to a deletion when a standby's role ends.
func (st *state) chosenToKeep(e *entry) bool {
	return st.Ending == leaving || st.choice() == replication.DeletionsKeep && mayMatch(orAll(st.Keep), e.Entry)
}

// destroys reports whether a deletion is applied when a standby's role ends. A deletion that is newer than the time
// up to which the standby is complete may depend on a write that the standby lacks, so it is normally not applied. A
// full standby is the exception: it could accept no write if it kept all those versions.
func (st *state) destroys(e *entry, d *sitestore.Doomed, now time.Time) bool {
	switch {
	case e.Queued().Before(st.dueBefore(now)):
		return true
	case st.chosenToKeep(e):
		return false
	}
	consented := st.ApplyDelayed || st.KeepDeleted > 0 // without a delay, the operator is not asked
	return st.Ending == handed || e.At.Before(st.Complete) || d.Overwritten || st.wasFull() && consented
}

// settleDeletion applies a deletion when a standby's role ends, or keeps the version as a conflict.
func (s *Service) settleDeletion(ctx context.Context, st *state, e *entry, rescan func() error) error {
	d, err := s.doomed(ctx, e)
	if err != nil {
		return err
	}
	if d == nil {
		return s.objects.Purge(ctx, st.Step, e.Entry, false)
	}
	if st.destroys(e, d, s.now()) {
		if err := s.purge(ctx, st, e); err != errLater {
			return err
		}
	}
	if st.Ending == handed { // otherwise the rebase after the former primary's return finds the version
		if err := rescan(); err != nil {
			return err
		}
	}
	// An expiry that arrives during a promotion without a choice must not disable its lifecycle rule.
	stopRules := st.chosenToKeep(e) && (st.Keep != nil || st.Ending == leaving)
	if err := s.objects.PrepareToKeep(ctx, st.Step, d, stopRules); err != nil {
		return err
	}
	return s.objects.Purge(ctx, st.Step, e.Entry, false)
}

// mergeIn returns how a primary merges into a bucket. If the operator kept deleted versions at the promotion, the
// former primary's unsent overwrites and lifecycle rules must not destroy them either.
func (st *state) mergeIn(bucket string, how writegate.Merge) writegate.Merge {
	how.Keeps = st.Kept != nil && (len(st.Kept.Buckets) == 0 || slices.Contains(st.Kept.Buckets, bucket))
	return how
}

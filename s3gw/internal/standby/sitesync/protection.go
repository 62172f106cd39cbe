package sitesync

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"ashlar"
	"ashlar/s3gw/internal/standby/sitestore"
	"ashlar/s3gw/replication"
)

// How long a standby keeps what the primary has destroyed. The primary can lengthen that delay, but
// only a command at the standby shortens it.

const (
	// A standby counts as full for fullFor after it has rejected content. The primary tries again sooner.
	fullFor = 2 * time.Minute

	fullProblem = "the standby is full: " + fullAdvice
	fullAdvice  = "add capacity there, or delete data at the primary. At the standby, " +
		"`ashlar site deletions --apply --accept-data-loss` destroys the deleted versions that it still keeps, " +
		"its root key can delete the copies of deleted buckets, and `ashlar gc empty` then frees the space at once"
)

// protection is the part of the state that concerns delayed deletions.
type protection struct {
	// AskedDelay is the primary's delay, at a standby that has a longer one.
	AskedDelay *time.Duration `json:",omitempty"`
	// OverwriteStep is the last Step in which a bucket without versioning may have kept an overwritten version.
	OverwriteStep uint64 `json:",omitempty"`
	// YieldAsked is when the standby's operator last asked for a switch-over. Without that it accepts no handover,
	// which would let the primary's users delete here.
	YieldAsked time.Time `json:",omitzero"`
	// FullAt is when a standby last rejected something for lack of space.
	FullAt time.Time `json:",omitzero"`
	// Keep is what the operator has chosen to keep at the next promotion. Kept is what a primary kept when it was
	// promoted.
	Keep, Kept *replication.DeletionFilter `json:",omitempty"`
	// Abandons is the operator's consent that a returning site does not offer what it cannot read.
	Abandons bool `json:",omitempty"`
	// TidyProblem describes a task of tidy that keeps failing.
	TidyProblem string `json:",omitempty"`
	// PeerProtection is what a primary has heard last. A standby of version 5 reports none.
	PeerProtection *protectionReport `json:",omitempty"`
}

// protectionReport is part of a standby's greeting.
type protectionReport struct {
	Delay   time.Duration
	Problem string `json:",omitempty"`
}

func (st *state) reportProtection(now time.Time) *protectionReport {
	if st.Role != standby {
		return nil
	}
	return &protectionReport{Delay: st.KeepDeleted, Problem: st.protectionProblem(now)}
}

func (st *state) protectionProblem(now time.Time) string {
	switch {
	case st.full(now):
		return fullProblem
	case st.Role == primary && st.PeerProtection != nil:
		return cmp.Or(st.PeerProtection.Problem, st.TidyProblem)
	}
	return st.TidyProblem
}

// standbyProblem returns the standby's problems for the status. A loss of data comes first. Another problem follows
// it, because the repair may need space, or the end of a merge.
func (st *state) standbyProblem(now time.Time) string {
	loss, other := st.loss(), cmp.Or(st.protectionProblem(now), st.SendProblem)
	if loss != "" && other != "" {
		return loss + ". Also, " + other
	}
	advises := func(gap string) bool { return strings.HasSuffix(gap, fullAdvice) }
	if i := slices.IndexFunc(st.gaps(), advises); i >= 0 && other == fullProblem { // the status says it once
		return st.gaps()[i]
	}
	return cmp.Or(loss, other)
}

// delay is the one in force at the standby.
func (st *state) delay() time.Duration {
	if st.Role == primary && st.PeerProtection != nil {
		return max(st.KeepDeleted, st.PeerProtection.Delay)
	}
	return st.KeepDeleted
}

// primaryDelay is the one that `ashlar site add` has set.
func (st *state) primaryDelay() time.Duration {
	if st.Role == standby && st.AskedDelay != nil {
		return *st.AskedDelay
	}
	return st.KeepDeleted
}

func (st *state) showProtection(status *replication.SiteStatus) {
	status.KeepDeletedSeconds = int64(st.delay() / time.Second)
	if asked := st.primaryDelay(); asked < st.delay() {
		status.AskedKeepDeleted = asked.String()
	}
}

// hearDelay notes the primary's delay at a standby, and records each change of it.
func (st *state) hearDelay(asked time.Duration) {
	asked = min(max(asked, 0), KeepDeletedMax)
	if asked == st.primaryDelay() {
		return
	}
	st.setDelays(max(st.KeepDeleted, asked), asked)
	st.action, st.detail = "RequestDelay", fmt.Sprintf("the primary asks for %v; %v is in force", asked, st.KeepDeleted)
}

func (st *state) setDelays(own, asked time.Duration) {
	st.KeepDeleted, st.AskedDelay = own, nil
	if asked < own {
		st.AskedDelay = &asked
	}
}

// SetDelay sets how long this standby keeps deleted versions, also those that it has already.
func (s *Service) SetDelay(ctx context.Context, delay time.Duration) error {
	_, err := s.update(ctx, func(st *state) error {
		switch err := st.checkStandby(); {
		case err != nil:
			return err
		case delay < 0 || delay > KeepDeletedMax:
			return operatorError("A standby keeps deleted versions for 0 to 30 days.")
		case delay < st.primaryDelay():
			return operatorError("The primary asks for %v. Shorten that first, with `ashlar site add TARGET --keep-deleted %v` there.", st.primaryDelay(), delay)
		}
		st.action, st.detail = "SetDelay", fmt.Sprintf("from %v to %v", st.KeepDeleted, delay)
		st.setDelays(delay, st.primaryDelay())
		return nil
	})
	return err
}

// checkStandby rejects a command that only the operator of a standby may give.
func (st *state) checkStandby() error {
	switch {
	case st.Role != standby:
		return operatorError("This site is no standby. Run the command at the standby, with its root key.")
	case st.Ending != "":
		return operatorError("This site is changing its role. See `ashlar site status`.")
	}
	return nil
}

// receiver returns what stores the primary's versions.
func (s *Service) receiver(st *state, session uint64) *sitestore.Mirror {
	if st.KeepDeleted > 0 {
		return s.objects.Sparing(func(ctx context.Context) error { return s.noteOverwrite(ctx, st, session) })
	}
	return s.objects
}

// noteFull stores that this standby is full, if an error says so.
func (s *Service) noteFull(ctx context.Context, cause error) {
	if !ashlar.Is(cause, ashlar.Full) {
		return
	}
	_, _ = s.update(ctx, func(st *state) error { // the next rejection tries again
		if now := s.now(); st.Role == standby && now.Sub(st.FullAt).Abs() >= contactEvery {
			st.FullAt = now
		}
		return nil
	})
}

// wasFull reports whether a standby has not caught up since it was full.
func (st *state) wasFull() bool { return st.Role == standby && st.FullAt.After(st.Complete) }

func (st *state) full(now time.Time) bool {
	waits := st.wasFull() || st.Role == standby && st.loss() != "" // a repair does not hold back Complete
	return waits && now.Sub(st.FullAt).Abs() < fullFor
}

// dueBefore is the time of arrival before which a deletion has waited long enough. The delay runs
// only as far as the standby is complete, so nothing is destroyed while the primary is lost. The
// primary's clock says how far that is, so it cannot make the delay run faster than this site's.
func (st *state) dueBefore(now time.Time) time.Time {
	if st.Complete.Before(now) {
		now = st.Complete
	}
	return now.Add(-st.KeepDeleted)
}

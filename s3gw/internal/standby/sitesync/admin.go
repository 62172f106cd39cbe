package sitesync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/s3"
)

const (
	// A primary pauses for a switch-over only if the standby is at most yieldLagMax behind. It resumes yieldFor
	// after the standby's last request.
	yieldLagMax, yieldFor = time.Minute, 15 * time.Second
	// yieldAskedFor is how long a standby accepts a handover from a primary that has continued to send.
	yieldAskedFor = time.Minute
	// promoteWait is how long one call of Promote waits.
	promoteWait = 20 * time.Second
	// behindAfter is the lag at which the health status has SITE_BEHIND.
	behindAfter = 5 * time.Minute
	// KeepDeletedMax bounds the delay of deletions: a promotion must apply them all.
	KeepDeletedMax = 30 * 24 * time.Hour
	// KeepDeletedAsIs makes Add leave a primary's delay as it is, and gives a new pair the default.
	KeepDeletedAsIs time.Duration = math.MinInt64
)

// operatorError rejects a command, with a message that is meant for the operator.
func operatorError(format string, args ...any) error {
	return s3.E(s3.InvalidRequest, fmt.Sprintf(format, args...))
}

// paired returns the state of a cluster that is one of two sites.
func (s *Service) paired(ctx context.Context) (*state, error) {
	st, err := s.current(ctx)
	if err == nil && !st.paired() {
		err = operatorError("This cluster belongs to no pair of sites: `ashlar site add` at the primary makes one.")
	}
	return st, err
}

// Add makes this cluster a primary, and the one behind a target its standby. For a primary's own
// standby it only changes keepDeleted.
func (s *Service) Add(ctx context.Context, target string, keepDeleted time.Duration) error {
	was, err := s.current(ctx)
	if err != nil {
		return err
	}
	given := keepDeleted != KeepDeletedAsIs
	if !given && was.Role == primary {
		keepDeleted = was.KeepDeleted
	} else if !given {
		keepDeleted = replication.KeepDeletedDefault
	}
	switch {
	case keepDeleted < 0 || keepDeleted > KeepDeletedMax:
		return operatorError("A standby keeps deleted versions for 0 to 30 days.")
	case s.cfg.Peers[target] == nil:
		return operatorError("There is no target %.70q under [[replication]] in gateway.toml. Declare the other site there, with its `ashlar site secret`, on all gateways.", target)
	case was.Role == standby:
		return operatorError("This site is a standby. Run the command at the primary.")
	case was.Role == primary && was.Peer != target:
		return operatorError("This site has the standby %q already. Run `ashlar site remove` first.", was.Peer)
	}
	next := &state{Peer: target, KeepDeleted: keepDeleted, Since: s.now(), Incarnation: incarnationOf(s.rows.Map()), standing: was.standing}
	if was.Role != primary {
		next.standing = standing{Pair: newID(), Site: newID(), Role: primary}
		next.Term = term{}.next(next.Site, s.now())
		next.rebase(standing{}, s.now())
	}
	rep, err := s.ask(ctx, next, opHello, request{Profile: s.profile(next)})
	switch {
	case err != nil:
	case rep.Cluster == s.rows.Map().Cluster:
		return operatorError("The target %q leads to this cluster itself. Correct it in gateway.toml.", target)
	case rep.From == nil || rep.From.Pair != next.Pair || rep.From.Role == none:
		err = s.invite(ctx, next, false)
	case keepDeleted < was.KeepDeleted && rep.Protection == nil:
		return operatorError("%s would destroy the versions that it keeps, without its operator's consent. Upgrade it before you shorten the delay.", target)
	}
	if err != nil {
		return cannotJoin(target, err)
	}
	if err := errors.Join(s.cfg.RecordFormats(ctx, topology.StoresSitePair), s.identities.Prepare(ctx)); err != nil {
		return err
	}
	_, err = s.update(ctx, func(st *state) error {
		switch {
		case st.Pair != was.Pair || st.Role != was.Role:
			return operatorError("The pair was changed meanwhile. See `ashlar site status`.")
		case st.Role == primary:
			if given {
				st.KeepDeleted, st.PeerProtection = keepDeleted, rep.Protection
			}
		default:
			version, step, shards := st.version, st.Step, st.Shards
			next.Roots, next.KeyChanges = st.Roots, st.KeyChanges
			*st = *next
			st.version, st.Step, st.Shards, st.PeerCluster, st.action = version, step, shards, rep.Cluster, "Add"
		}
		st.compareProfiles(s.profile(st), rep.Profile, s.now())
		return nil
	})
	return err
}

// Promotion is a request of `ashlar site promote`.
type Promotion struct {
	Force bool
	// Deletions is the choice of DecideDeletions.
	Deletions string
	// Only limits what DeletionsKeep keeps. The other deletions are applied.
	Only replication.DeletionFilter
	// Wait, if positive, shortens the wait of one call.
	Wait time.Duration
}

// RunPromotion is DecideDeletions and Promote. It returns a primary's status only if the deletions
// were treated as asked. Otherwise the status has what the promotion is waiting for as its Activity.
func (s *Service) RunPromotion(ctx context.Context, p Promotion) (*replication.SiteStatus, error) {
	if err := s.decide(ctx, p); err != nil {
		return nil, err
	}
	if p.Wait <= 0 || p.Wait > promoteWait {
		p.Wait = promoteWait
	}
	waiting, err := s.promote(ctx, p)
	if err != nil {
		return nil, err
	}
	status, err := s.Status(ctx)
	if err != nil {
		return nil, err
	}
	status.Activity = cmp.Or(waiting, status.Activity)
	st, err := s.current(ctx) // after the status: another command may end the promotion at any time
	if err != nil {
		return nil, err
	}
	return status, st.checkChoice(p)
}

// Promote makes this site the primary. It returns what it is waiting for if that takes longer; the
// caller then repeats it. Without force, nothing that was acknowledged is lost.
func (s *Service) Promote(ctx context.Context, force bool) (waiting string, err error) {
	return s.promote(ctx, Promotion{Force: force, Wait: promoteWait})
}

// promote is Promote with all options. Even after p.Wait has passed, it takes the steps that need no waiting.
func (s *Service) promote(ctx context.Context, p Promotion) (waiting string, err error) {
	for began, checked := s.now(), false; s.now().Sub(began) < promoteWait; {
		st, err := s.paired(ctx)
		switch {
		case err != nil:
			return "", err
		case st.Role == primary:
			return "", s.setGates(ctx, st)
		case st.Joining || st.Ending == leaving:
			return "", operatorError("This site is joining or leaving its pair. See `ashlar site status`.")
		case st.Ending != "":
			waiting = "applying the deletions that the standby has delayed"
			if s.tryEndStandby(ctx, max(p.Wait, time.Second)) {
				continue
			}
		case p.Force:
			if err := s.checkFilled(ctx, st); err != nil {
				return "", err
			}
			if err := s.beginAlone(ctx, true); err != nil {
				return "", err
			}
			continue
		case !checked:
			if err := s.noteHealth(ctx); err != nil {
				return "", operatorError("A switch-over needs the health status of this cluster: %v. See `ashlar status`.", err)
			}
			checked = true
			continue
		default:
			if waiting, err = s.askToYield(ctx); err != nil {
				return "", err
			}
		}
		if s.now().Sub(began) >= p.Wait {
			break
		}
		if err := ashlar.Sleep(ctx, busyEvery); err != nil {
			return "", err
		}
	}
	return cmp.Or(waiting, "changing roles"), nil
}

// checkFilled keeps a standby that has yet to be filled from deposing a primary that works.
func (s *Service) checkFilled(ctx context.Context, st *state) error {
	if !st.Partial || !st.Complete.IsZero() {
		return nil
	}
	if _, other, err := s.contact(ctx); err != nil || other.Role != primary {
		return ctx.Err()
	}
	return operatorError("This site has not been filled yet, so clients would miss buckets, objects and keys here, and %s responds as the primary. "+
		"Wait until `ashlar site status --check` succeeds, and promote without --accept-missing-writes. If %[1]s is beyond repair, stop its gateways first.", st.Peer)
}

// tryEndStandby reports whether the role has ended. Otherwise the job continues, and shows what fails.
func (s *Service) tryEndStandby(ctx context.Context, wait time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	return s.endStandby(ctx) == nil
}

// beginAlone begins a term that the other site has not handed over.
func (s *Service) beginAlone(ctx context.Context, mayLack bool) error {
	_, err := s.update(ctx, func(st *state) error {
		if st.Role == standby && st.Ending == "" {
			st.Term, st.Ending, st.PeerRole = st.Term.next(st.Site, s.now()), forced, ""
			st.Forced = mayLack
			if mayLack {
				st.MissingSince = st.readableUpTo()
			}
			// The other site must then offer every difference, or the rebase would remove what was lost here.
			st.Partial, st.OnlyDamaged = st.Partial || st.Damaged, st.Damaged && !st.Partial
		}
		return nil
	})
	return err
}

// askToYield takes one step of a switch-over.
func (s *Service) askToYield(ctx context.Context) (waiting string, err error) {
	st, other, err := s.contact(ctx)
	switch {
	case err != nil:
		if st, _ = s.read(ctx); st == nil {
			return "", err
		}
		return "", operatorError("A switch-over needs the other site: %v. With --accept-missing-writes this site becomes the primary alone, and %s.", err, missing(st.readableUpTo()))
	case st.Role == primary || st.Ending != "":
		return "", nil
	case other.Role == primary && st.loss() != "":
		return "", operatorError("The primary keeps its role, because %s.", st.loss())
	case other.Role == primary:
		if err := s.checkLateOverwrites(ctx, st); err != nil {
			return "", err
		}
		if err := s.noteYieldAsked(ctx); err != nil {
			return "", err
		}
		rep, err := s.ask(ctx, st, opYield, request{})
		if err != nil {
			return textOf(err), nil
		}
		return rep.Waiting, nil
	case other.Ending != "" || !other.Returning && st.Term.Primary != st.Site:
		return "the other site is becoming the primary", nil
	case st.Partial && !other.Partial, st.Partial == other.Partial && st.Token.older(other.Token):
		return "", operatorError("Neither site is the primary, and the other one has the newer state. Run the command there. " +
			"With --accept-missing-writes this site becomes the primary, and takes what it lacks from the other.")
	}
	return "", s.beginAlone(ctx, false)
}

func (s *Service) noteYieldAsked(ctx context.Context) error {
	_, err := s.update(ctx, func(st *state) error {
		if now := s.now(); st.Role == standby && now.Sub(st.YieldAsked).Abs() >= contactEvery {
			st.YieldAsked = now
		}
		return nil
	})
	return err
}

func missing(since time.Time) string {
	if since.IsZero() {
		return "anything may be missing, because it is not complete"
	}
	return "writes from " + since.Format(time.DateTime) + " UTC on may be missing"
}

// yield pauses a primary, and hands its term over if the standby has everything.
func (s *Service) yield(ctx context.Context, other standing) (waiting string, err error) {
	st, err := s.update(ctx, func(st *state) error {
		if err := st.expect(other, standby); err != nil {
			return err
		}
		waiting = ""
		switch {
		case other.Returning:
			waiting = "this site is giving the primary what only it has"
		case other.Partial || st.Scan != nil:
			waiting = "this site is being filled"
		case s.now().Sub(st.Complete) > yieldLagMax:
			waiting = "this site is complete only up to " + st.Complete.Format(time.DateTime) + " UTC"
		case st.YieldUntil.IsZero():
			st.action, st.PausedAt = "Pause", s.now()
			fallthrough
		default:
			if until := s.now().Add(yieldFor); until.Sub(st.YieldUntil) > time.Second {
				st.YieldUntil = until
			}
		}
		return nil
	})
	if err != nil || waiting != "" {
		return waiting, err
	}
	if err := s.setGates(ctx, st); err != nil {
		return "", err
	}
	paused := s.now()
	const sending = "the primary has paused writes, and is sending the rest"
	if waits, err := s.hasRows(ctx, st, writegate.SortLog); waits || err != nil {
		return sending, err
	}
	if !st.notesHandedOver() {
		if waits, err := s.hasRows(ctx, st, writegate.SortNote); waits || err != nil {
			return sending, err
		}
	}
	_, err = s.update(ctx, func(now *state) error {
		waiting = sending
		if now.Step != st.Step || now.Scan != nil || now.Token != (token{Number: other.Token.Number, ID: other.Token.ID}) {
			return nil
		}
		now.Role, now.Term, now.YieldUntil = standby, now.Term.next(other.Site, s.now()), time.Time{}
		now.SendProblem, now.action, waiting = "", "HandOver", ""
		now.reach(paused)
		return nil
	})
	return waiting, err
}

// notesHandedOver reports whether the primary is paused, and the standby has the notes from before the pause. Bucket
// replication goes on meanwhile, so a switch-over that waited for its later notes might never end.
func (st *state) notesHandedOver() bool {
	return st.mode() == writegate.Paused && st.Complete.After(st.PausedAt)
}

// hasRows reports whether any shard has a row of a sort.
func (s *Service) hasRows(ctx context.Context, st *state, sort byte) (bool, error) {
	for shard := range ashlar.ShardID(st.Shards) {
		page, err := s.rows.Scan(ctx, shard, meta.ScanRequest{Start: writegate.Key(sort), End: writegate.Key(sort + 1), Limit: 1, KeysOnly: true})
		if err != nil || len(page.Rows) > 0 {
			return err == nil, err
		}
	}
	return false, nil
}

// Remove takes this site out of its pair. It keeps all that it has, and accepts writes. Without force, a primary
// first sends its backlog, and a standby waits for its primary to leave.
func (s *Service) Remove(ctx context.Context, force bool) error {
	st, err := s.paired(ctx)
	if err != nil {
		return err
	}
	if st.Role == primary && !force {
		if err := s.awaitBacklog(ctx, st); err != nil {
			return err
		}
	}
	if st.Role == standby && st.Ending == "" && !force {
		if rep, err := s.ask(ctx, st, opHello, request{}); err != nil || rep.From == nil || rep.From.Pair == st.Pair && rep.From.Role != none {
			return operatorError("Run `ashlar site remove` at the primary first. With --accept-missing-writes this standby leaves anyway: both sites then accept writes, and %s.", missing(st.readableUpTo()))
		}
	}
	_, err = s.update(ctx, func(st *state) error {
		if st.Role == standby {
			st.Ending, st.Joining = leaving, false
			st.step(s.now())
		} else {
			st.Role, st.YieldUntil, st.action = none, time.Time{}, "Remove"
		}
		return nil
	})
	if err != nil {
		return err
	}
	return s.endStandby(ctx)
}

// Status returns what this site knows. It does not ask the other one.
func (s *Service) Status(ctx context.Context) (*replication.SiteStatus, error) {
	st, err := s.current(ctx)
	if err != nil {
		return nil, err
	}
	status := &replication.SiteStatus{Role: none, Now: s.now()}
	if st.Role != "" {
		if status.AuditBuckets, status.KeptBuckets, err = s.objects.LocalBuckets(ctx); err != nil {
			return nil, err
		}
	}
	if s.notJoined(st) {
		status.Problem = notJoinedProblem
	}
	if !st.paired() {
		return status, nil
	}
	status.NotReady, status.Warnings = st.notReady(), st.warnings()
	status.Role, status.Peer, status.PeerRole, status.Contact = st.Role, st.Peer, st.PeerRole, st.Contact
	status.CompleteUpTo, status.Behind = st.readableUpTo(), st.behind(status.Now) != ""
	st.showProtection(status)
	status.Activity, status.Problem, status.Forced, status.MissingSince = st.activity(), st.problem(status.Now), st.Forced, st.MissingSince
	status.Backlog = st.backlog(status.Now)
	if status.Conflicts, err = s.hasConflicts(ctx); err != nil { // a shard is unavailable
		status.Conflicts = st.Conflicts
	}
	return status, nil
}

// leaderless reports whether neither site accepts writes, and neither is about to.
func (st *state) leaderless() bool {
	return st.Role == standby && st.Ending == "" && st.PeerRole == standby && (st.Returning && st.Term.Primary == st.Site || st.PeerReturning)
}

func (st *state) problem(now time.Time) string {
	if st.leaderless() && st.ContactProblem == "" {
		return "neither site is the primary, because that went back in time: run `ashlar site promote` at the site that did not"
	}
	return cmp.Or(st.ContactProblem, st.standbyProblem(now), cmp.Or(st.notReady()...))
}

func (st *state) activity() string {
	switch {
	case st.Ending != "":
		return "applying the deletions that the standby has delayed"
	case !st.YieldUntil.IsZero():
		return "writes are paused for a switch-over"
	case st.leaderless():
		return ""
	case st.Returning, st.PeerReturning:
		return "the former primary is giving the primary what only it has"
	case st.Role == primary && st.Scan != nil, st.Role == standby && st.Partial:
		return "the sites are being compared, and the standby is being filled"
	}
	return ""
}

// behind is the text of SITE_BEHIND, or empty. It changes at most once a minute with the lag.
func (st *state) behind(now time.Time) string {
	if st.standbyUnavailable() {
		return "its cluster is UNAVAILABLE"
	}
	if st.loss() != "" {
		return "it has lost data"
	}
	if st.protectionProblem(now) == fullProblem {
		return "it is full"
	}
	if !st.paired() || !st.leaderless() && now.Sub(later(st.Complete, st.Since)) < behindAfter {
		return ""
	}
	text := "it has never been complete"
	if !st.Complete.IsZero() {
		text = "it is complete up to " + st.Complete.Format("2006-01-02 15:04") + " UTC"
	}
	if st.leaderless() {
		text += ", and neither site accepts writes"
	}
	return text
}

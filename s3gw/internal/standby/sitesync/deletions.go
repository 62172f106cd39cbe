package sitesync

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/parallel"
	"ashlar/placement/health"
	"ashlar/s3gw/internal/standby/sitestore"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store"
)

// The deletions that a standby delays: listing them, and applying them while it keeps its role.

const unreadableAdvice = "`ashlar site deletions --apply --unreadable --accept-data-loss`"

// mayMatch reports whether a filter selects a task by the time that the primary states, or by its arrival. The stated
// time may be false, so this is the test for keeping a version.
func mayMatch(f replication.DeletionFilter, task writegate.Entry) bool {
	return f.Matches(task.Object.Bucket, task.At) || f.Matches(task.Object.Bucket, task.Queued())
}

// surelyMatches reports whether a filter selects a task by both times. This is the test for destroying a version.
func surelyMatches(f replication.DeletionFilter, task writegate.Entry) bool {
	return f.Matches(task.Object.Bucket, task.At) && f.Matches(task.Object.Bucket, task.Queued())
}

// doomed returns the version that a task would destroy, or nil. The copy of a deleted bucket loses nothing.
func (s *Service) doomed(ctx context.Context, e *entry) (*sitestore.Doomed, error) {
	d, err := s.objects.Doomed(ctx, e.Entry)
	if errors.Is(err, store.ErrNoSuchBucket) {
		return nil, nil
	}
	return d, err
}

// deletionPage returns deletions from a shard and key on. rep.Shard is negative at the end.
func (s *Service) deletionPage(ctx context.Context, st *state, req *request, rep *reply) error {
	if req.Shard < 0 || req.Shard >= st.Shards {
		rep.Shard = -1
		return nil
	}
	scan := meta.ScanRequest{Start: writegate.Key(writegate.SortRemoval, req.After...), End: writegate.Key(writegate.SortRemoval + 1), Limit: pageRows}
	page, err := s.rows.Scan(ctx, ashlar.ShardID(req.Shard), scan)
	if err != nil {
		return err
	}
	found := make([]*replication.Deletion, len(page.Rows))
	err = parallel.Try(atOnce, len(found), func(i int) error {
		task, err := writegate.Parse(page.Rows[i])
		if err != nil || !mayMatch(req.Filter, task) {
			return err
		}
		d, err := s.doomed(ctx, &entry{Entry: task})
		if d != nil {
			d.Until = task.Queued().Add(st.KeepDeleted)
			found[i] = &d.Deletion
		}
		return err
	})
	rep.Deletions = slices.DeleteFunc(found, func(d *replication.Deletion) bool { return d == nil })
	rep.Shard = req.Shard + 1
	if page.Next != nil {
		rep.Shard, rep.Last = req.Shard, page.Next[2:]
	}
	return err
}

// Deletions emits the versions that the standby keeps, at either site. The last line has End.
func (s *Service) Deletions(ctx context.Context, filter replication.DeletionFilter, emit func(replication.SiteLine) error) error {
	st, err := s.paired(ctx)
	if err != nil {
		return err
	}
	for req, pages := (request{Filter: filter}), int64(1); req.Shard >= 0; pages++ {
		rep := &reply{}
		if st.Role == standby {
			err = s.deletionPage(ctx, st, &req, rep)
		} else {
			rep, err = s.call(ctx, st, opDeletions, req)
		}
		if err != nil {
			return err
		}
		for _, d := range rep.Deletions {
			if err := emit(replication.SiteLine{Deletion: d}); err != nil {
				return err
			}
		}
		if err := emit(replication.SiteLine{Compared: pages}); err != nil { // the reader waits only so long for a line
			return err
		}
		req.Shard, req.After = rep.Shard, rep.Last
	}
	return emit(replication.SiteLine{End: true})
}

// purge destroys the version of a task. A compliance retention may end later by this site's clock.
func (s *Service) purge(ctx context.Context, st *state, e *entry) error {
	err := s.objects.Purge(ctx, st.Step, e.Entry, true)
	if errors.Is(err, store.ErrLocked) {
		return errLater
	}
	return err
}

// applyDue applies the deletions that have waited long enough.
func (s *Service) applyDue(ctx context.Context, st *state) error {
	now := s.now()
	before := st.dueBefore(now)
	switch {
	case !st.following():
		return nil
	case st.full(now): // it cannot become complete before it has deleted something
		before = now.Add(-st.KeepDeleted)
	case st.Partial:
		return nil
	}
	return s.tasks(ctx, st, writegate.SortRemoval, before, func(e *entry) error { return s.purge(ctx, st, e) })
}

// applyLost applies the deletions of versions whose content is gone, as it is after the restore of an
// older backup. They protect nothing, and keep the cluster UNAVAILABLE. A failed read alone is no proof:
// the cluster must have found the key unreadable too, and have all its disks.
func (s *Service) applyLost(ctx context.Context, st *state) error {
	if !st.following() || !st.Unavailable || s.cfg.Health == nil {
		return nil
	}
	lost, err := s.lostKeys(ctx)
	if len(lost) == 0 {
		return err
	}
	return s.tasks(ctx, st, writegate.SortRemoval, forever, func(e *entry) error {
		name := e.Object.Bucket + "/" + e.Object.Key
		if !slices.Contains(lost, name) {
			return errLater
		}
		if err := s.checkLost(ctx, e.Object); err == errDiskOffline {
			return errLater
		} else if err != nil {
			return err
		}
		if still, _ := s.lostKeys(ctx); !slices.Contains(still, name) { // a disk may have left during the read
			return errLater
		}
		return s.purge(ctx, st, e)
	})
}

// lostKeys returns some keys, as BUCKET/KEY, with a version that no disk's return could make readable.
func (s *Service) lostKeys(ctx context.Context) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, greetTimeout)
	defer cancel()
	status, err := s.cfg.Health(ctx)
	mayLackDisks := func(c health.Code) bool {
		return c.Code == health.QuorumOutdated || c.Code == health.RecoveryUnfinished
	}
	online := status.Disks.Up >= status.Disks.Total && status.Hosts.Up >= status.Hosts.Total
	if err != nil || status.Verdict != health.Unavailable || !online || slices.ContainsFunc(status.Codes, mayLackDisks) {
		return nil, err
	}
	return status.UnreadableObjects, nil
}

var errDiskOffline = errors.New(diskOfflineProblem)

// checkLost returns nil if a version's content cannot be read, and errLater if it can. It returns errDiskOffline
// if a failed read is no proof of a loss.
func (s *Service) checkLost(ctx context.Context, o writegate.Object) error {
	before := s.rows.Map()
	unreadable, err := s.objects.Unreadable(ctx, o)
	switch {
	case err == nil && !unreadable, errors.Is(err, store.ErrNoSuchBucket):
		return errLater
	case err == nil && (anyDiskMayReturn(before) || anyDiskMayReturn(s.rows.Map())):
		return errDiskOffline
	}
	return err
}

// ApplyDeletions destroys versions that this standby keeps, and counts them. Those that arrive meanwhile
// stay. With unreadable, it destroys only those that it cannot read, and a returning site stops offering
// the primary such versions of its own. That needs all disks online.
func (s *Service) ApplyDeletions(ctx context.Context, filter replication.DeletionFilter, unreadable bool) (int64, error) {
	began := s.now()
	st, err := s.update(ctx, func(st *state) error {
		st.action, st.detail = "ApplyDeletions", filter.String()
		if err := st.checkStandby(); err != nil || !unreadable {
			return err
		}
		if anyDiskMayReturn(s.rows.Map()) {
			return operatorError("Nothing was changed, because %v; then repeat the command.", errDiskOffline)
		}
		st.detail = "unreadable versions " + st.detail
		st.Abandons = st.Abandons || st.Returning && filter.All()
		return nil
	})
	if err != nil {
		return 0, err
	}
	var count atomic.Int64
	apply := func(e *entry) error {
		if !surelyMatches(filter, e.Entry) {
			return errLater
		}
		d, err := s.doomed(ctx, e)
		if err == nil && unreadable {
			err = s.checkLost(ctx, e.Object)
		}
		if err == nil {
			err = s.purge(ctx, st, e)
		}
		if err == nil && d != nil {
			count.Add(1)
		}
		return err
	}
	for term := st.Term; ; {
		err := s.tasks(ctx, st, writegate.SortRemoval, began, apply)
		if err == nil {
			err = s.forgetOverwrites(ctx, st)
		}
		if errors.Is(err, errDiskOffline) {
			return count.Load(), operatorError("The command has stopped after %d versions were destroyed, because %v; then repeat it.", count.Load(), errDiskOffline)
		}
		if !errors.Is(err, writegate.ErrSession) {
			return count.Load(), err
		}
		// The primary has opened another session.
		if err := ashlar.Sleep(ctx, busyEvery); err != nil {
			return count.Load(), err
		}
		if st, err = s.current(ctx); err != nil {
			return count.Load(), err
		}
		if st.Term != term || st.checkStandby() != nil {
			return count.Load(), operatorError("The roles of the sites have changed after %d versions were destroyed. See `ashlar site status`.", count.Load())
		}
	}
}

// abandon returns nil if a returning site may skip a version that it has failed to offer, and records a conflict.
func (m *merger) abandon(ctx context.Context, e *entry) error {
	if !errors.As(e.err, new(sourceError)) {
		return e.err
	}
	switch err := m.checkLost(ctx, e.Object); {
	case err == errDiskOffline:
		return err
	case err != nil:
		return e.err
	case !m.st.Abandons:
		return fmt.Errorf("if its content is lost, run %s at the former primary: %w", unreadableAdvice, e.err)
	}
	if err := m.objects.ReportLost(ctx, m.st.Step, e.Object); err != nil {
		return err
	}
	if e.Object.Version != (store.VersionID{}) {
		return nil
	}
	// The primary may still have the null version that this one has overwritten. It reports that as a conflict.
	return m.offerVersion(ctx, &sitestore.VersionState{Object: e.Object})
}

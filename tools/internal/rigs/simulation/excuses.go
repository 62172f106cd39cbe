package simulation

// What the restore of a snapshot may lose although no status names it. The package comment lists these cases.

import (
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/daemon/meta/journal"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/segment"
	"ashlar/tools/internal/recovery"
)

// journalLagMax is the lag that docs/reference/recovery-limits.md allows. It is not the product's constant,
// so that a change to that one does not widen the excuses.
const journalLagMax = 5 * time.Second

// excuse is what the model forgets at a restore. Like mayForget, apply is called before and after it.
type excuse struct {
	apply func()
	// unseen has the objects that only offline disks know of. Their pieces must stay.
	unseen []*object
}

// excuseFor is called when the parts have been put back, and before the daemons start.
func (w *world) excuseFor(s *snapshot) excuse {
	w.mu.Lock()
	newer := func(h *host) bool { return h.serving != nil }
	spare, _ := w.metadata(w.operator.Map(), newer)
	atRisk := s.parts.has(partMetadata|partPlacement) && (spare < 0 || !w.connected())
	gone, hidden := w.journalIsGone(s.taken), s.parts.has(partPlacement) && s.parts.has(partMetadata) && w.journalIsHidden(s)
	w.shardAtRisk = w.shardAtRisk || atRisk
	if s.parts.has(partMetadata | partPlacement) {
		w.setbacks.note()
	}
	if s.parts.has(partMetadata) {
		w.setbacks.noteReplicasOf(s.taken)
	}
	if atRisk && (gone || hidden) {
		w.sitesMayNotNotice()
	}
	w.mu.Unlock()
	since := s.taken.Add(-journalLagMax)
	switch {
	case !atRisk:
		return excuse{apply: func() {}}
	case gone:
		w.note("the devices have lost the newer journal")
		w.change(func() { w.count("restore that loses the newer journal", nil) })
		return excuse{apply: func() { w.change(func() { w.rewind(since) }) }}
	case hidden:
		w.note("only offline disks have the newer journal")
		w.change(func() {
			w.setbacks.hidden = true
			w.count("restore without the disks of the newer journal", nil)
		})
		return excuse{unseen: w.holdObjects(s.taken), apply: func() { w.change(func() { w.rewind(since) }) }}
	case !s.parts.has(partMetadata):
		return excuse{apply: func() {}}
	}
	// Changes that had not reached the journal are lost with the majority that had them.
	found, err := recovery.Examine(w.ctx, w.journal(), recovery.Options{FS: vfs.NewMem()})
	if w.watch(err) != nil {
		w.note("the journal cannot be read: %v", err)
		w.change(w.sitesMayNotNotice)
		return excuse{apply: func() { w.change(func() { w.rewind(since) }) }}
	}
	w.change(func() {
		if slices.ContainsFunc(found.Shards, w.journalLags) {
			w.sitesMayNotNotice()
		}
		if w.leavesNoWitness(s, found) {
			w.noteLocked("nothing is left of the changes since the snapshot")
			w.count("restore that leaves no witness", nil)
			w.repeatNumbers()
		}
	})
	return excuse{apply: func() {
		// Whatever the journal lacks, the restored replicas have all changes from before the snapshot.
		l := w.reportedLoss(found, &evidence{})
		w.forgetLoss(loss{since: slices.MaxFunc([]time.Time{l.since, since}, time.Time.Compare), deep: l.deep})
	}}
}

// commit is the end of a transaction, whether it has succeeded or not.
type commit struct {
	shard ashlar.ShardID
	at    time.Time
}

// leavesNoWitness reports whether changes were committed since the snapshot, but the quorum and every
// replica go back, and no journal has any of them. The caller holds mu.
func (w *world) leavesNoWitness(s *snapshot, found *recovery.Findings) bool {
	keepsReplicas := func(h *host) bool { return !h.destroyed && !slices.Contains(s.hosts, h) && len(w.replicasOn(h)) > 0 }
	// A journal that was written since can still have only changes from before the snapshot.
	journaled := func(sh recovery.Shard) bool {
		return slices.ContainsFunc(w.model.commits, func(c commit) bool { return c.shard == sh.Shard && c.at.After(s.taken) && !c.at.After(sh.Until) })
	}
	changed := func(sh recovery.Shard) bool { return !w.model.committed[sh.Shard].Before(s.taken) }
	return s.parts.has(partPlacement) && !slices.ContainsFunc(w.hosts, keepsReplicas) &&
		!slices.ContainsFunc(found.Shards, journaled) && slices.ContainsFunc(found.Shards, changed)
}

// repeatNumbers continues without the clients that keep positions, sequencers or tokens. The audit
// log is part of every change by an administrator, so a run that has one ends. The caller holds mu.
func (w *world) repeatNumbers() {
	switch c := w.shape.Clients; {
	case c.Tenants:
		w.stopChecking(numbersRepeat)
	case (c.Feed || c.Events || c.Sessions) && !w.numbersRepeated.Swap(true):
		w.noteLocked("the feed, events and sessions are no longer checked")
		w.count("run that continues without its feed, events and sessions", nil)
	}
}

// journalIsGone reports whether the simulation has destroyed a stripe that was written since then.
func (w *world) journalIsGone(since time.Time) bool {
	has := func(d *disk, key segment.Key) bool { return d.exists() && d.pieces[key] != nil }
	had := func(d *disk, key segment.Key) bool { return d.pieces[key] != nil || !d.lost[key].IsZero() }
	for _, j := range w.model.journal {
		if k := int(j.Code.K); !j.deleted && !j.written.Before(since) && w.countPieces(j.Stripe, has) < k && w.countPieces(j.Stripe, had) >= k {
			return true
		}
	}
	return false
}

// journalIsHidden reports whether the disks that are online or went back show a shard's journal as it was at the
// snapshot, and none online has a piece of what was written since. Nobody can wait for a host that the old map lacks.
func (w *world) journalIsHidden(image *snapshot) bool {
	unplugged := map[*disk]int{} // only for the restore
	for _, d := range image.devices {
		unplugged[d.disk] = 1
	}
	online := func(d *disk, key segment.Key) bool {
		known := slices.ContainsFunc(image.mapped, func(h topology.Host) bool { return h.Name == d.host.name })
		return known && d.pieces[key] != nil && d.exists() && !d.unlisted && d.failed == unplugged[d] && d.hung.IsZero() && d.host.down == 0 && d.host.hung == 0
	}
	wentBack := func(d *disk, key segment.Key) bool { return unplugged[d] > 0 && d.pieces[key] != nil } // even if it returns later
	type signs struct{ older, newer, newerOnline bool }
	shards := map[ashlar.ShardID]signs{}
	for _, j := range w.model.journal {
		s, shown := shards[j.Shard], w.countPieces(j.Stripe, online) > 0
		if !j.written.After(image.taken) {
			s.older = s.older || j.Kind == journal.Checkpoint && (shown || w.countPieces(j.Stripe, wentBack) > 0)
		} else {
			s.newer, s.newerOnline = true, s.newerOnline || shown
		}
		shards[j.Shard] = s
	}
	for _, s := range shards {
		if s.older && s.newer && !s.newerOnline {
			return true
		}
	}
	return false
}

// rewind is mayForget where the cluster cannot know that it has gone back. It then repeats
// numbers that some clients keep. The caller holds mu.
func (w *world) rewind(since time.Time) {
	w.mayForget(since)
	w.allowDangling()
	for key := range w.model.written {
		if key.Stripe.IsJournal() {
			delete(w.model.written, key)
		}
	}
	if since.Before(w.configured.Add(-journalLagMax)) {
		w.stopChecking(settingsLost)
	}
	w.repeatNumbers()
}

// holdObjects keeps clients from the objects that were written since then and have reached the
// journal, and the cluster from deleting their pieces.
func (w *world) holdObjects(since time.Time) (all []*object) {
	until := w.journaledUntil()
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, o := range w.model.objects {
		if o.live() && !o.busy && o.modified.After(since) && o.stripes[0].since.Before(until) && w.rewrites == nil {
			o.busy, all = true, append(all, o)
			for _, s := range o.stripes {
				w.model.held[s.ID] = s
			}
		}
	}
	return all
}

// journaledUntil returns the time before which every change is in the journal, on any disk. That is
// seconds ago, unless the journal could not be written.
func (w *world) journaledUntil() time.Time {
	until := time.Now().Add(-journalLagMax)
	found, err := recovery.Examine(w.ctx, w.journal(), recovery.Options{FS: vfs.NewMem()})
	if w.watch(err) != nil {
		return until
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, sh := range found.Shards {
		lags := !mustLackNothing(sh) && !sh.Damaged && !sh.Until.IsZero() && !sh.Until.After(w.model.committed[sh.Shard])
		if lags && sh.Until.Before(until) {
			until = sh.Until
		}
	}
	return until
}

// checkReturn brings the offline disks back after the older state has served without them. The
// cluster must then serve the objects that only those disks knew, or name the loss, and must keep
// their pieces. The run ends, because clients have seen two histories.
func (w *world) checkReturn(unseen []*object) {
	w.pass(noticeMax)
	for len(w.pending) > 0 && !w.over() {
		w.runPending()
	}
	w.listDisks()
	w.hurry(searchLag)
	w.pass(searchLag)
	for range garbageNaps {
		if w.over() {
			return
		}
		w.nap(napMax)
		w.pass(afterNap)
	}
	w.check()
	named := w.rolledBack() && w.recoverShards()
	w.pass(noticeMax)
	w.check()
	missing := func(o *object) bool {
		_, content, err := w.fetch(w.gateways[0], o)
		return content == nil && err == nil
	}
	if i := slices.IndexFunc(unseen, missing); i >= 0 && !named && w.status.Verdict == health.Healthy {
		w.fail(HonestLoss, "the disks that know of %v have returned, but it is missing under HEALTHY, and no recovery has named a loss", unseen[i])
	}
	w.change(func() { w.stopChecking(twoHistories) })
}

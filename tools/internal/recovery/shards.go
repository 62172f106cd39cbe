package recovery

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/backup"
	"ashlar/daemon/wire"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/tools/internal/recovery/journalread"
)

// electionMax is how long a shard that may still elect a leader is waited for.
const electionMax = 20 * time.Second

// unavailable returns those of the wanted shards that serve nothing. If wanted is empty, all are wanted.
// A recovery erases replicas, so it first waits up to electionMax for shards that may still elect a leader.
func (r *Run) unavailable(ctx context.Context, wanted []ashlar.ShardID) (down []health.Shard, err error) {
	for began := time.Now(); ; {
		shards, err := r.Place.Shards(ctx)
		if err != nil {
			return nil, err
		}
		if len(wanted) > 0 && int(slices.Max(wanted)) >= len(shards) {
			return nil, ashlar.E("recover", "", ashlar.Invalid, fmt.Errorf("there are %d shards, numbered from 0", len(shards)))
		}
		down = nil
		certain := true
		for _, sh := range shards {
			switch {
			case len(wanted) > 0 && !slices.Contains(wanted, sh.Shard):
			case sh.State != "unavailable":
				certain = certain && sh.Leader != ""
			default:
				down = append(down, sh)
				importing := !r.Place.Map().Shards[sh.Shard].Import.IsZero()
				certain = certain && (importing || sh.Leader == "" && !hasMajority(sh))
			}
		}
		if certain || time.Since(began) > electionMax {
			return down, nil
		}
		if ashlar.Sleep(ctx, pollEvery) != nil {
			return nil, context.Cause(ctx)
		}
	}
}

// hasMajority reports whether enough replicas of a shard are online and intact to elect a leader.
func hasMajority(sh health.Shard) bool {
	able := slices.DeleteFunc(slices.Clone(sh.Replicas), cannotVote)
	return 2*len(able) > len(sh.Replicas)
}

func cannotVote(v health.Replica) bool {
	return v.State == health.ReplicaLost || v.State == health.ReplicaDown || v.State == health.ReplicaOutdated
}

// recoverShards recovers shards of a formed cluster. Last is an earlier recovery of it, or nil.
func (r *Run) recoverShards(ctx context.Context, wanted []ashlar.ShardID, last *Findings) (*Report, error) {
	if err := r.StartHosts(); err != nil {
		return nil, err
	}
	if err := r.awaitIndexes(ctx); err != nil {
		return nil, err
	}
	down, err := r.unavailable(ctx, wanted)
	outdated := false
	if err == nil && !r.caughtUp {
		outdated, err = r.quorumOutdated(ctx)
	}
	m := r.Place.Map()
	switch {
	case err != nil:
		return nil, err
	case outdated: // the quorum needs recovery even if no shard is down
	case len(down) == 0 && (!m.Restore.Unfinished.ID.IsZero() || r.hasUnfinished(m)):
		return r.endUnfinished(ctx, m, last)
	case len(down) == 0 && len(r.discarded) > 0:
		r.say("Shards serve again without the damaged metadata store, so none is written from the journal.")
		return r.report(ctx, &Findings{ID: m.Restore.Backup, Cluster: m.Name})
	case len(down) == 0 && r.caughtUp:
		r.say("The placement quorum has the newest cluster map, and all shards serve.")
		return r.report(ctx, last)
	case len(down) == 0 && len(wanted) == 0 && r.hasMisplaced(ctx):
		return r.recoverMisplaced(ctx, m)
	case len(down) == 0 && len(wanted) == 0 && r.hasClosed(ctx):
		return r.recoverClosed(ctx, m)
	case len(down) == 0 && last != nil && !slices.ContainsFunc(wanted, func(id ashlar.ShardID) bool { return last.shard(id) == nil }):
		r.say("The metadata has been recovered already.")
		r.repeated = true
		if r.DryRun { // the report reconciles the shards, which writes
			return &Report{Findings: *last}, ErrDryRun
		}
		return r.report(ctx, last)
	case len(down) == 0:
		return nil, errShardsServe
	}
	f, plan, err := r.examineAffected(ctx, wanted, down)
	if err != nil {
		return nil, err
	}
	listed := f.set // the searches may replace it
	err = r.searchForSplits(ctx, f)
	if err == nil {
		err = cmp.Or(f.noteLostEnds(ctx), r.failed.check()) // both take a failed host for damage
	}
	if err != nil || len(f.Losses) > 0 {
		again, listErr := r.mustExamineAgain(ctx, f, listed)
		if again {
			return r.recoverShards(ctx, wanted, last)
		}
		err = cmp.Or(err, listErr)
	}
	if err != nil {
		return nil, err
	}
	leftOut := f.leftOutLosses()
	if len(down) == 0 && f.newerMap == nil {
		return nil, r.rejectWithoutNewerMap(ctx, f, leftOut)
	}
	f.Losses = append(f.Losses, leftOut...)
	r.noteSavedForks(f.Map, f)
	r.noteAbandoned(f, f.Map, f.newerMap)
	r.noteTakeOver(f, f.Map)
	if err := r.consent(f, append(plan, "Compare the rows with the disks. Pieces without a row are kept.")...); err != nil {
		return nil, err
	}
	if r.DryRun {
		return r.newReport(f.Map, f), ErrDryRun
	}
	// The first two obstacles change what the shards' sources are, so each is followed by a new examination.
	if f.newerMap != nil {
		if err := r.saveSources(f); err != nil { // the newer map may have other replicas
			return nil, err
		}
		f.forgetShards()
		if err := r.keepDone(f.Map, r.newReport(f.Map, f)); err != nil {
			return nil, err
		}
		if err := r.markIfRows(ctx, f.Map); err != nil {
			return nil, err
		}
		if err := r.catchUp(ctx, f.newerMap); err != nil {
			return nil, err
		}
		if err := r.awaitOtherStores(ctx, f.Map); err != nil {
			return nil, err
		}
		return r.recoverShards(ctx, wanted, f)
	}
	if len(f.damaged) > 0 {
		if err := r.discard(ctx, f.damaged); err != nil {
			return nil, err
		}
		return r.recoverShards(ctx, wanted, nil) // again: the shards in those stores have served until now
	}
	if err := r.recordSplits(ctx, f); err != nil {
		return nil, err
	}
	if f.opt, err = r.scratch(); err != nil {
		return nil, err
	}
	defer os.RemoveAll(f.opt.TempDir)
	// Save what only the old replicas have, then name WorkDir in the cluster map, and only then replace them.
	if err := r.saveSources(f); err != nil {
		return nil, err
	}
	// Once the shards serve, only this tells a repeated run what they have lost, and that they are not reconciled yet.
	if err := r.keepPlanned(f); err != nil {
		return nil, err
	}
	if err := r.saveRepair(ctx, f); err != nil {
		return nil, err
	}
	if err := r.markUnfinished(ctx, f.Map); err != nil {
		return nil, err
	}
	var written atomic.Uint64
	err = eachShard(ctx, len(f.Shards), func(i int) error {
		if err := r.recoverShard(ctx, f, &f.Shards[i], &written); ashlar.Is(err, ashlar.Denied) {
			return Refusal(err.Error() + "\nRun the command again to end the recovery")
		} else if err != nil {
			return fmt.Errorf("shard %d: %w\nRun the command again to continue", f.Shards[i].Shard, err)
		}
		return r.removeBase(f.Map, f.Shards[i].Shard)
	})
	if err != nil {
		return nil, err
	}
	f.ID = r.Place.Map().Restore.Backup // the quorum keeps the first id
	if err := r.save(f); err != nil {
		return nil, err
	}
	return r.report(ctx, f)
}

func (f *Findings) shard(id ashlar.ShardID) *Shard {
	if i := slices.IndexFunc(f.Shards, func(s Shard) bool { return s.Shard == id }); i >= 0 {
		return &f.Shards[i]
	}
	return nil
}

// examineRunning chooses for each shard between a surviving replica and the journal.
func (r *Run) examineRunning(ctx context.Context, m *topology.Map, shards []health.Shard) (f *Findings, plan []string, err error) {
	r.say("Reading the journal through the daemons.")
	disks, err := r.running(ctx, m)
	if err != nil {
		return nil, nil, err
	}
	set := r.newSet()
	add(set, disks)
	f = &Findings{ID: ashlar.NewID(), Cluster: m.Name, Map: m, opt: Options{TempDir: r.file(sortDir)}}
	f.survivorRows = map[ashlar.ShardID]rowSource{}
	f.countDisks(disks)
	f.noteUndescribed(disks)
	f.listAgain = func(ctx context.Context) (*journalread.Set, error) {
		again, err := r.running(ctx, m)
		newer := r.newSet()
		add(newer, again)
		return newer, cmp.Or(err, newlyUndescribed(disks, again))
	}
	var ids []ashlar.ShardID
	for _, state := range shards {
		ids = append(ids, state.Shard)
	}
	all, err := f.examineEach(ctx, set, ids, r.verified)
	if err != nil {
		return nil, nil, err
	}
	for i, state := range shards {
		id, e := state.Shard, all[i]
		replicas, offline, err := f.replicas(ctx, r.ask, id)
		if err != nil {
			return nil, nil, err
		}
		retired, err := f.retiredReplicas(ctx, r.ask, id)
		if err != nil {
			return nil, nil, err
		}
		retired, doubts := f.vetUnlisted(set, e.shard, replicas, retired)
		replicas, retired = f.withUnlisted(ctx, set, e.shard, replicas, retired)
		k := findFork(ctx, set, id, slices.Concat(replicas, retired))
		if k == nil { // the replicas that showed the fork may be gone
			k = r.resumedFork(m, e.shard, replicas)
		}
		steps := make([]string, 1)
		if k == nil {
			journalNewer := state.JournalNewer || e.shard.lacksCheckpoint() && outrun(ctx, set, id, replicas)
			listed, _ := f.newest(e, f.listed(id, replicas), journalNewer)                 // the choice among what the map names
			e = r.withBase(ctx, f, set, e, slices.Concat(replicas, retired), journalNewer) // an interrupted import has retired them all
			e, steps[0] = f.newest(e, replicas, journalNewer)
			if e.shard.survivor != 0 && e.shard.survivor != listed.shard.survivor {
				e.losses = listed.losses // a replica that the map lacks may itself be far behind
			}
			e = f.joinJournals(ctx, set, e)
		} else if e, steps, err = r.examineFork(ctx, f, set, id, k); err != nil {
			return nil, nil, err
		}
		plan = append(plan, steps...)
		e = withRemains(ctx, set, e).withIdentities().withUndecided(m)
		e.shard.noteHorizon(ctx, set, slices.Concat(replicas, retired))
		e.shard.Until = e.shard.completeUntil()
		for _, v := range slices.Concat(replicas, retired) {
			if v.ID == e.shard.survivor {
				f.survivorRows[id] = r.replicaRows(ctx, id, v)
			}
		}
		sh, warnings, losses := e.shard, e.warnings, slices.Concat(e.losses, doubts)
		if k == nil && slices.ContainsFunc(replicas, func(v replica) bool { return v.Forked }) {
			losses = append(losses, fmt.Sprintf("shard %d has served from old rows, and the disk or replica with its other history cannot be read now", id))
		} else if k == nil && !r.caughtUp && len(losses) == 0 && newerJournalIsMissing(ctx, set, state, f.listed(id, replicas)) {
			losses = append(losses, missingJournalLoss(id))
		}
		if state.Comparing != "" && m.Shards[id].Import.IsZero() { // the replicas of an unfinished import cannot compare
			losses = append(losses, fmt.Sprintf("shard %d may be older than its journal (%s)", id, state.Comparing))
		}
		outlook := "If so, the shard stops when the host returns, until `ashlar recover` has added its objects"
		if beforeJournal(set, id, replicas) {
			outlook = "Without a journal, they may never be added: start the host first if you can"
		}
		for _, host := range offline {
			losses = append(losses, fmt.Sprintf("shard %d has a replica on %s, which is offline. It may have newer writes. %s", id, host, outlook))
		}
		sh.losses = losses
		sh.hasReplica = len(replicas)+len(retired) > 0
		f.Shards = append(f.Shards, sh)
		f.Warnings = append(f.Warnings, warnings...)
		f.Losses = append(f.Losses, losses...)
	}
	f.doubtFewCopies()
	if !r.caughtUp {
		if err := f.findNewerMap(ctx, set, slices.ContainsFunc(shards, func(sh health.Shard) bool { return sh.JournalNewer })); err != nil {
			return nil, nil, err
		}
	}
	if f.newerMap != nil {
		if m.LacksChangesOf(f.newerMap) { // it may name a disk that was replaced since, by one with the same name
			f.DisksMissing = withoutReplaced(f.DisksMissing, f.newerMap, idsOf(disks))
		}
		plan = slices.Insert(plan, 0, "Give the placement quorum what it lacks of the cluster map on the disks. Then read the journal again.")
	}
	for _, h := range f.damaged {
		plan = slices.Insert(plan, 0, fmt.Sprintf("Rename the damaged metadata store on %s and restart its daemon. Then read the journal again.", h.Name))
	}
	return f, plan, r.failed.check()
}

type askFunc func(context.Context, ashlar.HostID, wire.BackupRequest) (wire.BackupReply, error)

func (r *Run) ask(ctx context.Context, host ashlar.HostID, req wire.BackupRequest) (wire.BackupReply, error) {
	shards, err := r.Hosts.Shards(host)
	if err != nil {
		return wire.BackupReply{}, err
	}
	return askHost(ctx, shards, req)
}

func askHost(ctx context.Context, host wire.Shards, req wire.BackupRequest) (wire.BackupReply, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	return host.Backup(ctx, req)
}

// recoverShard makes a shard serve again: from its surviving replica, or from rows that it imports into new ones.
func (r *Run) recoverShard(ctx context.Context, f *Findings, sh *Shard, written *atomic.Uint64) error {
	// Each run imports into replicas of its own: an earlier one may have read another journal.
	run := ashlar.NewID()
	await := func(epoch ashlar.Epoch, err error) error {
		if err == nil {
			_, err = r.Place.Wait(ctx, func(m *topology.Map) bool { return m.Epoch >= epoch })
		}
		return err
	}
	if sh.survivor != 0 {
		if err := await(r.continueShard(ctx, f, sh, run)); err != nil {
			return err
		}
		r.say("Shard %d continues from its %s.", sh.Shard, sh.Source)
		wait, cancel := context.WithTimeout(ctx, 2*time.Minute)
		defer cancel()
		_, err := r.Place.Wait(wait, func(m *topology.Map) bool { return m.Shards[sh.Shard].Survivor == 0 })
		return err
	}
	if err := await(r.Place.ImportShard(ctx, sh.Shard, run)); err != nil {
		return err
	}
	r.say("Writing shard %d.", sh.Shard)
	rows := f.rows(ctx, sh, func(meta.Row) {
		if sh.Rows%progressRows == 0 {
			r.out().Set(0, 0, "%d rows written", written.Add(progressRows))
		}
	})
	if err := backup.ImportShard(ctx, backup.Cluster{Maps: r.Place.Map, Dial: r.Hosts.Shards}, sh.Shard, run, rows); err != nil {
		return cmp.Or(r.failed.check(), err)
	}
	return await(r.Place.Imported(ctx, sh.Shard, run))
}

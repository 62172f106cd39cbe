package recovery

// A changed shard does not show what it has lost, so a repeated run cannot find that again. The findings
// that the operator has accepted therefore stay in WorkDir until a report has named them.

import (
	"cmp"
	"slices"
	"strings"

	"ashlar"
	"ashlar/placement/topology"
)

// acceptedEarlier begins a loss that the last examination has not found.
const acceptedEarlier = "accepted earlier in this recovery: "

// accepted is what the runs of an unfinished recovery have found.
type accepted struct {
	// Done is true whatever happens next.
	Done Report `json:"done"`
	// Planned is what the last run was about to do. It is true of the shards that have changed since.
	// ShardLosses are those of its losses that concern only one shard.
	Planned     Findings                    `json:"planned"`
	ShardLosses map[ashlar.ShardID][]string `json:"shard_losses,omitempty"`
	// Epoch and NextReplica are those of the map that the run has examined.
	Epoch       ashlar.Epoch     `json:"epoch"`
	NextReplica ashlar.ReplicaID `json:"next_replica"`
}

// changed reports whether a planned shard may have been recovered: with the whole cluster, from a surviving
// replica, or by an import, which keeps no replica. It is not enough that the cluster has replaced some.
func (a *accepted) changed(m *topology.Map, id ashlar.ShardID) bool {
	if m.Restore.Backup == a.Planned.ID {
		return true
	}
	if int(id) >= len(m.Shards) {
		return false
	}
	sh := &m.Shards[id]
	isOld := func(v topology.Replica) bool { return v.ID < a.NextReplica }
	return sh.Overridden > a.Epoch || !slices.ContainsFunc(sh.All(), isOld)
}

// earlier returns the accepted findings that are true of the cluster with a map.
func (r *Run) earlier(m *topology.Map) *Report {
	a := r.readUnfinished(m).Accepted
	if a == nil {
		return &Report{}
	}
	rep := &Report{Findings: a.Planned}
	rep.Shards = nil
	for _, sh := range a.Planned.Shards {
		if a.changed(m, sh.Shard) {
			rep.Shards = append(rep.Shards, sh)
		} else {
			rep.Losses = without(rep.Losses, a.ShardLosses[sh.Shard])
		}
	}
	if len(rep.Shards) == 0 {
		return &a.Done
	}
	rep.include(&a.Done)
	return rep
}

// newReport returns the findings of this run together with the earlier ones.
func (r *Run) newReport(m *topology.Map, f *Findings) *Report {
	rep := &Report{Findings: *f}
	rep.Shards, rep.doubted = slices.Concat(f.Shards, f.doubted), nil
	rep.Losses = slices.Concat(f.Losses, without(r.abandoned, f.Losses))
	rep.include(r.earlier(m))
	return rep
}

// include adds the report of earlier steps. A shard that both have gets the weaker promise.
func (r *Report) include(earlier *Report) {
	if r.DisksFound == 0 { // this run has read no disk
		r.DisksFound, r.DisksMissing = earlier.DisksFound, earlier.DisksMissing
		r.Warnings = slices.Concat(earlier.Warnings, without(r.Warnings, earlier.Warnings))
	}
	r.MapWritten = cmp.Or(r.MapWritten, earlier.MapWritten)
	r.addRepaired(earlier.Mended)
	r.addAccounts(earlier.Accounts)
	for _, loss := range earlier.Losses {
		loss = strings.TrimPrefix(loss, acceptedEarlier)
		if !r.hasLoss(loss) {
			r.Losses = append(r.Losses, acceptedEarlier+loss)
		}
	}
	for _, was := range earlier.Shards {
		sh := r.shard(was.Shard)
		if sh == nil {
			r.Shards = append(r.Shards, was)
			continue
		}
		sh.Exact, sh.Damaged, sh.Doubt = sh.Exact && was.Exact, sh.Damaged || was.Damaged, greaterDoubt(*sh, was)
		sh.DisksUnread = sh.DisksUnread || was.DisksUnread
		if !was.Exact && was.Until.Before(sh.Until) {
			sh.Until = was.Until
		}
	}
	slices.SortFunc(r.Shards, func(a, b Shard) int { return cmp.Compare(a.Shard, b.Shard) })
}

// keepPlanned saves findings after the operator's consent, and before their shards are changed.
func (r *Run) keepPlanned(f *Findings) error {
	a := &accepted{Done: *r.newReport(f.Map, &Findings{}), Planned: *f, ShardLosses: map[ashlar.ShardID][]string{},
		Epoch: f.Map.Epoch, NextReplica: f.Map.NextReplica}
	for _, sh := range f.Shards {
		a.ShardLosses[sh.Shard] = sh.losses
	}
	_, err := r.writeUnfinished(f.Map, a)
	return err
}

// keepDone saves a result of newReport, unless it has nothing to tell.
func (r *Run) keepDone(m *topology.Map, rep *Report) error {
	if len(rep.Shards)+len(rep.Losses)+len(rep.Mended)+len(rep.Accounts) == 0 {
		return nil
	}
	_, err := r.writeUnfinished(m, &accepted{Done: *rep})
	return err
}

// noteLoss adds a loss that arises while the shards are reconciled, and saves it for a repeated run.
func (r *Run) noteLoss(rep *Report, loss string) error {
	if rep.hasLoss(loss) {
		return nil
	}
	rep.Losses = append(slices.Clip(rep.Losses), loss)
	return r.keepDone(r.Place.Map(), rep)
}

func (r *Report) hasLoss(loss string) bool {
	return slices.Contains(r.Losses, loss) || slices.Contains(r.Losses, acceptedEarlier+loss)
}

// forgetShards leaves the findings that are true although the shards are examined again, with a newer map.
// That map can drop the replicas of a comparison, so the losses of one stay.
// So does a missing journal, which only the first examination looks for.
func (f *Findings) forgetShards() {
	for _, sh := range f.Shards {
		lost := without(sh.losses, []string{missingJournalLoss(sh.Shard)})
		if sh.fork != nil {
			lost = without(lost, sh.fork.Losses)
		}
		f.Losses = without(f.Losses, lost)
	}
	f.Shards = nil
}

// without returns a copy of lines that lacks the unwanted ones.
func without(lines, unwanted []string) []string {
	return slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return slices.Contains(unwanted, line) })
}

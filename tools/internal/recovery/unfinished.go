package recovery

// From the first change of a shard until the shards are reconciled, they may disagree about a bucket, and
// WorkDir may have the only copy of a second history. The cluster map names the recovery meanwhile, so that
// the status shows it even after a kill, and the pieces are not released.
//
// A file in WorkDir has the same id: the names of server and directory do not prove that the rows are still
// there. That file also has the accepted findings (accepted.go), and stays until the report.

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"ashlar"
	"ashlar/placement/topology"
)

func (r *Run) unfinishedFile(m *topology.Map) string {
	return r.file(fmt.Sprintf("recovered-history-%v.json", m.Cluster))
}

// unfinished is the content of that file.
type unfinished struct {
	topology.Unfinished
	// Accepted is nil in the file of an older release.
	Accepted *accepted `json:"accepted,omitempty"`
}

// readUnfinished returns the zero value if WorkDir names no recovery.
func (r *Run) readUnfinished(m *topology.Map) (u unfinished) {
	if b, err := os.ReadFile(r.unfinishedFile(m)); err != nil || json.Unmarshal(b, &u) != nil {
		return unfinished{}
	}
	return u
}

// ownUnfinished returns the recovery that WorkDir names, or the zero value.
func (r *Run) ownUnfinished(m *topology.Map) topology.Unfinished {
	return r.readUnfinished(m).Unfinished
}

// otherUnfinished returns the recovery that a map names, if it has rows and they are not in WorkDir.
// The map may be nil.
func (r *Run) otherUnfinished(m *topology.Map) (u topology.Unfinished, ok bool) {
	if m == nil {
		return u, false
	}
	u = m.Restore.Unfinished
	return u, !u.ID.IsZero() && !u.NoRows && u.ID != r.ownUnfinished(m).ID
}

// hasUnfinished reports whether an earlier run has left something to finish in WorkDir.
func (r *Run) hasUnfinished(m *topology.Map) bool {
	return len(r.savedForks(m)) > 0 || !r.ownUnfinished(m).ID.IsZero()
}

// noteAbandoned puts first among the losses a recovery that one of the maps names, and that this one cannot finish.
func (r *Run) noteAbandoned(f *Findings, maps ...*topology.Map) {
	for _, m := range maps {
		u, ok := r.otherUnfinished(m)
		if !ok {
			continue
		}
		loss := fmt.Sprintf("an unfinished recovery may have saved buckets and objects of a shard's second history in %s on %s. "+
			"Unless `ashlar recover` runs again with that --work-dir, those that it has not added may be lost", u.WorkDir, u.Server)
		if !slices.Contains(f.Losses, loss) {
			f.Losses = slices.Insert(f.Losses, 0, loss)
			r.abandoned = append(r.abandoned, loss)
		}
	}
}

// noteTakeOver reports whether the map names a recovery without rows in another directory, and warns of that.
func (r *Run) noteTakeOver(f *Findings, m *topology.Map) bool {
	u := m.Restore.Unfinished
	if !u.NoRows || u.ID == r.ownUnfinished(m).ID {
		return false
	}
	f.Warnings = append(f.Warnings, fmt.Sprintf("this run takes over a recovery that began in %s on %s. Use that --work-dir if you still have it: "+
		"only it lists the losses that were accepted, and it may have a copy of a replica that was replaced", u.WorkDir, u.Server))
	return true
}

// hasRows reports whether WorkDir has rows to add or a split to repair.
func (r *Run) hasRows(m *topology.Map) bool {
	return r.repairsSplits(m) || slices.ContainsFunc(r.savedForks(m), func(id ashlar.ShardID) bool {
		_, err := os.Stat(r.forkFile(m, id, "rows"))
		return !errors.Is(err, fs.ErrNotExist)
	})
}

// repairsSplits reports whether WorkDir has a repair of splits. They wait while the map names a recovery, so
// none can advance before it is repaired.
func (r *Run) repairsSplits(m *topology.Map) bool {
	return len(r.repairFiles(m, ".rows")) > 0 || m.PartitionsMoved && (len(r.repairFiles(m, ".json")) > 0 || r.directoryForked(m))
}

// writeUnfinished names this recovery in WorkDir, with the id of an earlier run if there is one.
// It replaces the accepted findings, unless a is nil.
func (r *Run) writeUnfinished(m *topology.Map, a *accepted) (u topology.Unfinished, err error) {
	saved := r.readUnfinished(m)
	if u = saved.Unfinished; u.ID.IsZero() {
		u.ID = ashlar.NewID()
	}
	if err := ashlar.MakeDir(r.WorkDir, 0o700); err != nil {
		return u, err
	}
	u.NoRows = !r.hasRows(m)
	if u.Server, err = os.Hostname(); err != nil {
		return u, err
	}
	if u.WorkDir, err = filepath.Abs(r.WorkDir); err != nil {
		return u, err
	}
	u.Server, u.WorkDir = strings.ToValidUTF8(u.Server, "?"), strings.ToValidUTF8(u.WorkDir, "?") // as the map's format requires
	return u, writeJSON(r.unfinishedFile(m), unfinished{u, cmp.Or(a, saved.Accepted)})
}

// markUnfinished makes the cluster map name this recovery, and no other. It is called after the operator's
// consent, and before any shard is changed.
func (r *Run) markUnfinished(ctx context.Context, m *topology.Map) error {
	own, err := r.writeUnfinished(m, nil)
	if err != nil {
		return err
	}
	if err := r.abandonOther(ctx, m); err != nil {
		return err
	}
	return r.mark(ctx, own)
}

// markIfRows is markUnfinished for the steps that replace no shard. Without rows they set no mark, so that
// a recovery with a lasting error can be abandoned.
func (r *Run) markIfRows(ctx context.Context, m *topology.Map) error {
	if r.hasRows(m) {
		return r.markUnfinished(ctx, m)
	}
	return r.abandonOther(ctx, m)
}

func (r *Run) abandonOther(ctx context.Context, m *topology.Map) error {
	if other, ok := r.otherUnfinished(m); ok {
		return r.clearUnfinished(ctx, other)
	}
	return nil
}

// postpone makes the cluster map name this recovery while the shards cannot be reconciled. Otherwise
// nothing would ask for that when the other shards return by themselves.
func (r *Run) postpone(ctx context.Context) error {
	m := r.Place.Map()
	if u := m.Restore.Unfinished; !u.ID.IsZero() { // whichever it names reconciles the shards
		return nil
	}
	own, err := r.writeUnfinished(m, nil)
	if err != nil {
		return err
	}
	return r.mark(ctx, own)
}

func (r *Run) mark(ctx context.Context, own topology.Unfinished) error {
	_, err := r.Place.MarkUnfinished(ctx, own)
	if ashlar.Is(err, ashlar.Denied) {
		return Refusal(err.Error())
	}
	return err
}

func (r *Run) clearUnfinished(ctx context.Context, u topology.Unfinished) error {
	epoch, err := r.Place.ClearUnfinished(ctx, u)
	if err == nil {
		_, err = r.Place.Wait(ctx, func(m *topology.Map) bool { return m.Epoch >= epoch })
	}
	return err
}

// finish removes this recovery from the cluster map, once the shards are reconciled.
func (r *Run) finish(ctx context.Context, m *topology.Map) error {
	own := r.ownUnfinished(m)
	if own.ID.IsZero() {
		return nil
	}
	return r.clearUnfinished(ctx, own)
}

// removeUnfinished saves the findings of the report, which a further run prints again, and removes the file that
// names this recovery. It follows finish, or a repeated run would take the entry in the map for another's.
func (r *Run) removeUnfinished(m *topology.Map, rep *Report) error {
	if r.ownUnfinished(m).ID.IsZero() {
		return nil
	}
	if len(rep.Shards) > 0 {
		if err := r.save(&rep.Findings); err != nil {
			return err
		}
	}
	return os.Remove(r.unfinishedFile(m))
}

// endUnfinished ends a recovery that was interrupted when all shards served again. It adds the rows in
// WorkDir, and abandons those elsewhere if the operator accepts that. Last is an earlier recovery, or nil.
func (r *Run) endUnfinished(ctx context.Context, m *topology.Map, last *Findings) (*Report, error) {
	f := &Findings{ID: m.Restore.Backup, Cluster: m.Name}
	r.noteSavedForks(m, f)
	r.noteAbandoned(f, m)
	takesOver := r.noteTakeOver(f, m)
	switch _, other := r.otherUnfinished(m); {
	case other && !r.AcceptDataLoss:
		return nil, reject("nothing was changed, because %s.\nIf that directory is gone, continue with --accept-data-loss", f.Losses[0])
	case other:
	case m.Restore.Created.IsZero() && len(r.savedForks(m))+len(r.repairFiles(m, ".rows")) > 0 && !r.AcceptDataLoss:
		return nil, reject("nothing was changed, because `ashlar gc release` has run since a recovery saved objects in %s, so they may be unreadable.\n"+
			"Delete the files recovered-history-* there, or add the objects with --accept-data-loss", r.WorkDir)
	case len(f.Losses) > 0 && !r.AcceptDataLoss:
		return nil, reject("nothing was changed, because data may be lost: %s\nContinue with --accept-data-loss", f.Losses[0])
	case !r.caughtUp:
		r.say("Continuing the interrupted recovery of cluster %q.", m.Name)
	}
	r.list("Warning", f.Warnings)
	r.list("Loss", f.Losses)
	rep := r.newReport(m, f)
	if last != nil && r.readUnfinished(m).Accepted == nil { // otherwise it may be one that has ended
		rep.include(&Report{Findings: *last})
	}
	if r.DryRun {
		return rep, ErrDryRun
	}
	if err := r.keepDone(m, rep); err != nil {
		return nil, err
	}
	if takesOver {
		return r.takeOver(ctx, m, &rep.Findings)
	}
	if err := r.markIfRows(ctx, m); err != nil {
		return nil, err
	}
	return r.report(ctx, &rep.Findings)
}

// takeOver ends a recovery without rows that began in another directory. If that fails and the operator
// accepts losses, it drops the mark: backups would otherwise wait forever behind a lasting error.
func (r *Run) takeOver(ctx context.Context, m *topology.Map, f *Findings) (*Report, error) {
	if err := r.markUnfinished(ctx, m); err != nil {
		return nil, err
	}
	rep, err := r.report(ctx, f)
	if err != nil && r.AcceptDataLoss && ctx.Err() == nil && !r.hasRows(m) {
		err = errors.Join(err, r.finish(ctx, m))
	}
	return rep, err
}

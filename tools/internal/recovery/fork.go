package recovery

// A shard that has served from old rows has two histories: the one that it had forgotten, and its own
// since then. It continues with the forgotten one. The buckets and object versions that only its own has
// are saved in WorkDir first, with their unsent events, and added afterwards. Whatever else that has changed
// is a loss.

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
	"ashlar/tools/internal/recovery/journalread"
)

// fork is the point at which two histories of a shard have diverged. It is saved in WorkDir, because the
// replicas that show it are gone when an interrupted recovery is continued.
type fork struct {
	At journal.Handover `json:"at"`
	// Swapped: the shard continues with its own history, and the added rows are of the forgotten one.
	Swapped bool `json:"swapped,omitempty"`
	// HasRows: WorkDir has a file with rows that are still to be added.
	HasRows bool `json:"has_rows,omitempty"`
	// Uncompared is set if an earlier run has saved rows that no comparison of this fork covers.
	// It is the time since which those can undo deletes.
	Uncompared time.Time `json:"uncompared,omitzero"`
	// Losses are what the comparisons have found. A run that continues this one lacks their replicas.
	Losses []string `json:"losses,omitempty"`
	// others says that there are further histories. They are not read, and count as a loss.
	others bool
	// own are the replicas that have served, and rivals those of the forgotten history, newest first.
	own, rivals []replica
	// retired are rivals that have been replaced.
	retired []replica
	// added are the rows to add, of the history that the shard does not continue with. Manifests has those
	// of their objects that are older than the fork.
	added, manifests rowSource
	// guards has those of the history whose rows are added, among other rows.
	guards rowSource
	// source is how far the replica or the journal is from which they are read.
	source journal.Mark
}

// lostInSwap ends the loss of a fork that is Swapped.
const lostInSwap = "its deletes and other changes are lost, and objects that the shard has deleted since may come back"

// otherHistoryDoubt is what a shard may lack if joining its histories has a loss.
const otherHistoryDoubt = "changes of its other history"

// rowSource calls fn for rows in the order of their keys, until that fails.
type rowSource func(fn func(meta.Row) error) error

// pull returns the rows one by one, as iter.Pull does. When they end, failure has the error of the source.
func (rows rowSource) pull(failure *error) (next func() (meta.Row, bool), stop func()) {
	return iter.Pull(func(yield func(meta.Row) bool) {
		*failure = rows(func(r meta.Row) error {
			if !yield(r) {
				return context.Canceled
			}
			return nil
		})
	})
}

// findFork returns nil if the replicas and the journal have one history. It does not know which replica has
// served last, so it tries the lineage of each against all other replicas and all sessions on the disks.
func findFork(ctx context.Context, set *journalread.Set, id ashlar.ShardID, replicas []replica) *fork {
	for _, own := range replicas {
		if own.retired { // its lineage may skip a history that an operator has abandoned since
			continue
		}
		open := slices.DeleteFunc(slices.Clone(own.Lineage), func(h journal.Handover) bool { return h.Accepted || h.To == 0 })
		var found []journal.Handover
		note := func(at journal.Handover) {
			if !slices.ContainsFunc(found, func(h journal.Handover) bool { return h.From.Session == at.From.Session && h.To == at.To }) {
				found = append(found, at)
			}
		}
		differs := func(m journal.Mark) bool {
			at, forked := open.Fork(m)
			if forked {
				note(at)
			}
			return forked
		}
		k := &fork{}
		for _, v := range replicas {
			if i, from := own.Lineage.Outnumbered(v.Lineage); i >= 0 && v.retired {
				at := own.Lineage[i]
				at.From = from
				note(at)
				k.retired = append(k.retired, v)
				continue
			}
			switch rival := differs(v.Applied); {
			case rival && v.retired:
				k.retired = append(k.retired, v)
			case rival:
				k.rivals = append(k.rivals, v)
			case !v.retired:
				k.own = append(k.own, v)
			}
		}
		for _, session := range slices.Backward(set.Sessions(id)) {
			mark := journal.Mark{Session: session}
			// The log index matters only in a session that the lineage has left, and costs a read.
			if slices.ContainsFunc(open, func(h journal.Handover) bool { return h.From.Session == session }) {
				mark.Index = set.Reach(ctx, id, session)
			}
			differs(mark)
		}
		if len(found) > 0 {
			k.At, k.others = found[0], len(found) > 1
			for _, v := range k.rivals { // if a clock went back, the rival may be the one that left earlier
				for _, h := range v.Lineage {
					if h.From.Session == k.At.From.Session && h.From.Index < k.At.From.Index {
						k.At.From, k.At.Time = h.From, h.Time
					}
				}
			}
			return k
		}
	}
	return nil
}

// resumedFork returns the saved fork of a shard whose own replicas are gone, with the replicas of its forgotten
// history. It returns nil unless the shard has yet to continue with that history. Newest is what its journal offers.
func (r *Run) resumedFork(m *topology.Map, newest Shard, replicas []replica) *fork {
	id := newest.Shard
	k := r.savedFork(m, id)
	if k == nil || k.Swapped {
		return nil
	}
	// A fork stays saved until its rows are added. If the shard has served meanwhile, using it would undo that.
	served := false
	if !newest.lacksCheckpoint() && newest.journal.EndSession() >= k.At.To {
		served = !slices.ContainsFunc(newest.journal.Lineage().Open(), func(h journal.Handover) bool { return h.To == k.At.To && !h.Imported })
	}
	mayBeLater := func(v replica) bool { return v.Applied.Session == 0 || v.Applied.Session >= k.At.To } // a replica from before the journal has no session
	inDoubt := m.Shards[id].Import.IsZero() && (newest.Damaged || slices.ContainsFunc(replicas, mayBeLater))
	if !r.forksSaved[id] && (served || inDoubt) {
		return nil
	}
	k.rivals = slices.DeleteFunc(slices.Clone(replicas), func(v replica) bool { return !k.At.Skips(v.Applied) })
	return k
}

// joinJournals looks for a forgotten history when the source is the journal, and no replica tells of one.
// The journal's rows have no versions, so the histories cannot be compared, and the roles are swapped.
func (f *Findings) joinJournals(ctx context.Context, set *journalread.Set, e examined) examined {
	id := e.shard.Shard
	if e.shard.journal == nil {
		return e
	}
	k := findFork(ctx, set, id, []replica{{ReplicaPosition: wire.ReplicaPosition{Lineage: e.shard.journal.Lineage()}}})
	if k == nil {
		return e
	}
	forgotten, losses := k.forgottenChanges(ctx, set, id)
	f.addJournal(ctx, k, forgotten)
	k.manifests = f.journalRows(ctx, e.shard.journal)
	e.losses = append(e.losses, losses...)
	return k.attach(e)
}

// forgottenChanges returns what the forgotten journal has written since the fork, and describes what is
// lost although that is added.
func (k *fork) forgottenChanges(ctx context.Context, set *journalread.Set, id ashlar.ShardID) (forgotten *journalread.Shard, losses []string) {
	set, from := k.forgotten(set, id), k.At.From
	losses = []string{fmt.Sprintf("shard %d has served from old rows, and the disks hold a second history of it. "+
		"The buckets and objects of that are added; %s", id, lostInSwap)}
	// If the changes do not reach back to the fork, or are of another log, all rows of that history are used.
	if j, err := set.Shard(ctx, id); err == nil {
		trimmed := j.Checkpoints[len(j.Checkpoints)-1].Index > from.Index && j.EndSession() >= from.Session
		if imported := j.EndSession() > from.Session && j.End() < from.Index; trimmed || imported || k.precedes(j) {
			if len(j.Gaps) > 0 {
				losses = append(losses, unreadableLoss(id))
			}
			return j, losses
		}
	}
	if k.lacksChanges(ctx, set, id) {
		losses = append(losses, unreadableLoss(id))
	}
	return k.changes(ctx, set, id), losses
}

// changes returns the readable records that the forgotten journal has written since the fork.
func (k *fork) changes(ctx context.Context, set *journalread.Set, id ashlar.ShardID) *journalread.Shard {
	set = k.since(set, id)
	if j := set.Remains(ctx, id); j != nil && k.importedIn(j.Lineage()) && set.After(ctx, id, journalread.Replica{Mark: k.At.From}) == nil {
		return set.Changes(ctx, id, 0) // the index of the fork means nothing in another log
	}
	return set.Changes(ctx, id, k.At.From.Index)
}

// lacksChanges reports whether the forgotten journal shows changes since the fork that its readable records lack.
func (k *fork) lacksChanges(ctx context.Context, set *journalread.Set, id ashlar.ShardID) bool {
	sessions, index := k.since(set, id).Sessions(id), k.At.From.Index
	for _, session := range sessions {
		if parent := session - journal.SuccessorOffset; parent == k.At.From.Session || slices.Contains(sessions, parent) {
			continue // it only shows that there is a successor
		}
		one := set.Select(id, func(s uint64) bool { return s == session })
		if session > k.At.From.Session && one.Reach(ctx, id, session) == 0 { // nothing of it can be read
			return true
		}
		if rest := one.After(ctx, id, journalread.Replica{Mark: journal.Mark{Session: session, Index: index}}); rest != nil {
			if index = rest.End(); len(rest.Gaps) > 0 || one.Seen(ctx, id, session) > index {
				return true
			}
		}
	}
	return false
}

func unreadableLoss(id ashlar.ShardID) string {
	return fmt.Sprintf("shard %d has served from old rows, and changes of its other history cannot be read. The buckets and objects in them are lost", id)
}

// importedIn reports whether a lineage may have begun another log since the fork.
func (k *fork) importedIn(lineage journal.Lineage) bool {
	return slices.ContainsFunc(lineage, func(h journal.Handover) bool { return h.Imported && h.From.Session >= k.At.From.Session })
}

// supersedes reports whether a replica of the forgotten history has left a session behind, and may be in
// another log. It is then newer than that session, however short its log is.
func (k *fork) supersedes(v replica, session uint64) bool {
	return v.Applied.Session > session && k.importedIn(v.Lineage)
}

// hasMore reports whether a replaced replica has changes of the forgotten history that its best source lacks.
func (k *fork) hasMore(v replica, source Shard) bool {
	var first, last, index uint64 // the sessions in which the source begins and ends, and how far it is
	if source.survivor != 0 {
		rival := k.rivals[0]
		first, last, index = rival.Applied.Session, rival.Applied.Session, rival.Reach
	} else if j := source.journal; j != nil {
		first, last, index = j.BaseSession(), j.EndSession(), j.Index
	}
	if !k.importedIn(v.Lineage) {
		index = max(index, k.At.From.Index)
	}
	// Elections make a log longer, but not newer. Nor is a replica newer that ends before the source begins.
	end := max(min(v.Applied.Index, v.Reach), v.Pending)
	return k.supersedes(v, last) || v.Applied.Session >= first && end > index
}

// precedes reports whether a journal begins in a session after the fork. An import may then have begun
// another log, whose indexes do not compare with that of the fork.
func (k *fork) precedes(j *journalread.Shard) bool { return j.BaseSession() > k.At.From.Session }

// addJournal adds the rows of a journal of the forgotten history.
func (f *Findings) addJournal(ctx context.Context, k *fork, j *journalread.Shard) {
	k.guards = f.journalRows(ctx, j)
	k.Swapped, k.added = true, adoptable(k.guards)
	k.source = journal.Mark{Session: j.EndSession(), Index: j.End()}
}

// addReplica adds the rows that a replica of the forgotten history has written since the fork, and returns the loss.
func (r *Run) addReplica(ctx context.Context, id ashlar.ShardID, k *fork, v replica) (loss string) {
	rows := r.replicaRows(ctx, id, v)
	k.manifests, k.guards = rows, rows
	// The versions of another log do not tell what was written since, so all its rows are added.
	if !k.importedIn(v.Lineage) {
		rows = writtenAfter(k.At.From.Index, rows)
	}
	k.Swapped, k.added, k.source = true, adoptable(rows), v.end()
	return fmt.Sprintf("shard %d has served from old rows, and only a replaced replica on %s "+
		"has the newer ones. Its buckets and objects are added; %s", id, v.hostName, lostInSwap)
}

// examineImported is examineFork for a shard that a recovery has imported since the fork. The versions
// of its rows do not tell what it has changed, so the roles are swapped.
func (r *Run) examineImported(ctx context.Context, f *Findings, set *journalread.Set, id ashlar.ShardID, k *fork) (e examined, plan []string, err error) {
	own := set.Select(id, func(session uint64) bool { return session >= k.At.To })
	if e.shard, e.warnings, e.losses, err = f.examineShard(ctx, own, id); err != nil {
		return e, nil, err
	}
	journalNewer := outrun(ctx, own, id, k.own)
	e = r.withBase(ctx, f, own, e, k.own, journalNewer)
	e, step := f.newest(e, k.own, journalNewer)
	forgotten, losses := k.forgottenChanges(ctx, set, id)
	f.addJournal(ctx, k, forgotten)
	k.manifests = listedRows(nil)
	if e.shard.survivor != 0 {
		k.manifests = r.replicaRows(ctx, id, k.own[0])
	} else if e.shard.journal != nil {
		k.manifests = f.journalRows(ctx, e.shard.journal)
	}
	others := slices.SortedStableFunc(slices.Values(slices.Concat(k.rivals, k.retired)), newerFirst)
	if len(others) > 0 && (others[0].reaches(forgotten.EndSession(), forgotten.End()) || k.supersedes(others[0], forgotten.EndSession())) {
		losses = []string{r.addReplica(ctx, id, k, others[0])}
	}
	e.losses = append(e.losses, losses...)
	return k.conclude(e, step)
}

// forgotten returns the journal without the sessions that the shard has had since the fork.
func (k *fork) forgotten(set *journalread.Set, id ashlar.ShardID) *journalread.Set {
	return set.Select(id, func(session uint64) bool { return session < k.At.To })
}

// since returns the forgotten journal from the session of the fork on. Earlier ones may have had another log.
func (k *fork) since(set *journalread.Set, id ashlar.ShardID) *journalread.Set {
	return set.Select(id, func(session uint64) bool { return k.At.From.Session <= session && session < k.At.To })
}

// examineFork chooses the source of a shard with two histories, and returns the steps of the plan.
//
// Normally the shard continues with the forgotten history, and the rows that its own has written since the
// fork are added. If the forgotten history cannot serve as a source, the roles are swapped.
func (r *Run) examineFork(ctx context.Context, f *Findings, set *journalread.Set, id ashlar.ShardID, k *fork) (e examined, plan []string, err error) {
	k.inherit(r.savedFork(f.Map, id))
	if k.At.Imported {
		return r.examineImported(ctx, f, set, id, k)
	}
	// Choose the best source of the forgotten history.
	ownChanges := set.Select(id, func(session uint64) bool { return session >= k.At.To })
	set = k.forgotten(set, id)
	if e.shard, e.warnings, e.losses, err = f.examineShard(ctx, set, id); err != nil {
		return e, nil, err
	}
	e = r.withBase(ctx, f, set, e, k.rivals, false)
	e = r.withBase(ctx, f, set, e, k.retired, false)
	j := e.shard.journal
	e, step := f.newest(e, k.rivals, false)
	if j != nil && e.shard.survivor == 0 && len(k.rivals) > 0 && k.supersedes(k.rivals[0], j.EndSession()) {
		e = examined{shard: k.rivals[0].source(id)}
		step = continueFrom(e.shard)
	}
	if len(k.own) == 0 { // an earlier run has saved the rows, and erased the replicas
		return k.conclude(e, step)
	}
	own, after := k.own[0], k.At.From.Index
	k.manifests = r.replicaRows(ctx, id, own)
	if k.HasRows && k.Uncompared.IsZero() { // they may be of another replica, or the shard has served since
		if k.Losses, err = compareSaved(id, r.replicaRows(ctx, id, own), r.savedSource(f.Map, id)); err != nil {
			return e, nil, fmt.Errorf("shard %d cannot be compared with its saved rows: %w", id, err)
		}
	}
	if len(k.retired) > 0 && k.hasMore(k.retired[0], e.shard) { // the shard cannot continue from a replaced replica
		e = examined{shard: own.source(id), losses: []string{r.addReplica(ctx, id, k, k.retired[0])}}
		return k.conclude(e, continueFrom(e.shard))
	}
	var other rowSource
	switch {
	case e.shard.survivor != 0:
		other = r.replicaRows(ctx, id, k.rivals[0])
	case j != nil && k.precedes(j),
		j != nil && j.Index > after && (len(j.Gaps) == 0 || j.Checkpoints[len(j.Checkpoints)-1].Index > after):
		other = f.journalRows(ctx, j)
	default: // the shard has deleted the checkpoint that both had, or the other history has no change
		e, k.Swapped = examined{shard: own.source(id)}, true
		if changes := k.changes(ctx, set, id); changes.Records > 0 {
			f.addJournal(ctx, k, changes)
			e.losses = []string{fmt.Sprintf("shard %d has served from old rows, and the newer journal has lost its checkpoint. "+
				"The buckets and objects in its changes are added; %s", id, lostInSwap)}
		}
		if k.lacksChanges(ctx, set, id) {
			e.losses = append(e.losses, unreadableLoss(id))
		}
		return k.conclude(e, continueFrom(e.shard))
	}
	// Compare the two histories without changing anything, to learn what would be added and lost.
	d := &difference{at: k.At, own: r.replicaRows(ctx, id, own), other: other}
	d.otherImported = e.shard.survivor != 0 && k.importedIn(k.rivals[0].Lineage)
	d.deleted, err = deletedRecords(ctx, ownChanges.Changes(ctx, id, after))
	if err == nil && e.shard.survivor == 0 { // rows of the journal have no version
		d.written = map[string]bool{}
		err = f.journalRows(ctx, k.since(set, id).Changes(ctx, id, after))(func(r meta.Row) error {
			if isDirectory(r.Key) {
				d.written[string(r.Key)] = true
			}
			return nil
		})
	}
	if err == nil {
		err = d.compare(func(meta.Row) error { return nil })
	}
	if err != nil {
		return e, nil, fmt.Errorf("the two histories of shard %d cannot be compared: %w", id, err)
	}
	// If only the own history has changes, the shard continues with that, and nothing is lost. A dropped row
	// rules that out, because the comparison cannot tell whether the other history has changed it too.
	if !d.otherChanged && len(d.dropped) == 0 && !e.shard.Damaged {
		e, k.Swapped = examined{shard: own.source(id)}, true
		return k.conclude(e, continueFrom(e.shard))
	}
	if d.added > 0 {
		k.added = (&difference{at: d.at, own: d.own, other: d.other}).compare // a second pass yields the rows
		k.guards, k.source = d.own, own.end()
	}
	k.Losses = append(k.Losses, d.losses(id)...)
	return k.conclude(e, step)
}

// deletedRecords returns the keys of the buckets, users, policies and access keys that some changes delete.
func deletedRecords(ctx context.Context, changes *journalread.Shard) (map[string]bool, error) {
	deleted := map[string]bool{}
	err := changes.EachChange(ctx, func(_ int, key, value []byte) error {
		if value == nil && isDirectory(key) {
			deleted[string(key)] = true
		}
		return nil
	})
	return deleted, err
}

// inherit notes that the rows of a saved fork are added too, unless they are of the history that this one compares.
func (k *fork) inherit(saved *fork) {
	if saved == nil || !saved.HasRows {
		return
	}
	k.Uncompared = saved.Uncompared
	same := saved.At.To == k.At.To && saved.At.From.Session == k.At.From.Session
	if since := forkTime(saved.At); (saved.Swapped || !same) && (k.Uncompared.IsZero() || since.Before(k.Uncompared)) {
		k.Uncompared = since
	}
	k.HasRows = true
}

// attach notes the fork in the findings of its shard.
func (k *fork) attach(e examined) examined {
	id := e.shard.Shard
	e.losses = append(e.losses, k.Losses...)
	if k.others {
		e.losses = append(e.losses, fmt.Sprintf("shard %d went back in time more than once, and only two of its histories are used", id))
	}
	if listed := k.Swapped && k.added != nil; !listed && !k.Uncompared.IsZero() {
		e.losses = append(e.losses, uncomparedLoss(id))
	}
	e.shard.fork = k
	if (e.shard.Exact || k.Swapped) && len(e.losses) > 0 {
		e.shard.Exact, e.shard.Doubt = false, otherHistoryDoubt
	}
	return e
}

// completeUntil is the time that a report may state. Rows that are added without a comparison can undo
// any delete since the fork, because an older version counts as written once its tags or its due time change.
func (sh *Shard) completeUntil() time.Time {
	if sh.fork == nil {
		return sh.Until
	}
	return sh.fork.limit(sh.Until)
}

// limit is completeUntil for a source that is complete up to a time.
func (k *fork) limit(until time.Time) time.Time {
	if k.Swapped && k.added != nil && forkTime(k.At).Before(until) {
		until = forkTime(k.At)
	}
	if !k.Uncompared.IsZero() && k.Uncompared.Before(until) {
		until = k.Uncompared
	}
	return until
}

// conclude attaches the fork to the findings, and returns the shard's plan, which begins with step.
func (k *fork) conclude(e examined, step string) (examined, []string, error) {
	id, plan := e.shard.Shard, []string{step}
	if k.added != nil || k.HasRows {
		plan = append(plan, fmt.Sprintf("Add the buckets and objects that only the other history of shard %d has.", id))
	}
	return k.attach(e), plan, nil
}

func (f *Findings) journalRows(ctx context.Context, j *journalread.Shard) rowSource {
	rows := func(fn func(meta.Row) error) error {
		return rowsAcrossGaps(ctx, j, journalread.Options{TempDir: f.opt.TempDir}, fn)
	}
	if j != nil && len(j.Gaps) > 0 { // a shard that starts empty has none, and reads no rows
		return withOrderedVersions(rows)
	}
	return rows
}

// replicaRows reads the rows that a replica would have as a survivor, which commits its entire log.
func (r *Run) replicaRows(ctx context.Context, id ashlar.ShardID, v replica) rowSource {
	if v.Applied.Session == 0 { // from before the journal
		return r.pinnedRows(ctx, id, v, wire.BackupPinFollower)
	}
	return r.pinnedRows(ctx, id, v, wire.BackupPinLog)
}

// pinnedRows reads a snapshot of a replica, although its shard does not serve. Pin says which state that is.
func (r *Run) pinnedRows(ctx context.Context, id ashlar.ShardID, v replica, pin wire.BackupStep) rowSource {
	return func(fn func(meta.Row) error) error {
		token := ashlar.RequestID(ashlar.NewID())
		ask := func(step wire.BackupStep, start []byte) (wire.BackupReply, error) {
			return r.ask(ctx, v.Host, wire.BackupRequest{Shard: id, Token: token, Step: step, Start: start})
		}
		if _, err := ask(pin, binary.LittleEndian.AppendUint64(nil, uint64(v.ID))); err != nil {
			return err
		}
		defer ask(wire.BackupRelease, nil) // otherwise it expires
		for next := []byte{}; next != nil; {
			reply, err := ask(wire.BackupExport, next)
			for i := 0; err == nil && i < len(reply.Page.Rows); i++ {
				err = fn(reply.Page.Rows[i])
			}
			if err != nil {
				return err
			}
			next = reply.Page.Next
		}
		return nil
	}
}

// writtenAfter selects the rows of a replica that are newer than a log index.
func writtenAfter(index uint64, rows rowSource) rowSource {
	return func(fn func(meta.Row) error) error {
		return rows(func(r meta.Row) error {
			if r.Version <= index {
				return nil
			}
			return fn(r)
		})
	}
}

func isAdoptable(key []byte) bool {
	return key[0] == row.KindBucket || key[0] == row.KindObject || key[0] == row.KindManifest
}

// adoptable selects the rows that can be added, and the events that are yet to be sent.
func adoptable(rows rowSource) rowSource {
	return func(fn func(meta.Row) error) error {
		return rows(func(r meta.Row) error {
			if !isAdoptable(r.Key) && !store.IsVersionEvent(r) {
				return nil
			}
			return fn(r)
		})
	}
}

// clientRows has the kinds of rows that clients change, each with the words that report a lost change of it.
// The other kinds follow from these, or are statistics.
var clientRows = map[byte]string{
	row.KindBucket: "bucket settings", row.KindObject: "tags and ACLs of objects, and the end of holds and retentions", row.KindManifest: "",
	row.KindUpload: "unfinished uploads", row.KindPart: "unfinished uploads", row.KindIdentity: "users, policies and access keys",
}

// keyringRows begins the rows in which gateways report their keyrings. They write them again by themselves.
var keyringRows = []byte{row.KindIdentity, 'w'}

func clientRow(key []byte) (what string, ok bool) {
	what, ok = clientRows[key[0]]
	return what, ok && !bytes.HasPrefix(key, keyringRows)
}

// difference compares the rows of the shard's own history with those of the other. A row's version tells
// whether the own one has written it since the fork.
type difference struct {
	at         journal.Handover
	own, other rowSource

	// otherChanged says that the other history has a change that the own one lacks.
	otherChanged bool
	// added counts the own rows that can be added to the other history.
	added int
	// dropped are the kinds of own changes that cannot be added.
	dropped []string
	// revived are the objects that are older than the fork and only in the other history: the own one has
	// deleted them, and they come back. readded are those that the other has deleted, and the own one has changed.
	revived, readded objectNames
	// revivedRecords are the users, access keys and buckets that only the other has, and may not have created.
	revivedRecords []string
	// written has the keys of such records in the other history's journal since the fork, and deleted those that
	// the own journal deletes.
	written, deleted map[string]bool
	// otherImported says that the versions of the other's rows are of another log.
	otherImported bool

	// The versions of one object key, by their ids. They are not compared by row key, because that changes when
	// a newer version is written.
	key                        []byte
	ownVersions, otherVersions map[string]objectVersion
}

// objectNames counts objects, and has the keys of the first ones.
type objectNames struct {
	count int
	first []string
}

func (n *objectNames) add(rowKey []byte) {
	n.count++
	if n.count <= namesMax {
		key, _, _ := row.UserKey(rowKey)
		n.first = append(n.first, fmt.Sprintf("%q", key))
	}
}

type objectVersion struct {
	*row.Object
	sinceFork bool
}

// isDirectory reports whether a row is the record of a bucket, a user, a policy or an access key.
func isDirectory(key []byte) bool { return key[0] == row.KindIdentity || key[0] == row.KindBucket }

// noteVersion collects the versions of a key. Rows come in the order of their keys.
func (d *difference) noteVersion(r meta.Row, own bool) {
	m := object(r)
	_, suffix, ok := row.UserKey(r.Key)
	if m == nil || !ok {
		return
	}
	if key := r.Key[:len(r.Key)-len(suffix)]; !bytes.Equal(key, d.key) {
		d.compareVersions()
		d.key = bytes.Clone(key)
		d.ownVersions = map[string]objectVersion{}
		d.otherVersions = map[string]objectVersion{}
	}
	versions := d.otherVersions
	if own {
		versions = d.ownVersions
	}
	versions[string(m.Version)] = objectVersion{m, r.Version > d.at.From.Index}
}

// compareVersions finds the versions of the last key that come back, and those that the own history has changed.
func (d *difference) compareVersions() {
	for range d.deletedVersions(d.otherVersions, d.ownVersions) {
		d.otherChanged = true
		d.revived.add(d.key)
	}
	for _, own := range d.deletedVersions(d.ownVersions, d.otherVersions) {
		if own.sinceFork { // a newer version or a tag has written its row, so that is added
			d.otherChanged = true
			d.readded.add(d.key)
		}
	}
	var changed, rewritten, rewrapped bool
	for id, other := range d.otherVersions {
		if own := d.ownVersions[id]; own.sinceFork {
			changed = changed || !proto.Equal(own.Lock, other.Lock) || !proto.Equal(own.Attributes, other.Attributes) || !bytes.Equal(own.Acl, other.Acl)
			rewritten = rewritten || !proto.Equal(own.Extents, other.Extents) || !bytes.Equal(own.Manifest, other.Manifest)
			rewrapped = rewrapped || !proto.Equal(own.Encryption, other.Encryption)
		}
	}
	if changed {
		d.drop(clientRows[row.KindObject])
	}
	if rewritten {
		d.drop("rewrites and transitions of objects, which may be unreadable without them")
	} else if rewrapped {
		d.drop("rewraps of objects, which need the keyring's earlier keys again")
	}
}

// deletedVersions returns the versions from before the fork that one history has, and another has deleted.
// It leaves out a null version that the other has replaced.
func (d *difference) deletedVersions(kept, other map[string]objectVersion) (deleted []objectVersion) {
	hasNull := false
	for _, v := range other {
		hasNull = hasNull || v.NullVersion
	}
	for id, v := range kept {
		if _, both := other[id]; !both && d.beforeFork(v.Object) && !(v.NullVersion && hasNull) {
			deleted = append(deleted, v)
		}
	}
	return deleted
}

func (d *difference) drop(what string) {
	if what != "" && !slices.Contains(d.dropped, what) {
		d.dropped = append(d.dropped, what)
	}
}

// compare calls add for the own rows that can be added to the other history. It walks both in key order.
func (d *difference) compare(add func(meta.Row) error) error {
	var failure error
	next, stop := d.other.pull(&failure)
	defer stop()
	other, more := next()
	err := d.own(func(own meta.Row) error {
		for ; more && bytes.Compare(other.Key, own.Key) < 0; other, more = next() {
			d.onlyOther(other)
		}
		var same *meta.Row
		if more && bytes.Equal(other.Key, own.Key) {
			same = new(other)
			d.noteVersion(other, false)
			other, more = next()
		}
		d.noteVersion(own, true)
		if unsent := same == nil && store.IsVersionEvent(own); !unsent && !d.isAdded(own, same) {
			return nil
		}
		d.added++
		return add(own)
	})
	if err != nil {
		return err
	}
	for ; more; other, more = next() {
		d.onlyOther(other)
	}
	d.compareVersions()
	return failure
}

// object returns nil for a row that is no object.
func object(r meta.Row) *row.Object {
	var m row.Object
	if r.Key[0] != row.KindObject || row.Decode(r.Key, r.Value, &m) != nil {
		return nil
	}
	return &m
}

// beforeFork reports whether a version was written before the histories diverged.
func (d *difference) beforeFork(m *row.Object) bool {
	return m != nil && m.ModifiedNs/1e6 <= forkTime(d.at).UnixMilli()
}

func forkTime(at journal.Handover) time.Time {
	if at.Time.IsZero() { // the session that followed is named by its time
		return time.Unix(0, int64(at.To))
	}
	return at.Time
}

// onlyOther notes a row that only the other history has.
func (d *difference) onlyOther(r meta.Row) {
	if _, ok := clientRow(r.Key); !ok {
		return
	}
	d.otherChanged = true
	d.noteVersion(r, false)
	written := d.written[string(r.Key)] || !d.otherImported && r.Version > d.at.From.Index
	if isDirectory(r.Key) && (!written || d.deleted[string(r.Key)]) {
		name := r.Key[1:]
		if r.Key[0] == row.KindIdentity && len(name) > 0 {
			name = name[1:]
		}
		d.revivedRecords = append(d.revivedRecords, fmt.Sprintf("%q", name))
	}
}

// isAdded reports whether an own row is to be added to the other history, and notes it as dropped if it
// has a change that cannot be. Other is the row with the same key there, or nil.
func (d *difference) isAdded(own meta.Row, other *meta.Row) bool {
	what, ok := clientRow(own.Key)
	switch {
	case !ok || other != nil && bytes.Equal(own.Value, other.Value):
		return false
	case own.Version <= d.at.From.Index: // unchanged since the fork, so the difference is the other's
		d.otherChanged = true
		return false
	case isAdoptable(own.Key) && other == nil:
		return true
	case own.Key[0] == row.KindObject:
		theirs := object(*other)
		d.otherChanged = d.otherChanged || !d.beforeFork(theirs)
		return true // of a version that both have, the lock is added
	}
	d.drop(what)
	return false
}

func (d *difference) losses(id ashlar.ShardID) (all []string) {
	if len(d.dropped) > 0 {
		all = append(all, fmt.Sprintf("shard %d has served from old rows, and what it changed meanwhile of these is lost: %s", id, strings.Join(d.dropped, "; ")))
	}
	if len(d.revivedRecords) > 0 {
		all = append(all, fmt.Sprintf("shard %d has served from old rows. Users, access keys, policies or buckets come back that it lacks. "+
			"Its other history may have created them, so delete only those that you had deleted: %s", id, strings.Join(d.revivedRecords, ", ")))
	}
	if d.revived.count > 0 {
		all = append(all, fmt.Sprintf("shard %d has served from old rows. %d objects that it has deleted meanwhile come back, and may be unreadable: %s",
			id, d.revived.count, strings.Join(d.revived.first, ", ")))
	}
	if d.readded.count > 0 {
		all = append(all, fmt.Sprintf("shard %d has served from old rows. %d objects that its other history may have deleted come back, and may be unreadable: %s",
			id, d.readded.count, strings.Join(d.readded.first, ", ")))
	}
	return all
}

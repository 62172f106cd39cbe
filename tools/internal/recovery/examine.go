package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/daemon/meta/journal"
	"ashlar/placement/topology"
	"ashlar/tools/internal/recovery/journalread"
)

// Options say where the journal's changes are sorted, and which file system has the files of the recovered shards.
// A nil FS is the operating system's.
type Options struct {
	TempDir string
	FS      vfs.FS
}

// Findings is what can be recovered.
//
// Invariants, checked before the operator is asked. The disks may hold the only copy, so a violation
// counts as a loss, which the operator can accept:
//   - Shards ascend, and the map has each of them.
//   - A shard has the source that it names, and no other.
//   - A damaged shard is never exact, nor is one in doubt. Damage is among Losses, so it needs consent.
type Findings struct {
	// ID names the recovery, and the backup that is made for it.
	ID      ashlar.ID `json:"recovery"`
	Cluster string    `json:"cluster"`
	Shards  []Shard   `json:"shards"`
	// DisksFound belong to the cluster. DisksMissing hold data and were not found.
	DisksFound   int      `json:"disks_found"`
	DisksMissing []string `json:"disks_missing"`
	// Warnings cost no metadata. Losses do, and need the operator's consent.
	Warnings []string `json:"warnings"`
	Losses   []string `json:"losses"`

	// MapWritten is the time of the cluster map, if that comes from the disks.
	MapWritten time.Time `json:"map_written,omitzero"`

	Map *topology.Map `json:"-"`

	opt Options
	// set has the journals of all shards, also of those that are not recovered.
	set *journalread.Set
	// listAgain returns a newer set. It is nil if no daemon runs: all shards are recovered then.
	listAgain func(context.Context) (*journalread.Set, error)
	// survivorRows read the replicas from which shards will continue.
	survivorRows map[ashlar.ShardID]rowSource
	// lastWrite is the time of the newest piece of an object, if no daemon runs.
	lastWrite time.Time
	// doubted are shards that an earlier run has recovered, and of which this one promises less.
	doubted []Shard
	// damaged are the running hosts whose metadata store is damaged.
	damaged []topology.Host
	// newerMap is the map on the disks if the quorum lacks changes of it, or may have been rolled back with a shard.
	newerMap *topology.Map
	// undecided are the journals of shards that the map on the disks lacks, and that a restore may have abandoned.
	undecided []*journalread.Shard
	// leftOutWarnings say why other shards with a journal are left out. With a newerMap, they are among the Warnings instead.
	leftOutWarnings []string
	// beyondTolerance: the end of a journal may be on the missing disks, and nothing would show that.
	beyondTolerance bool
	// lacksJournalQuorum: the same is true only if a disk was slow (fewcopies.go).
	lacksJournalQuorum bool
	// disksUnread: a disk is missing or damaged.
	disksUnread bool
}

// Shard is what can be recovered of one shard.
type Shard struct {
	Shard ashlar.ShardID `json:"shard"`
	// Source is "journal", "replica on HOST" or "nothing".
	Source string `json:"source"`
	// Index is the last entry of the shard's log that the source has. Until is the time of the
	// journal's last complete change.
	Index uint64    `json:"index"`
	Until time.Time `json:"complete_until,omitzero"`
	// Exact: the source has every change that was acknowledged, unless the disks were full. Doubt
	// says what it may lack although responses normally wait for it.
	Exact bool   `json:"exact"`
	Doubt string `json:"doubt,omitempty"`
	// DisksUnread: Exact holds only if no other disks were offline at the failure. The missing or damaged
	// disks may then have the only copies of a change.
	DisksUnread bool `json:"disks_unread,omitempty"`
	// Damaged: changes are or may be missing that the source once had. A split copies older rows, so
	// objects from before Until may be missing too.
	Damaged bool   `json:"damaged"`
	Rows    uint64 `json:"rows"`

	journal  *journalread.Shard
	survivor ashlar.ReplicaID
	fork     *fork // nil unless it has two histories
	base     *base // nil unless the journal needs the rows of a replica
	// hasReplica says that a metadata store has rows of the shard.
	hasReplica bool
	// losses are those of the findings that its examination has found.
	losses []string
	// seen is what the recovery has seen of the shard (horizon.go). A shard that is imported begins with lineage.
	// blind says that its surviving replica has all that was seen, so that nothing is abandoned.
	lineage journal.Lineage
	blind   bool
	seen    journal.Horizon
}

const (
	fromJournal = "journal"
	fromNothing = "nothing"
	startsEmpty = "would start empty"
)

// lacksCheckpoint reports whether the newest history in the journal has no usable checkpoint.
func (sh Shard) lacksCheckpoint() bool { return sh.journal == nil || !sh.journal.Superseded.IsZero() }

// check puts the invariants that the findings violate first among the losses.
func (f *Findings) check() {
	for i, sh := range f.Shards {
		var problem string
		usesJournal := sh.Source == fromJournal
		usesReplica := !usesJournal && sh.Source != fromNothing
		switch {
		case int(sh.Shard) >= len(f.Map.Shards) || i > 0 && sh.Shard <= f.Shards[i-1].Shard:
			problem = "is repeated, or not in the cluster map"
		case usesJournal != (sh.journal != nil) || usesReplica != (sh.survivor != 0):
			problem = "would not be recovered from " + sh.Source
		case sh.Exact && (sh.Damaged || sh.Doubt != ""):
			problem = "is called exact, but may lack changes"
		case sh.Damaged && len(f.Losses) == 0:
			problem = "is damaged, but no loss is reported"
		default:
			continue
		}
		f.Shards[i].Exact = false
		f.Losses = slices.Insert(f.Losses, 0, fmt.Sprintf("invariant violated: shard %d %s: report this as a bug", sh.Shard, problem))
	}
}

func stamp(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05.000 UTC") }

// Examine reads and verifies the newest cluster map and the journal of every shard. It writes nothing.
func Examine(ctx context.Context, set *journalread.Set, opt Options) (*Findings, error) {
	f := &Findings{ID: ashlar.NewID(), opt: opt}
	if err := f.examineMap(ctx, set); err != nil {
		return nil, err
	}
	err := f.examineShards(ctx, set, func(int, int) {})
	f.check()
	f.doubtBypass()
	return f, cmp.Or(err, set.MissingKey())
}

// examineMap chooses the newest cluster map that can be read, and adds the shards that it lacks.
func (f *Findings) examineMap(ctx context.Context, set *journalread.Set) error {
	maps, err := set.Maps(ctx)
	if err != nil {
		return err
	}
	for _, m := range maps {
		if m.Err == nil && m.Map.Laid() {
			f.Map, f.Cluster, f.MapWritten = m.Map, m.Map.Name, m.Written
			warnings, undecided := addShards(ctx, set, f.Map)
			f.Warnings, f.undecided = append(f.Warnings, warnings...), undecided
			f.Losses = append(f.Losses, f.leftOutLosses()...)
			return ctx.Err()
		}
		f.Warnings = append(f.Warnings, fmt.Sprintf("the cluster map of epoch %d cannot be read, so an older one is used: %v", m.Epoch, m.Err))
	}
	if len(maps) > 0 {
		return fmt.Errorf("none of the %d cluster maps on these disks can be read (%w): add the disks that are missing, with the other servers' addresses or network in --host-addresses", len(maps), cmp.Or(maps[0].Err, errors.New("it is not formed")))
	}
	return errors.New("these disks hold no cluster map: add the disks of the other hosts with --host-addresses. " +
		"If the cluster never ran a release that writes the journal, only `ashlar restore` can bring it back")
}

// examineShards examines every shard of the map when no replica is left, so that the journal is the only source.
func (f *Findings) examineShards(ctx context.Context, set *journalread.Set, progress func(done, all int)) error {
	var splits splitSearch
	if !f.Map.PartitionsMoved {
		set.See = splits.see // so nothing is read twice
	}
	all, err := f.examineEach(ctx, set, f.allShards(), progress)
	set.See = nil
	if err != nil {
		return err
	}
	for _, e := range all {
		e = f.joinJournals(ctx, set, e)
		e = withRemains(ctx, set, e).withIdentities().withUndecided(f.Map)
		e.shard.noteHorizon(ctx, set, nil)
		e.shard.Until = e.shard.completeUntil()
		e.shard.losses = e.losses
		f.Shards = append(f.Shards, e.shard)
		f.Warnings = append(f.Warnings, e.warnings...)
		f.Losses = append(f.Losses, e.losses...)
	}
	if !f.Map.PartitionsMoved {
		splits.readForks(ctx, f)
		splits.correctMap(f)
	}
	f.doubtAfter(f.lastWrite)
	f.doubtFewCopies()
	return f.noteLostEnds(ctx)
}

// examined is the findings about one shard, while its source is being chosen.
type examined struct {
	shard            Shard
	warnings, losses []string
}

// withIdentities says what a loss means in shard 0, which has the users. A comparison of two intact
// histories has named the records already.
func (e examined) withIdentities() examined {
	compared := e.shard.fork != nil && !e.shard.fork.Swapped && !e.shard.Damaged
	if e.shard.Shard == 0 && len(e.losses) > 0 && !compared {
		e.losses[0] += ". Users, access keys and policies may be missing, and deleted ones may come back: check them"
	}
	return e
}

func (f *Findings) examineEach(ctx context.Context, set *journalread.Set, ids []ashlar.ShardID, progress func(done, all int)) ([]examined, error) {
	f.set = set
	all := make([]examined, len(ids))
	var done atomic.Int64
	err := eachShard(ctx, len(ids), func(i int) (err error) {
		e := &all[i]
		e.shard, e.warnings, e.losses, err = f.examineShard(ctx, set, ids[i])
		progress(int(done.Add(1)), len(ids))
		return err
	})
	return all, err
}

func (f *Findings) examineShard(ctx context.Context, set *journalread.Set, id ashlar.ShardID) (sh Shard, warnings, losses []string, err error) {
	j, err := set.Shard(ctx, id)
	switch {
	case ctx.Err() != nil:
		return sh, nil, nil, context.Cause(ctx)
	case ashlar.Is(err, ashlar.NotFound), ashlar.Is(err, ashlar.Corrupt):
		return Shard{Shard: id, Source: fromNothing, Damaged: true}, nil, []string{fmt.Sprintf("shard %d has no usable checkpoint, and %s: %v", id, startsEmpty, err)}, nil
	case err != nil:
		return sh, nil, nil, err
	}
	sh, warnings, losses = f.describe(j)
	return sh, warnings, losses, nil
}

// describe says what the recovery of a shard from its journal would give.
func (f *Findings) describe(j *journalread.Shard) (sh Shard, warnings, losses []string) {
	id := j.ID
	for _, c := range j.Checkpoints {
		if c.Err != nil {
			warnings = append(warnings, fmt.Sprintf("shard %d: a checkpoint is damaged or incomplete, so an older one is used: %v", id, c.Err))
		}
	}
	for _, g := range j.Gaps {
		until := "its end"
		if !g.Before.IsZero() {
			until = stamp(g.Before) + " (the changes that follow are kept)"
		}
		losses = append(losses, fmt.Sprintf("shard %d: the journal is damaged between %s and %s: %v", id, stamp(g.After), until, g.Err))
	}
	if err := j.Check(); err != nil {
		losses = append(losses, fmt.Sprintf("shard %d: %v: report this as a bug", id, err))
	}
	if !j.Superseded.IsZero() {
		losses = append(losses, fmt.Sprintf("shard %d: the journal since %s has no usable checkpoint, so the state before that is used", id, stamp(j.Superseded)))
	}
	sh = Shard{Shard: id, Source: fromJournal, Index: j.Index, Until: j.Until, Damaged: len(losses) > 0 || f.beyondTolerance, journal: j}
	// Only in a shard with few replicas do responses wait for the journal, so only its journal can be exact.
	if few := len(f.Map.Shards[id].Replicas) < topology.ShardReplicas; few && !sh.Damaged {
		sh.Doubt = f.doubt(j)
		sh.Exact = sh.Doubt == ""
	}
	return sh, warnings, losses
}

// The first releases that left a witness and bypass markers on the data disks.
const witnessesSince, bypassMarkersSince topology.Level = 4, 6

// oldestRelease returns the oldest release that may have written the journals last. A migration raises the
// level of the map before the hosts have started again, so theirs count too. Versions 1 to 3 stored none.
func oldestRelease(m *topology.Map) topology.Level {
	oldest := m.Level
	for _, h := range m.Hosts {
		if h.State != topology.HostOut {
			oldest = min(oldest, h.Level)
		}
	}
	return oldest
}

// doubt names the acknowledged changes that the intact journal of a shard with few replicas may lack.
func (f *Findings) doubt(j *journalread.Shard) string {
	m := f.Map
	switch oldest := oldestRelease(m); {
	case !f.intact(j.Witness):
		return BypassDoubt + "; any later change, if an older release ran"
	case oldest != 0 && oldest < witnessesSince:
		return "later changes, if a host of an older release led the shard"
	case m.Shards[j.ID].Overridden != 0 && !m.Restore.Created.IsZero():
		return "what an earlier rollback or recovery of the shard dropped"
	}
	return ""
}

// BypassDoubt is the Doubt of a shard that would be exact if all hosts wrote bypass markers.
const BypassDoubt = "later changes such as deletes or revoked access, if the disks were full"

// doubtBypass comes last, so that it hides no other doubt.
func (f *Findings) doubtBypass() {
	for i := range f.Shards {
		if sh := &f.Shards[i]; sh.Exact && len(f.Map.Disks) > 1 && oldestRelease(f.Map) < bypassMarkersSince {
			sh.Exact, sh.Doubt = false, BypassDoubt
		}
	}
}

// intact reports whether a witness exists, and no disk shows that its deletion has begun. A deletion can
// time out after one copy. So every copy must have been found, unless the disk at its position is missing.
func (f *Findings) intact(w journalread.Witness) bool {
	missing := func(at topology.Seat) bool {
		return slices.ContainsFunc(f.Map.Disks, func(d topology.Disk) bool { return d.ID == at.Disk && slices.Contains(f.DisksMissing, d.Name) })
	}
	for i := range f.Map.Settings.JournalCopies().Pieces() {
		before, filling := f.Map.Before(w.Stripe, i)
		if !slices.Contains(w.Copies, uint8(i)) && !missing(f.Map.Seat(w.Stripe, i)) && !(filling && missing(before)) {
			return false
		}
	}
	return len(w.Copies) > 0
}

// doubtAfter withdraws Exact if objects were written a second or more after the end of all journals. A
// release without the journal may then have served, which leaves the witness in place.
func (f *Findings) doubtAfter(lastWrite time.Time) {
	if slices.ContainsFunc(f.Shards, func(sh Shard) bool { return lastWrite.Sub(sh.Until) < time.Second }) {
		return
	}
	for i := range f.Shards {
		if sh := &f.Shards[i]; sh.Exact {
			sh.Exact, sh.Doubt = false, "later changes, if an older release ran: objects were written until "+stamp(lastWrite)
		}
	}
}

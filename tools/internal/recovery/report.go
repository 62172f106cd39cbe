package recovery

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"ashlar"
	"ashlar/daemon/client"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/wire"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/store"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/operate"
)

// Report is the result of a recovery. Fields are only ever added.
type Report struct {
	Findings
	// Check compares the rows with the disks.
	Check wire.Count `json:"check"`
	// Unnamed are the owners of some stripes that no row names.
	Unnamed []string `json:"unnamed"`
	// Mended are the buckets of which a shard lacked the latest state.
	Mended []string `json:"buckets_mended"`
	// Accounts say what became of each deleted account whose bucket is back.
	Accounts []string `json:"accounts,omitempty"`

	// The remaining fields are set by Run.Lead and Run.Explain.
	Outcome Outcome `json:"outcome,omitempty"`
	// Problems say what has happened, and Plan what the run does about it.
	Problems []string `json:"problems,omitempty"`
	Plan     []string `json:"plan,omitempty"`
	// Objects are all versions that were found unreadable.
	Objects []*store.Unreadable `json:"objects,omitempty"`
	// Next is the operator's next step.
	Next string `json:"next,omitempty"`
	// Changed says that the run has recovered files, metadata or objects.
	Changed bool `json:"changed,omitempty"`

	// checkOnly says that there is no recovery of metadata to report.
	checkOnly bool
	// freesUnnamed says that the cluster frees the pieces that no row names, as it does without a recovery.
	freesUnnamed bool
	// RequestsFail says that a critical health code remains after a clean data check.
	RequestsFail bool `json:"-"`
}

const (
	namesMax = 20
	// checkTries bounds the data checks: one is incomplete while a host is still starting.
	checkTries = 5
	// stuckMax bounds the time in which no host responds to the check.
	stuckMax = time.Minute
	// comparedMax bounds the wait for the hosts' comparison. They repeat one that has failed within a minute.
	comparedMax = 90 * time.Second
)

// stoppedAgainAdvice is for a shard that stops right after its recovery. A daemon remembers a journal that it has
// listed, even if the disk is gone. Unlike an accepted rollback, a restart does not abandon that journal if it returns.
const stoppedAgainAdvice = "If a shard keeps stopping with " + health.ShardsRolledBack + ", bring back the disks with its other journal. " +
	"If they are lost, restart every daemon, because the daemons remember that journal, and then run the command again"

// report ends every recovery. It reconciles the shards with each other, and then runs a data check.
func (r *Run) report(ctx context.Context, f *Findings) (*Report, error) {
	if _, err := r.Place.Wait(ctx, (*topology.Map).Formed); err != nil {
		return nil, err
	}
	if err := os.Remove(r.file(backupFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	m := r.Place.Map()
	rep := r.newReport(m, f)
	rep.freesUnnamed = m.Restore.Created.IsZero()
	shards, err := r.Place.Shards(ctx)
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(shards, func(s health.Shard) bool { return s.State == "unavailable" && f.shard(s.Shard) == nil }); i >= 0 {
		rep.Check.RowsError = fmt.Sprintf("shard %d is unavailable too. Run the command again when it serves, to check the buckets.", i)
		return rep, r.postpone(ctx)
	}
	r.say("The metadata is back. Checking the buckets, and comparing the rows with the disks.")
	c := r.cluster()
	r.warnOfLateRows(m, rep)
	err = awaitServing(ctx, c.Meta, f.Shards)
	if err == nil {
		err = r.reconcile(ctx, c.Meta, rep)
	}
	if err == nil && len(f.Shards) > 0 {
		err = r.awaitCompared(ctx, c.Meta, f.Shards, rep)
	}
	if err := errors.Join(err, r.keepDone(m, rep)); err != nil { // no further run finds what this one has repaired
		next := "Run the command again to continue"
		if len(f.Shards) > 0 && !errors.Is(err, context.Canceled) { // a commit that meets the stop does not say so
			next += ". " + stoppedAgainAdvice
		}
		return nil, fmt.Errorf("the metadata is recovered, but the buckets were not checked: %w\n%s", err, next)
	}
	if err := r.checkData(ctx, c, rep); err != nil {
		return nil, fmt.Errorf("the metadata is recovered, but the data check failed: %w\nRun the command again for the report", err)
	}
	for _, id := range rep.Check.UnnamedStripes { // they tell which objects are lost
		var held operate.Held
		if b, err := operate.Do(ctx, c, operate.GarbageExplain, []string{id}); err == nil && json.Unmarshal(b, &held) == nil {
			rep.Unnamed = append(rep.Unnamed, fmt.Sprintf("bucket %s, key %q, written %s ago (stripe %s)", held.Bucket, held.Key, held.Age, id))
		}
	}
	slices.Sort(rep.Unnamed)
	if err := r.removeUnfinished(m, rep); err != nil {
		return nil, fmt.Errorf("the metadata is recovered, but its findings were not saved: %w\nRun the command again for the report", err)
	}
	return rep, nil
}

func (r *Report) addRepaired(buckets []string) {
	r.Mended = slices.Compact(slices.Sorted(slices.Values(slices.Concat(r.Mended, buckets))))
}

func (f *Findings) damagedShards() (ids []ashlar.ShardID) {
	for _, sh := range f.Shards {
		if sh.Damaged {
			ids = append(ids, sh.Shard)
		}
	}
	return ids
}

// adoptionLoss describes a bucket to which the objects of forgotten targets were added.
func adoptionLoss(a store.Adoption) string {
	return fmt.Sprintf("bucket %s: %d object versions were found in the targets of an interrupted split or move, and %d of them could not be added. "+
		"Deleted objects may be back, and unfinished uploads may be lost", a.Bucket, a.Versions, a.Rejected)
}

// incompleteLoss describes the failure of an adoption.
func incompleteLoss(a store.Adoption) string {
	return fmt.Sprintf("bucket %s: objects may be missing, because a target of a split or move was not added completely: %v", a.Bucket, a.Failure)
}

// awaitServing gives the recovered shards the time to compare themselves with the data disks. If disks are lost,
// that takes longer than the reads of a bucket wait, but less than the client's own retries.
func awaitServing(ctx context.Context, rows meta.Store, shards []Shard) error {
	for _, sh := range shards {
		if _, err := rows.Get(ctx, sh.Shard, journal.SessionRow(0).Key); err != nil && !ashlar.Is(err, ashlar.NotFound) {
			return err
		}
	}
	return nil
}

// awaitCompared fails if a recovered shard stops again. It serves before the hosts have compared it with the
// journals that they have listed, and each of them can stop it then.
func (r *Run) awaitCompared(ctx context.Context, rows meta.Store, shards []Shard, rep *Report) error {
	for began := time.Now(); ; {
		st, err := r.Place.Status(ctx) // first, because a host stops the shard before it reports the end
		if err := awaitServing(ctx, rows, shards); err != nil {
			return err
		}
		if err == nil && len(st.HostsComparing) == 0 {
			return nil
		}
		if time.Since(began) > comparedMax {
			warning := "not all hosts have compared their disks with the recovered shards yet, so one may stop again: see `ashlar status`. " + stoppedAgainAdvice
			r.list("Warning", []string{warning})
			rep.Warnings = append(rep.Warnings, warning)
			return err
		}
		r.out().Set(0, 0, "waiting for the hosts to compare their disks with the shards")
		if ashlar.Sleep(ctx, statusEvery) != nil {
			return context.Cause(ctx)
		}
	}
}

func (r *Run) cluster() *operate.Cluster {
	return &operate.Cluster{Maps: r.Place.Map, Meta: client.NewMeta(r.Place.Map, r.Hosts.Shards), Pieces: r.Hosts.Pieces, Status: r.Place.Status}
}

func isComplete(c *wire.Count) bool { return c.RowsChecked && len(c.Silent) == 0 }

// checkData gives a report a new data check, and a complete one if it can.
func (r *Run) checkData(ctx context.Context, c *operate.Cluster, rep *Report) error {
	for range checkTries {
		count, err := r.check(ctx, c)
		if err != nil {
			return err
		}
		rep.Check = *count
		if isComplete(count) {
			break
		}
	}
	return nil
}

// check runs one data check, and polls for its result.
func (r *Run) check(ctx context.Context, c *operate.Cluster) (*wire.Count, error) {
	args := operate.NewCount(ashlar.NewID())
	for heard := time.Now(); ; {
		var response operate.Repairs
		b, err := operate.Do(ctx, c, operate.RepairReport, args)
		if err == nil {
			err = json.Unmarshal(b, &response)
		}
		switch {
		case err != nil && time.Since(heard) > stuckMax:
			return nil, err
		case err != nil:
		case !response.Count.Ended.IsZero():
			return response.Count, nil
		default:
			heard = time.Now()
			if response.Count.Done > 0 {
				r.progress(response.Count.Done, response.Count.Ranges, "%d of %d ranges compared")
			}
		}
		if ashlar.Sleep(ctx, pollEvery) != nil {
			return nil, context.Cause(ctx)
		}
	}
}

// render prints the disks and the shards.
func (f *Findings) render(out io.Writer) {
	if f.DisksFound == 0 && len(f.Shards) == 0 { // an unfinished recovery is ended, and no disk was read
		return
	}
	fmt.Fprintf(out, "Cluster %q: %d disks found", f.Cluster, f.DisksFound)
	if n := len(f.DisksMissing); n > 0 {
		fmt.Fprintf(out, ", %d missing: %s", n, strings.Join(f.DisksMissing[:min(n, namesMax)], ", "))
	}
	if len(f.Shards) == 0 { // only the placement quorum is recovered
		fmt.Fprintln(out)
		return
	}
	w := ui.NewTable(out)
	w.Line("\nSHARD\tSOURCE\tROWS\tCOMPLETE UP TO\tMAY BE MISSING")
	for _, sh := range f.Shards {
		rows, until := "-", "-"
		if sh.Rows > 0 {
			rows = fmt.Sprint(sh.Rows)
		}
		if !sh.Until.IsZero() {
			until = stamp(sh.Until)
		}
		w.Line("%d\t%s\t%s\t%s\t%s", sh.Shard, sh.Source, rows, until, sh.mayBeMissing())
	}
	w.Flush()
	if !f.MapWritten.IsZero() {
		fmt.Fprintf(out, "The cluster map is that of %s. Storage classes and settings that were changed later, just before the failure, are missing: see `ashlar class list`.\n", stamp(f.MapWritten))
	}
}

// mayBeMissing never rules out the changes that a full store accepts, such as deletes. They do not wait for the
// journal, and a full disk with bad blocks, or one of an older release, may store no evidence of them.
func (sh Shard) mayBeMissing() string {
	switch {
	case sh.Source == fromNothing:
		return "everything"
	case sh.Source != fromJournal:
		return "writes that had not reached this replica"
	case sh.Damaged && sh.Until.IsZero():
		return "any change"
	case sh.Damaged: // the arrival of a row may be lost, and its departure kept
		return "any later change, and older objects that a later split or move has copied"
	case sh.Doubt == BypassDoubt && sh.DisksUnread:
		return sh.Doubt + "; any later change, if other disks were offline at the failure"
	case sh.Doubt == anyLaterChangeDoubt, strings.HasPrefix(sh.Doubt, BypassDoubt):
		return sh.Doubt
	case sh.Doubt != "":
		return sh.Doubt + "; " + BypassDoubt
	case sh.Exact && sh.DisksUnread:
		return "nothing that was acknowledged, unless other disks were offline at the failure, or the disks were full"
	case sh.Exact:
		return "nothing that was acknowledged, unless the disks were full"
	}
	return "later changes: the last 5 s, or more if the journal was behind or data disks were restored"
}

// Render prints the report for people.
func (r *Report) Render(out io.Writer) error {
	var b strings.Builder
	if r.checkOnly {
		r.renderOutcome(&b)
	} else {
		r.renderMetadata(&b)
	}
	renderObjects(&b, r.Objects)
	_, err := io.WriteString(out, b.String())
	return err
}

func (r *Report) renderMetadata(b *strings.Builder) {
	c := r.Check
	switch {
	case c.Lost+c.Unknown > 0, r.Outcome == ObjectsUnreadable, r.Outcome == NeedsConsent:
		b.WriteString("\nRECOVERED, with unreadable objects\n")
	case r.Outcome == NeedsOperator, r.RequestsFail:
		b.WriteString("\nRECOVERED, but the problems above remain\n")
	case len(r.Losses) > 0:
		b.WriteString("\nRECOVERED, with accepted losses\n")
	default:
		b.WriteString("\nRECOVERED\n")
	}
	r.render(b)
	if !r.MapWritten.IsZero() {
		b.WriteString("The epoch has advanced by billions on purpose, so that no earlier cluster map can pass for a newer one.\n")
	}
	for _, loss := range r.Losses {
		fmt.Fprintf(b, "Loss: %s\n", loss)
	}
	for _, account := range r.Accounts {
		fmt.Fprintln(b, account)
	}
	if n := len(r.Mended); n > 0 {
		fmt.Fprintf(b, "A shard lacked the latest state of %d buckets, now corrected: %s. Set their lifecycle rules, quotas, change feeds and compression again.\n",
			n, strings.Join(r.Mended[:min(n, namesMax)], ", "))
	}
	if !c.Ended.IsZero() {
		fmt.Fprintf(b, "\nObjects that lack pieces: %d of %d stripes lack some and can be rebuilt, %d cannot be read.\n",
			c.Lacking-c.Lost-c.Unknown, c.Stripes, c.Lost+c.Unknown)
	}
	for _, o := range c.Objects[:min(len(c.Objects), namesMax)] {
		fmt.Fprintf(b, "  %s: %d pieces of %s left (stripe %s)\n", o.Object, o.Pieces, o.Code, o.Stripe)
	}
	if c.Lost > 0 && slices.ContainsFunc(r.Shards, func(sh Shard) bool { return sh.Source == fromJournal }) {
		b.WriteString("  The end of a journal may be lost with them, without a trace: any change after a shard's COMPLETE UP TO may be missing.\n")
	}
	if len(c.Silent) > 0 {
		fmt.Fprintf(b, "  These hosts did not respond, and their pieces count as missing: %s\n", strings.Join(c.Silent, ", "))
	}
	if !c.RowsChecked {
		fmt.Fprintf(b, "The data check is incomplete: %s\n", c.RowsError)
	}
	switch {
	case r.freesUnnamed: // and the check does not count them
		b.WriteString("Pieces that no row names are not kept.\n")
	case c.RowsChecked:
		fmt.Fprintf(b, "Pieces that no row names: %d stripes, %d bytes. They are kept until `ashlar gc release`.\n", c.Unnamed, c.UnnamedBytes)
	default:
		b.WriteString("Pieces that no row names are kept until `ashlar gc release`.\n")
	}
	for _, owner := range r.Unnamed {
		fmt.Fprintf(b, "  %s\n", owner)
	}
}

package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/client"
	"ashlar/daemon/meta/backup"
	placement "ashlar/placement/client"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	secure "ashlar/placement/wire"
	"ashlar/s3gw/keyring"
	"ashlar/s3gw/store"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/internal/recovery/journalread"
)

// Run is one recovery.
type Run struct {
	// Place must be following the quorum. Prepare needs neither it nor Hosts.
	Place    *placement.Client
	Hosts    *client.Hosts
	Identity *secure.Identity
	// Devices on this server, and Servers that run Serve, have the disks while no daemon runs.
	// A server is an address, or a network with a port.
	Devices, Servers []string
	// Discover also looks for missing disks at the addresses in the cluster map.
	Discover bool
	// Cluster is the start of the id of the cluster to recover. Empty: the one with most disks.
	Cluster string
	// Keyring is checked against the rows; nil if there is none.
	Keyring *keyring.Ring
	// Secret and Vault may open the keys on the data disks if the keyring does not. Both are optional.
	Secret string
	Vault  store.Keys
	// VaultErr is the last failure of the key server, or of its configuration.
	VaultErr error
	// NamesKey decrypts the journal and the owners of pieces. It is nil if the disks have no sealed keys.
	NamesKey []byte
	// KeyringMissing says that this server's gateway names a keyring file that does not exist.
	KeyringMissing bool
	// KeyringGuessed says that the keyring is this server's, and the cluster may be another.
	KeyringGuessed bool
	// WorkDir holds a copy of the metadata until the recovery is complete, and its findings.
	WorkDir string
	// CheckMap, if set, can reject the cluster map that Prepare has found on the disks.
	CheckMap func(*topology.Map) error
	// StartHosts is called when the daemons can start.
	StartHosts func() error
	// OwnsHosts says that they run in this process, so that Lead waits for as long as a start may take.
	OwnsHosts bool
	// Stopped says that the store runs only for this recovery, so that Lead does not ask for a gateway.
	Stopped bool
	// Copied says that the disks were copied while they were in use, so that no journal is known to be complete.
	Copied bool
	// AcceptIncompleteCopy recovers such a copy although its missing objects cannot be named.
	AcceptIncompleteCopy bool
	// Backups are files in which Lead looks for the rows of earlier content.
	Backups []string
	// Changed says that the caller has changed files or the placement quorum before Lead.
	Changed bool
	// Command repeats this run, without --dry-run and --accept-data-loss.
	Command string
	// UnlockBackup finds the key of an encrypted backup for RestoreBackup and PreviewRestore.
	UnlockBackup backup.Unlock
	// CheckJournalKey, if set, is called by PreviewRestore if the backup lacks the key to the journal of m.
	CheckJournalKey func(ctx context.Context, m *topology.Map) error
	// ApproveRestore, if set, can stop RestoreBackup before the restored rows serve. Previewed says that
	// PreviewRestore has named the hidden versions already.
	ApproveRestore func(Effect) error
	Previewed      bool
	// Out receives findings, plan and progress.
	Out io.Writer

	DryRun, AcceptDataLoss, AcceptMissingKeys bool

	prepared *Findings
	// These were printed: all problems and steps, and the last findings with their plan.
	steps          []Step
	problems, plan []string
	findings       *Findings
	// alternative is a step that may avoid a loss.
	alternative string
	// repeated says that an earlier run has recovered the metadata.
	repeated bool
	caughtUp bool // the quorum has been given the map from the disks
	// outdatedListings counts the examinations during which the journal of a shard in the plan has changed.
	outdatedListings int
	// forksSaved are the shards with two histories, of which this run has saved one in WorkDir.
	forksSaved map[ashlar.ShardID]bool
	abandoned  []string        // the losses of other, unfinished recoveries
	discarded  []ashlar.HostID // the hosts whose damaged metadata stores this run has set aside
	failed     unreachable
	bar        *ui.Progress
}

// Refusal is an error for which a step has changed nothing, and that the operator has to decide about.
type Refusal string

func (r Refusal) Error() string { return string(r) }

func reject(format string, args ...any) error { return Refusal(fmt.Sprintf(format, args...)) }

// ErrDryRun ends a Run with DryRun before its first change.
var ErrDryRun = errors.New("dry run: nothing was changed")

// ErrNoLeader says that the placement quorum does not respond, or has no leader.
var ErrNoLeader = errors.New("the placement quorum has no leader: start its members, or run `ashlar recover` for the next step")

const errShardsServe = Refusal("the placement quorum has the cluster map, and the shards have a majority of their replicas, so nothing needs recovery there. " +
	"`ashlar recover` checks the objects too")

const pollEvery = 100 * time.Millisecond

func (r *Run) say(format string, args ...any) { fmt.Fprintf(r.out(), format+"\n", args...) }

// out is Out with a progress bar. Each exported method calls it before it starts a goroutine.
func (r *Run) out() *ui.Progress {
	if r.bar == nil {
		r.bar = ui.NewProgress(r.Out)
	}
	return r.bar
}

// progress takes a format for the two numbers.
func (r *Run) progress(done, all int, format string) {
	r.out().Set(uint64(done), uint64(all), format, done, all)
}

// Recover recovers what the quorum's state calls for: everything if it is empty, and otherwise
// the given shards, or without any all that are unavailable. It continues an interrupted recovery.
func (r *Run) Recover(ctx context.Context, shards []ashlar.ShardID) (*Report, error) {
	defer r.out().Clear()
	m, err := r.currentMap(ctx)
	if err != nil {
		return nil, err
	}
	if err := r.checkSavedRows(m); err != nil {
		return nil, err
	}
	if m.Laid() { // otherwise Prepare does it
		if err := r.unlock(ctx, m); err != nil {
			return nil, err
		}
	}
	switch last := r.load(m); {
	case m.Formed():
		return r.recoverShards(ctx, shards, last)
	case len(shards) > 0:
		return nil, reject("the cluster is not formed, so no single shard can be recovered: run `ashlar recover`")
	case m.Restore.Importing && last == nil:
		return nil, reject("the quorum is restoring metadata that is not in %s. Run the interrupted command again on its server. "+
			"To start over, stop all services, delete only `etcd` in each placement member's directory, and start the members", r.WorkDir)
	case m.Restore.Importing:
		r.say("Continuing the interrupted recovery of cluster %q.", last.Cluster)
		if r.DryRun {
			return nil, ErrDryRun
		}
		return r.restore(ctx, last)
	case len(m.Hosts) > 0:
		return nil, reject("the quorum is not empty: %d hosts have joined it with other disks. "+
			"Stop all services, delete only `etcd` in each placement member's directory, and start the members", len(m.Hosts))
	}
	if r.prepared == nil {
		if err := r.checkNoDaemons(ctx); err != nil {
			return nil, err
		}
		if err := r.Prepare(ctx); err != nil {
			return nil, err
		}
	}
	if err := r.checkNoDaemons(ctx); err != nil { // again, because daemons take a moment to find a new quorum
		return nil, err
	}
	return r.restore(ctx, r.prepared)
}

// checkNoDaemons fails while hosts of the previous cluster run. They serve without a quorum, and
// whatever they acknowledged after the disks were read would be lost.
func (r *Run) checkNoDaemons(ctx context.Context) error {
	st, err := r.Place.Status(ctx)
	if err == nil && slices.ContainsFunc(st.Codes, func(c health.Code) bool { return strings.Contains(c.Summary, health.HostsWithoutQuorum) }) {
		return reject("nothing was changed, because daemons are still running with their metadata.\n" +
			"If only the placement quorum is lost, run `ashlar recover quorum`. To replace their metadata with the journal, stop them first")
	}
	return err
}

// leaderMax bounds the wait for the quorum's leader, which is announced after silentMax.
const (
	leaderMax = 30 * time.Second
	silentMax = 3 * time.Second
)

// currentMap returns a map that is no older than the leader's.
func (r *Run) currentMap(ctx context.Context) (*topology.Map, error) {
	announce := sync.OnceFunc(func() { r.say("Waiting up to %v for a leader of the placement quorum.", leaderMax) })
	for began := time.Now(); ; {
		st, err := r.Place.Status(ctx)
		if m := r.Place.Map(); err == nil && st.Placement.Leader != "" && m != nil && m.Epoch >= ashlar.Epoch(st.Epoch) {
			return m, nil
		}
		if time.Since(began) > leaderMax {
			return nil, errors.Join(ErrNoLeader, err)
		}
		if time.Since(began) > silentMax {
			announce()
		}
		if ashlar.Sleep(ctx, pollEvery) != nil {
			return nil, context.Cause(ctx)
		}
	}
}

// gather reads the disks while no daemon runs, and the newest cluster map on them.
func (r *Run) gather(ctx context.Context) (*Findings, *journalread.Set, error) {
	if len(r.Devices)+len(r.Servers) == 0 {
		return nil, nil, errors.New("no disks are known: write daemon.toml on this server, or name the other servers with --host-addresses")
	}
	servers, err := parseServers(r.Servers)
	if err != nil {
		return nil, nil, err
	}
	r.say("Reading the disks.")
	disks, err := Local(ctx, r.Devices, func(done, all int) { r.progress(done, all, "%d of %d devices read") })
	if err != nil {
		return nil, nil, err
	}
	found := &discovery{run: r, disks: disks, asked: map[string]bool{}}
	if err := found.ask(ctx, servers); err != nil {
		return nil, nil, err
	}
	// The map names further servers, whose disks can have a newer map. So repeat until nothing more is found.
	for {
		f, set, err := r.assemble(ctx, found.disks, found.warnings)
		if err != nil || !r.Discover || len(f.DisksMissing) == 0 {
			return f, set, err
		}
		before := len(found.disks) + len(found.warnings)
		if err := found.ask(ctx, serversOf(f.Map)); err != nil || len(found.disks)+len(found.warnings) == before {
			return f, set, err
		}
	}
}

// assemble finds the journal and the newest cluster map on some disks.
func (r *Run) assemble(ctx context.Context, disks []Disk, warnings []string) (*Findings, *journalread.Set, error) {
	cluster, err := r.choose(disks)
	if err != nil {
		return nil, nil, err
	}
	f := &Findings{ID: ashlar.NewID(), Warnings: slices.Clone(warnings)}
	var ours, unlabelled []Disk
	for _, d := range disks {
		switch {
		case d.ID == ashlar.DiskID{}:
			f.Warnings = append(f.Warnings, fmt.Sprintf("%s is left out: %s", d.Where, d.Problem))
			continue
		case d.Cluster == cluster:
			ours = append(ours, d)
		case d.Cluster == ashlar.ClusterID{}:
			unlabelled = append(unlabelled, d)
		default:
			f.Warnings = append(f.Warnings, fmt.Sprintf("%s is disk %s of another cluster, %v: it is not used and not changed", d.Where, d.Name, d.Cluster))
		}
		if d.Problem != "" {
			f.Warnings = append(f.Warnings, fmt.Sprintf("%s: %s", d.Where, d.Problem))
		}
	}
	set := r.newSet()
	add(set, ours)
	set.AddSalvaged(ctx)
	err = f.examineMap(ctx, set)
	if err := errors.Join(err, r.failed.check()); err != nil {
		r.list("Warning", f.Warnings)
		return nil, nil, err
	}
	if f.Map.NamesKey() == nil { // it was saved just before names were hidden
		f.Map.Keys.Names = string(r.NamesKey)
	}
	// A disk without a label may be of any cluster. Its pieces count only if the map has its id.
	for _, d := range unlabelled {
		if known, _ := f.Map.DiskByID(d.ID); known != nil {
			add(set, []Disk{d})
			set.AddSalvaged(ctx)
			ours = append(ours, d)
		}
		f.Warnings = append(f.Warnings, d.Where+" has lost its label: no daemon will use it")
	}
	f.countDisks(ours)
	return f, set, nil
}

// choose returns the cluster to recover. Among several it needs the majority both with and without
// the discovered disks, which may be a neighbor's.
func (r *Run) choose(disks []Disk) (best ashlar.ClusterID, err error) {
	count, named := map[ashlar.ClusterID]int{}, map[ashlar.ClusterID]int{}
	seen := map[ashlar.DiskID]bool{} // a server can have several addresses
	var problems, all []string
	total, totalNamed := 0, 0
	for _, d := range disks {
		if d.Cluster == (ashlar.ClusterID{}) {
			problems = append(problems, "\n  "+d.Where+": "+d.Problem)
		} else if strings.HasPrefix(d.Cluster.String(), r.Cluster) && !seen[d.ID] {
			seen[d.ID] = d.ID != ashlar.DiskID{}
			total++
			if !d.discovered {
				totalNamed++
				named[d.Cluster]++
			}
			count[d.Cluster]++
			if count[d.Cluster] > count[best] {
				best = d.Cluster
			}
		}
	}
	if total == 0 && r.Cluster != "" {
		return best, fmt.Errorf("no disk belongs to a cluster whose id begins with %s", r.Cluster)
	}
	if total == 0 {
		return best, fmt.Errorf("none of the devices is an Ashlar disk%s", strings.Join(problems, ""))
	}
	if len(count) == 1 || 2*count[best] > total && 2*named[best] > totalNamed {
		return best, nil
	}
	for id, n := range count {
		all = append(all, fmt.Sprintf("%v (%d disks)", id, n))
	}
	return best, reject("the disks belong to different clusters: %s. Choose one with --cluster-id", strings.Join(all, ", "))
}

// newSet returns an empty set with the names keys of the disks and of the quorum. They differ if the quorum has
// gone back to a time before it had one.
func (r *Run) newSet() *journalread.Set {
	if r.Place == nil || r.Place.Map() == nil {
		return journalread.NewSet(r.NamesKey)
	}
	return journalread.NewSet(r.NamesKey, r.Place.Map().NamesKey())
}

// readsPerDisk keeps a disk busy. More would only wait there, with their deadlines running.
const readsPerDisk = 4

// add adds the pieces of some disks to a set, and limits the concurrent reads of each disk.
func add(set *journalread.Set, disks []Disk) {
	for _, d := range disks {
		slots, readNow := make(chan struct{}, readsPerDisk), d.read
		read := func(ctx context.Context, piece int) ([]byte, error) {
			slots <- struct{}{}
			defer func() { <-slots }()
			if ctx.Err() != nil {
				return nil, context.Cause(ctx)
			}
			return readNow(ctx, piece)
		}
		for i, p := range d.Pieces {
			set.Add(journalread.Piece{Stripe: p.Stripe, Index: p.Index, Code: p.Code, StripeBytes: p.StripeBytes, Owner: p.Owner,
				Read: func(ctx context.Context) ([]byte, error) { return read(ctx, i) }, ReadPart: d.partsOf(p.PieceID)})
		}
		for _, p := range d.Remnants {
			set.AddRemnant(journalread.Piece{Stripe: p.Stripe, Index: p.Index, Code: p.Code, StripeBytes: p.StripeBytes, Owner: p.Owner,
				ReadPart: d.partsOf(p.PieceID)})
		}
		for _, id := range d.Headless {
			set.AddHeadless(id.Stripe, id.Index, d.partsOf(id))
		}
	}
}

// countDisks compares the disks that were read with the map.
func (f *Findings) countDisks(disks []Disk) {
	found := idsOf(disks)
	for _, d := range disks {
		if d.LastWrite.After(f.lastWrite) {
			f.lastWrite = d.LastWrite
		}
	}
	var groups int
	f.DisksFound = len(found)
	f.DisksMissing, groups = missing(cmp.Or(f.newerMap, f.Map), found)
	f.lacksJournalQuorum = lacksJournalQuorum(cmp.Or(f.newerMap, f.Map), disks)
	isDamaged := func(d Disk) bool { return d.Problem != "" && d.ID != ashlar.DiskID{} }
	f.disksUnread = len(f.DisksMissing) > 0 || slices.ContainsFunc(disks, isDamaged)
	if groups > 0 {
		f.beyondTolerance = true
		f.Losses = append(f.Losses, fmt.Sprintf("%d placement groups lack more disks than their erasure code tolerates: objects and the newest metadata in them may be lost", groups))
	}
}

// consent prints the findings and the plan, and stops where the operator has to decide.
func (r *Run) consent(f *Findings, plan ...string) error {
	if err := f.set.MissingKey(); err != nil {
		return err
	}
	if err := r.doubtCopy(f); err != nil {
		return err
	}
	f.check()
	f.doubtBypass()
	r.findings, r.plan = f, plan
	r.say("")
	f.render(r.out())
	r.list("Warning", f.Warnings)
	r.list("Loss", f.Losses)
	r.say("\nPlan")
	for i, step := range plan {
		r.say("  %d. %s", i+1, step)
	}
	r.say("")
	if len(f.Losses) > 0 && !r.AcceptDataLoss {
		return reject("nothing was changed, because data may be lost: %s\nBring back what is missing, also disks that an old daemon.toml lacks, or continue with --accept-data-loss. "+
			"In `ashlar recover`, that also returns keys whose newest content is lost to their earlier content", f.Losses[0])
	}
	return nil
}

func (r *Run) list(label string, lines []string) {
	for _, line := range lines {
		r.say("%s: %s", label, line)
	}
}

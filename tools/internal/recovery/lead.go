package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"ashlar"
	repairqueue "ashlar/daemon/repair"
	"ashlar/daemon/wire"
	"ashlar/internal/parallel"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/store"
)

const (
	// startMax bounds the wait for daemons that are starting, and statusLagMax that for a status that
	// shows the result of a step.
	startMax     = 30 * time.Second
	statusLagMax = 15 * time.Second
	statusEvery  = 5 * pollEvery
	// ownStartMax leaves a daemon the time to rebuild its indexes.
	ownStartMax = time.Hour
)

var (
	// recoverable are the health codes that only a recovery of the metadata ends.
	recoverable = []string{health.ShardsLost, health.ShardsRolledBack, health.ShardsMissing, health.QuorumOutdated, health.RecoveryUnfinished}
	// blocking are those under which objects cannot be read, whatever a data check has found.
	blocking = append([]string{health.ShardsUnavailable, health.QuorumLost, health.KeyringMismatch}, recoverable...)
)

// raised returns the first of some health codes that a status has, or nil.
func raised(st health.Status, codes ...string) *health.Code {
	if i := slices.IndexFunc(st.Codes, func(c health.Code) bool { return slices.Contains(codes, c.Code) }); i >= 0 {
		return &st.Codes[i]
	}
	return nil
}

// outages returns the critical health codes of a status that have no rule of their own in conclude.
// Requests fail under them although the data check may be clean.
func outages(st health.Status) []health.Code {
	ownRule := append([]string{health.SiteNoPrimary, health.SiteNotJoined, health.NoGateway}, blocking...)
	return slices.DeleteFunc(slices.Clone(st.Codes), func(c health.Code) bool {
		return c.Severity() != health.Critical || slices.Contains(ownRule, c.Code)
	})
}

// Lead recovers whatever the cluster needs: the metadata, and then the objects. Explain makes a report of its error.
func (r *Run) Lead(ctx context.Context) (*Report, error) {
	defer r.out().Clear()
	r.StartHosts = sync.OnceValue(r.StartHosts)
	rep, err := r.recoverMetadata(ctx)
	if err != nil {
		return nil, err
	}
	st, err := r.awaitStatus(ctx, func(st health.Status) bool {
		if r.Copied && st.RepairPieces > 0 && st.UnreadableStripes == 0 { // the repair may yet find them unreadable
			return false
		}
		waitingIsUseless := raised(st, health.KeyringMismatch) != nil || !rep.Changed && raised(st, recoverable...) != nil
		return raised(st, blocking...) == nil || waitingIsUseless
	})
	if err == nil && !rep.Changed && raised(st, recoverable...) != nil { // a disk has shown a newer journal meanwhile
		rep, err = r.recoverMetadata(ctx)
	}
	if err != nil {
		return nil, err
	}
	if rep.Check.RowsChecked && rep.Check.Lost+rep.Check.Unknown+st.UnreadableStripes > 0 {
		if len(st.UnreadableObjects) >= repairqueue.ObjectsMax && st.UnreadableStripes > rep.Check.Lost+rep.Check.Unknown {
			r.Problem("The hosts name only some of the objects whose pieces are damaged. Once these are replaced, a further run may list more.")
		}
		if err := r.recoverObjects(ctx, rep, st.UnreadableObjects); err != nil {
			return nil, fmt.Errorf("the unreadable objects were not recovered: %w\nRun the command again to continue", err)
		}
	}
	st, err = r.awaitStatus(ctx, func(st health.Status) bool {
		return st.UnreadableStripes == 0 && len(outages(st)) == 0 || rep.hasUnreadable()
	})
	if err != nil {
		return nil, err
	}
	rep.Changed = rep.Changed || r.Changed
	rep.Outcome, rep.Next = r.conclude(rep, st, r.keyringProblem(ctx, st))
	rep.Next = cmp.Or(rep.Next, r.adviseOnOffline())
	r.summarize(rep)
	return rep, nil
}

// recoverMetadata returns a report with a data check, also if the metadata needs no recovery.
func (r *Run) recoverMetadata(ctx context.Context) (*Report, error) {
	if err := r.diagnose(ctx); err != nil {
		return nil, err
	}
	r.repeated = false
	rep, err := r.Recover(ctx, nil)
	if err == nil {
		rep.Changed = !r.repeated
		return rep, nil
	}
	if needless := errors.Is(err, errShardsServe) || r.repeated && errors.Is(err, ErrDryRun); !needless {
		r.alternative = r.findAlternative(ctx)
		return nil, err
	}
	r.say("The metadata needs no recovery. Comparing it with the disks.")
	rep = &Report{Findings: Findings{Cluster: r.Place.Map().Name}, checkOnly: true}
	return rep, r.checkData(ctx, r.cluster(), rep)
}

// findAlternative returns what the operator should try before accepting a loss, or "".
func (r *Run) findAlternative(ctx context.Context) string {
	if m := r.Place.Map(); m.Formed() && len(hostsThatMayReturn(m)) > 0 {
		return adviseOnHosts(hostsThatMayReturn(m))
	}
	st, err := r.Place.Status(ctx)
	if unavailable := raised(st, health.ShardsUnavailable); err == nil && unavailable != nil && raised(st, recoverable...) == nil {
		return unavailable.Next
	}
	return ""
}

// diagnose says what has happened, once the status can tell.
func (r *Run) diagnose(ctx context.Context) error {
	m, err := r.currentMap(ctx)
	if err != nil {
		return err
	}
	if !m.Formed() {
		r.Problem("The placement quorum has no complete cluster, as after the loss of its directories.")
		return nil
	}
	if err := r.StartHosts(); err != nil {
		return err
	}
	if err := r.awaitHosts(ctx); err != nil {
		return err
	}
	if err := r.awaitIndexes(ctx); err != nil {
		return err
	}
	st, err := r.awaitStatus(ctx, func(st health.Status) bool {
		settled := st.ShardsUnconfirmed == 0 && raised(st, health.ShardsUnavailable) == nil
		return settled || st.Hosts.Up < st.Hosts.Total || raised(st, recoverable...) != nil
	})
	r.noteCodes(st)
	if err != nil {
		return err
	}
	shards, err := r.Place.Shards(ctx)
	return cmp.Or(err, r.checkNetwork(st, shards))
}

// checkNetwork rejects the recovery of a shard whose hosts only cannot reach one another. It would drop
// intact replicas, and the fault would remain.
func (r *Run) checkNetwork(st health.Status, shards []health.Shard) error {
	link := raised(st, health.LinkDown)
	cutOff := slices.ContainsFunc(shards, func(sh health.Shard) bool {
		return sh.State == "unavailable" && sh.Comparing == "" && hasMajority(sh)
	})
	if link == nil || !cutOff || raised(st, recoverable...) != nil {
		return nil
	}
	r.Problem(link.Code + ": " + link.Summary)
	return &Advice{
		Problem: "metadata shards have enough replicas, but their hosts cannot reach one another",
		Next: "repair the network or the firewall between the hosts that `ashlar status` names; then `" + r.Command + "`" +
			"; only if that is impossible, `ashlar recover shard SHARD` continues from one replica",
	}
}

// noteCodes names the first problem of each health code that concerns a recovery.
func (r *Run) noteCodes(st health.Status) {
	causes := []string{health.ZoneDown, health.HostDown, health.DiskFailed, health.DiskSetBack, health.DiskLostData, health.DeviceRefused}
	seen := map[string]bool{health.ShardsUnavailable: raised(st, health.ShardsLost, health.ShardsRolledBack) != nil}
	seen[health.NoGateway] = true // conclude names it, if it still holds then
	for _, c := range st.Codes {
		if !seen[c.Code] && (c.Severity() == health.Critical || slices.Contains(causes, c.Code)) {
			r.Problem(c.Code + ": " + c.Summary)
		}
		seen[c.Code] = true
	}
}

// awaitHosts waits until the cluster map shows which daemons respond. After a start it has the hosts as they
// were, and the disks of one that is merely late would count as lost.
func (r *Run) awaitHosts(ctx context.Context) error {
	for began := time.Now(); ; {
		hosts := r.Place.Map().Hosts
		responds := make([]bool, len(hosts))
		parallel.Each(4*hostsAtOnce, slices.All(hosts), func(i int, h topology.Host) {
			if h.State != topology.HostOut {
				_, err := r.ask(ctx, h.ID, wire.BackupRequest{Step: wire.BackupMap})
				responds[i] = err == nil || ashlar.Is(err, ashlar.Invalid) || ashlar.Is(err, ashlar.Denied)
			}
		})
		agrees := slices.EqualFunc(hosts, responds, func(h topology.Host, responds bool) bool { return responds == (h.State == topology.HostUp) })
		overdue := time.Since(began) > startMax
		switch {
		case slices.Contains(responds, true) && (agrees || overdue):
			return nil
		case overdue && r.OwnsHosts && time.Since(began) < ownStartMax:
			r.out().Set(0, 0, "waiting for the daemon")
		case overdue:
			return &Advice{Problem: "no daemon responds", Next: "systemctl start ashlar-daemon on every server with disks; then `" + r.Command + "`"}
		}
		if ashlar.Sleep(ctx, statusEvery) != nil {
			return context.Cause(ctx)
		}
	}
}

// awaitStatus returns the first status that is as wanted, or else the last one.
func (r *Run) awaitStatus(ctx context.Context, wanted func(health.Status) bool) (health.Status, error) {
	for began := time.Now(); ; {
		st, err := r.Place.Status(ctx)
		if err == nil && wanted(st) || time.Since(began) > statusLagMax {
			return st, err
		}
		if ashlar.Sleep(ctx, statusEvery) != nil {
			return st, context.Cause(ctx)
		}
	}
}

// keyringProblem tries the keyring on a sample of the objects. A gateway reports a wrong one too, but only once it runs.
func (r *Run) keyringProblem(ctx context.Context, st health.Status) string {
	if r.KeyringGuessed || r.Keyring == nil && !r.KeyringMissing {
		return ""
	}
	sample, _ := store.SampleSealedKeys(ctx, r.cluster().Meta, st.Shards) // the data check names a shard that fails
	keys := newKeyCheck(r.Keyring)
	for _, sealed := range sample {
		keys.try(ctx, sealed)
	}
	if len(keys.failed) == 0 {
		return ""
	}
	if r.KeyringMissing {
		return "The keyring-file of gateway.toml does not exist, and objects need its keys."
	}
	return "The keyring " + slices.Min(slices.Collect(maps.Keys(keys.failed))) + ", which objects need."
}

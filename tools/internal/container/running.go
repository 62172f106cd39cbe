package container

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"ashlar"
	"ashlar/daemon/meta/backup"
	"ashlar/placement/client"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/internal/recovery"
	"ashlar/tools/internal/setup"
)

const (
	// instructionTimeout bounds a container's stop and start.
	instructionTimeout = 10 * time.Minute
	// shardPatience is how long a shard without a leader may be electing one, and shardsSettled how
	// long all must serve before a recovery counts as needless.
	shardPatience = 45 * time.Second
	shardsSettled = 5 * time.Second
	// undoAttempts outlast an election among services that have just started.
	undoAttempts = 3
)

// quorum is what a command reads from the placement quorum.
type quorum interface {
	Status(context.Context) (health.Status, error)
	Refresh(context.Context) error
	Map() *topology.Map
}

// Running is a store as a command inside one of its running containers sees it; see instructions.go.
type Running struct {
	setup.Installer
	command func(ctx context.Context, args ...string) error
	// call is callPeer with the operator's certificate, and onQuorum calls a function with a client of the quorum.
	call     func(ctx context.Context, peer, path string, o *instruction, result *standing) error
	onQuorum func(func(quorum) error) error
	// members and peers are the DNS names of the environment.
	members, peers []string
}

// Running returns nil if no container runs on the volume, and the command can have it to itself.
func (o *Container) Running() (*Running, error) {
	if !Inside() || !isLocked(volumeDiskDir) {
		return nil, nil
	}
	env, err := readEnvironment(o.getenv, nil)
	if err != nil {
		return nil, err
	}
	r := &Running{command: o.Command, members: []string{loopback}, peers: []string{loopback},
		Installer: setup.Installer{Out: o.Out, Machine: &setup.Machine{ConfigDir: volumeConfigDir, StateDir: volumeStateDir}}}
	if env.cluster != nil {
		r.members, r.peers = env.cluster.peers[:clusterMembers], env.cluster.peers
	}
	identity, err := wire.OpenRenewable(r.ConfigPath(setup.OperatorDir), "", wire.RoleOperator, nil)
	if err != nil {
		return nil, fmt.Errorf("the container has not started yet: %w", err)
	}
	r.call = func(ctx context.Context, peer, path string, o *instruction, result *standing) error {
		return callPeer(ctx, identity, peer, path, o, result)
	}
	r.onQuorum = func(f func(quorum) error) error {
		return r.WithQuorum(func(q *client.Client) error { return f(q) })
	}
	return r, nil
}

// HasPeers reports whether the container is one of a cluster.
func (r *Running) HasPeers() bool { return len(r.peers) > 1 }

// survey is what a command has found.
type survey struct {
	// all begins with the members.
	all []standing
	// held are those that a restore has stopped.
	held []standing
	// m is nil if no member has a map, and status is zero without a leader.
	m      *topology.Map
	status health.Status
}

func (s survey) led() bool { return s.status.Placement.Leader != "" }

func (s survey) importing() bool { return s.m != nil && s.m.Restore.Importing }

// begun reports whether a restore may have set a member's directory aside.
func (s survey) begun() bool {
	return slices.ContainsFunc(s.held, func(c standing) bool { return c.Hold.Begun })
}

// hasQuorumToLose reports whether a member has a directory from before any unfinished restore.
func (s survey) hasQuorumToLose() bool {
	return !s.begun() && !s.importing() && slices.ContainsFunc(s.all, func(c standing) bool { return c.Member })
}

// canBackUp reports whether the store serves, or would if an interrupted restore had not stopped it.
func (s survey) canBackUp() bool {
	if s.led() && s.status.Formed && s.status.Worst.NoMajority == 0 {
		return true
	}
	return !s.begun() && (s.resuming() || slices.ContainsFunc(s.held, func(c standing) bool { return c.Hold.Undo }))
}

// survey asks the containers of an interrupted restore, or else those of the cluster map, or else
// those of the environment.
func (r *Running) survey(ctx context.Context) (s survey, err error) {
	err = r.onQuorum(func(q quorum) error {
		if st, err := q.Status(ctx); err == nil && st.AsOf == "" {
			s.status = st
		}
		_ = q.Refresh(ctx) // the map stays nil
		s.m = q.Map()
		return ctx.Err()
	})
	peers := r.peers
	if s.m != nil && len(s.m.Hosts) > 0 && len(r.peers) > 1 {
		peers = slices.Clone(r.members)
		for _, h := range s.m.Hosts {
			peer, _, _ := net.SplitHostPort(h.Addr)
			if h.State != topology.HostOut && !slices.ContainsFunc(peers, func(p string) bool { return hostName(p) == h.Name }) {
				peers = append(peers, peer)
			}
		}
	}
	for _, member := range r.askAll(ctx, r.members) {
		if member.Hold != nil {
			peers = member.Hold.Peers
		}
	}
	s.all = r.askAll(ctx, peers)
	s.held = slices.DeleteFunc(slices.Clone(s.all), func(c standing) bool { return c.Hold == nil })
	return s, err
}

func (r *Running) askAll(ctx context.Context, peers []string) []standing {
	all := make([]standing, len(peers))
	var calls errgroup.Group
	for i, peer := range peers {
		calls.Go(func() error { all[i] = r.ask(ctx, peer, nil); return nil })
	}
	_ = calls.Wait() // each has its own error
	return all
}

// ask sends an instruction, if there is one.
func (r *Running) ask(ctx context.Context, peer string, o *instruction) (s standing) {
	ctx, cancel := context.WithTimeout(ctx, 5*peerTimeout)
	defer cancel()
	path := standingPath
	if o != nil {
		path = instructionPath
	}
	err := r.call(ctx, peer, path, o, &s)
	s.peer, s.err = peer, err
	if err == nil && s.Process == "" {
		s.err = errors.New("it runs an older release")
	}
	return s
}

// checkResponding also rejects volumes of different clusters, and returns the one that they belong to.
func checkResponding(all []standing) (cluster ashlar.ClusterID, err error) {
	for _, c := range all {
		switch {
		case c.err != nil && c.peer == loopback:
			return cluster, denied("another container uses the volume at %s: run the command in that one, or stop it first (%v)", volumeDir, c.err)
		case c.err != nil:
			return cluster, denied("nothing was changed, because %s does not respond: start it, with an empty volume if its own is lost (%v)", c.peer, c.err)
		case c.Cluster == ashlar.ClusterID{}:
		case setup.Differs(cluster, c.Cluster):
			return cluster, denied("nothing was changed, because the volume of %s belongs to another cluster than the others: mount the right one, or an empty one", hostName(c.peer))
		default:
			cluster = c.Cluster
		}
	}
	return cluster, nil
}

// send returns when the containers have started again, and updates their standings. Obeyed tells
// that from a restart for another reason.
func (r *Running) send(ctx context.Context, to []standing, o instruction, obeyed func(standing) bool) error {
	all, ctx := errgroup.WithContext(ctx)
	for i, before := range to {
		o := o
		o.Process = before.Process
		all.Go(func() error {
			err := setup.Await(ctx, instructionTimeout, before.peer, func() error {
				if to[i] = r.ask(ctx, before.peer, &o); to[i].err == nil && to[i].Process == before.Process {
					return errors.New("its services have not stopped")
				}
				return to[i].err
			})
			if err == nil && !obeyed(to[i]) {
				err = fmt.Errorf("%s has restarted meanwhile, or follows another command: run this one again", before.peer)
			}
			return err
		})
	}
	return all.Wait()
}

// release lets the members go last, because a repeated command learns the others from them.
func (r *Running) release(ctx context.Context, held []standing) error {
	for _, members := range []bool{false, true} {
		some := slices.DeleteFunc(slices.Clone(held), func(c standing) bool { return slices.Contains(r.members, c.peer) != members })
		if err := r.send(ctx, some, instruction{Do: instructionRelease}, func(c standing) bool { return c.Hold == nil }); err != nil {
			return err
		}
	}
	return nil
}

// RestoreSteps are the parts of a restore that its command supplies.
type RestoreSteps struct {
	// Unlock finds the key of an encrypted backup.
	Unlock backup.Unlock
	// Preview, if set, says what the restore would cost a store that runs, and can reject it.
	Preview func(context.Context) error
	// Confirm asks the operator before the first change.
	Confirm func(question string) error
	// CheckCanConfirm takes its place for a stopped container, where Restore asks.
	CheckCanConfirm func() error
	// BackedUp, if set, gets the path of the backup of the present state.
	BackedUp func(path string)
	// WithoutUndo skips the backup of the present state.
	WithoutUndo bool
	// AcceptMovedData allows a backup from before a change of hosts or disks.
	AcceptMovedData bool
	// AcceptUnreadable allows a restore that can be neither previewed nor undone.
	AcceptUnreadable bool
	// Restore is `ashlar restore`.
	Restore func(ctx context.Context, startDaemons func() error) error
}

// Restore stops the services of all containers, gives them an empty quorum, and restores the backup
// at path. It continues or repeats a restore that was interrupted.
func (r *Running) Restore(ctx context.Context, path string, steps RestoreSteps) error {
	info, err := verifyBackup(ctx, path, r.StatePath("backup"), steps.Unlock)
	if err != nil {
		return err
	}
	return r.restore(ctx, info, steps)
}

func (r *Running) restore(ctx context.Context, info backup.Info, steps RestoreSteps) error {
	found, err := r.survey(ctx)
	if err != nil {
		return err
	}
	if found.led() && found.importing() && found.m.Restore.Backup == info.ID {
		r.Say("Continuing the interrupted restore.")
		return steps.Restore(ctx, func() error { return r.release(ctx, found.held) })
	}
	all := found.all
	if cluster, err := checkResponding(all); err != nil {
		return err
	} else if cluster != info.Map.Cluster {
		return denied("nothing was changed, because this is a backup of another store. A backup has no objects, and needs the volumes of its own store")
	}
	var peers []string
	for _, c := range all {
		peers = append(peers, c.peer)
	}
	if changes := found.changesSince(info.Map); len(changes) > 0 && !steps.AcceptMovedData {
		return rejectMovedData(changes)
	}
	canPreview := found.led() && found.status.Formed
	if steps.Preview != nil && canPreview {
		if err := steps.Preview(ctx); err != nil {
			return err
		}
	}
	undo := !steps.WithoutUndo && found.canBackUp()
	if steps.Preview != nil && !found.led() && !undo && found.hasQuorumToLose() && !steps.AcceptUnreadable {
		return denied("nothing was changed, because the placement quorum has no leader: the backup's objects cannot be checked, " +
			"and the present state cannot be backed up. Run `ashlar recover`, which loses less, or add --accept-unreadable-objects")
	}
	question := fmt.Sprintf("The store goes back to %s, and serves nothing meanwhile. Later objects are hidden, and later changes of users and keys are undone, except that revoked keys stay revoked.", info.Created.UTC().Format(time.DateTime+" MST"))
	if !undo {
		question += " The present state is not backed up first."
	}
	if !undo && !canPreview {
		question += " The backup's objects can be checked only after the placement quorum is replaced."
	}
	if err := steps.Confirm(question); err != nil {
		return err
	}
	o := instruction{Restore: ashlar.NewID(), Peers: peers, Disks: found.disksInUse(), Undo: undo}
	if undo {
		defer r.renewPause(ctx, peers)()
		if err := r.backUpPaused(ctx, all, o, steps.BackedUp); err != nil {
			return err
		}
	}

	r.Say("Stopping the services of %s.", ui.Count(len(all), "container"))
	o.Do = instructionHold
	holds := func(c standing) bool { return c.Hold != nil && c.Hold.Restore == o.Restore && !c.Hold.Paused }
	if err := r.stop(ctx, all, o, holds); err != nil {
		return err
	}
	r.Say("Starting an empty placement quorum.")
	if err := r.send(ctx, all, instruction{Do: instructionEmpty}, func(c standing) bool { return holds(c) && c.Hold.Emptied }); err != nil {
		return err
	}
	return steps.Restore(ctx, func() error {
		r.Say("Starting the daemons, and writing the metadata.")
		return r.release(ctx, all)
	})
}

// stop sends a pause or a hold, in the reverse order of release.
func (r *Running) stop(ctx context.Context, all []standing, o instruction, obeyed func(standing) bool) error {
	for _, some := range [][]standing{all[:len(r.members)], all[len(r.members):]} {
		if err := r.send(ctx, some, o, obeyed); err != nil {
			return fmt.Errorf("%w. `ashlar recover` cancels the restore", err)
		}
	}
	return nil
}

// backUpPaused writes the backup that undoes a restore. The gateways stop first, because neither the
// journal nor a recovery returns a write that it lacks.
func (r *Running) backUpPaused(ctx context.Context, all []standing, o instruction, backedUp func(path string)) error {
	r.Say("Stopping S3, and backing up the present state.")
	o.Do = instructionPause
	if err := r.stop(ctx, all, o, func(c standing) bool { return c.Hold != nil && c.Hold.Restore == o.Restore }); err != nil {
		return err
	}
	var err error
	for range undoAttempts {
		// The services have just started again.
		if err := r.onQuorum(func(q quorum) error { _, err := needsRecovery(ctx, q); return err }); err != nil {
			return err
		}
		before := r.StatePath("before-restore-" + time.Now().UTC().Format("20060102-150405") + ".bak")
		if err = r.command(ctx, "backup", "create", before); err == nil {
			r.Say("To undo the restore, restore %s.", before)
			if backedUp != nil {
				backedUp(before)
			}
			return nil
		}
	}
	// An earlier restore may have left a container without its quorum.
	paused := slices.DeleteFunc(slices.Clone(all), func(c standing) bool { return !c.Hold.Paused })
	if err := r.release(ctx, paused); err != nil {
		return fmt.Errorf("the present state cannot be backed up, and %w. `ashlar recover` cancels the restore", err)
	}
	return denied("nothing was changed, because the present state cannot be backed up: %v. --accept-data-loss continues without that", err)
}

var errUnfinishedRestore = denied("a restore has replaced the placement quorum, and has not finished: run `ashlar container restore` again, with that backup or another")

var cancelRestore = recovery.Step{Problem: "A restore has stopped the services.", Action: "Cancel the restore, and start the services."}

// Recover gives the containers a quorum under their present names, from the newest member that is
// left, and waits for their daemons. Approve can reject each step. It changes nothing in a store that works.
func (r *Running) Recover(ctx context.Context, approve func(recovery.Step) error) error {
	found, err := r.survey(ctx)
	if err != nil {
		return err
	}
	if found.importing() || found.begun() && !found.status.Formed {
		return errUnfinishedRestore
	}
	if len(found.held) > 0 {
		if err := approve(cancelRestore); err != nil {
			return err
		}
		if err := r.release(ctx, found.held); err != nil {
			return err
		}
	}
	return r.onQuorum(func(q quorum) error {
		if setup.Await(ctx, quorumPatience, "a leader", func() error { _, err := ledMap(ctx, q); return err }) != nil {
			if err := r.continueQuorum(ctx, found.all, approve); err != nil {
				return err
			}
		}
		if err := r.awaitContainers(ctx, q, found.all); err != nil {
			return err
		}
		// Only the wait matters: a continued quorum first has the hosts as they were, and those that are
		// still starting would count as lost.
		_, err := needsRecovery(ctx, q)
		return err
	})
}

// PlanRecovery returns what Recover would do before it can examine the metadata, and what that may lose.
// It changes nothing.
func (r *Running) PlanRecovery(ctx context.Context) (p recovery.Step, err error) {
	found, err := r.survey(ctx)
	switch {
	case err != nil:
		return p, err
	case found.importing() || found.begun() && !found.status.Formed:
		return p, errUnfinishedRestore
	case len(found.held) > 0:
		return cancelRestore, nil
	case found.led():
		return p, nil
	}
	_, p, err = r.planQuorum(ctx, found.all)
	return p, err
}

// planQuorum returns the member from which the quorum continues, or nil if there are enough members for one.
func (r *Running) planQuorum(ctx context.Context, all []standing) (from *standing, step recovery.Step, err error) {
	members := r.askAll(ctx, r.members)
	if _, err := checkResponding(members); err != nil || ctx.Err() != nil {
		return nil, step, errors.Join(ctx.Err(), err)
	}
	from, err = survivor(members)
	if err != nil || from == nil {
		return nil, step, err
	}
	return from, recovery.Step{
		Problem: "Most placement members have lost their volumes, or have other DNS names.",
		Action:  "The placement quorum continues from " + hostName(from.peer) + ", and the other two members are rebuilt.",
		Loss:    possibleLoss(*from, slices.Concat(members, all[len(members):])),
	}, nil
}

func (r *Running) continueQuorum(ctx context.Context, all []standing, approve func(recovery.Step) error) error {
	from, step, err := r.planQuorum(ctx, all)
	if err != nil || from == nil {
		return err
	}
	if err := approve(step); err != nil {
		return err
	}
	return r.send(ctx, []standing{*from}, instruction{Do: instructionContinue}, func(c standing) bool { return c.Member })
}

// survivor returns the member that must continue alone, or nil if there are enough for a quorum.
// One under the present names is newer than those that have not followed a move.
func survivor(members []standing) (*standing, error) {
	present := slices.DeleteFunc(slices.Clone(members), func(c standing) bool { return !c.Member })
	newest := slices.MaxFunc(members, func(a, b standing) int { return slices.Compare(a.Moved, b.Moved) })
	switch {
	case 2*len(present) > len(members):
		return nil, nil
	case len(present) > 0:
		return &present[0], nil
	case newest.Moved != nil:
		return &newest, nil
	}
	return nil, denied("no volume has the placement quorum. If the devices are left, restore a backup with `ashlar container restore`, or %s", seeLostVolumes)
}

// awaitContainers waits for the quorum, and for the daemons of the containers that have responded.
func (r *Running) awaitContainers(ctx context.Context, q quorum, all []standing) error {
	said := time.Now()
	return setup.Await(ctx, time.Hour, "the containers", func() error {
		m, err := ledMap(ctx, q)
		if err != nil {
			err = fmt.Errorf("the placement quorum has no leader: see `ashlar status` (%w)", err)
		}
		for _, c := range all {
			if name := hostName(c.peer); err == nil && c.err == nil && c.peer != loopback && !slices.Contains(onlineHosts(m), name) {
				err = fmt.Errorf("%s is not online yet: see its log", name)
			}
		}
		if err != nil && time.Since(said) > waitRepeat {
			r.Say("Waiting: %v.", err)
			said = time.Now()
		}
		return err
	})
}

// needsRecovery waits until the shards serve, or it is clear that some will not.
func needsRecovery(ctx context.Context, q quorum) (bool, error) {
	for began, doubted := time.Now(), time.Now(); ; {
		st, err := q.Status(ctx)
		has := func(codes ...string) bool {
			return slices.ContainsFunc(st.Codes, func(c health.Code) bool { return slices.Contains(codes, c.Code) })
		}
		switch {
		case has(health.ShardsLost, health.ShardsRolledBack, health.ShardsMissing, health.QuorumOutdated, health.RecoveryUnfinished):
			return true, nil
		case err != nil || st.AsOf != "" || st.ShardsUnconfirmed > 0 || has(health.ShardsUnavailable):
			if doubted = time.Now(); doubted.Sub(began) > shardPatience {
				return true, nil
			}
		case time.Since(doubted) > shardsSettled:
			return false, nil
		}
		if err := ashlar.Sleep(ctx, time.Second); err != nil {
			return false, err
		}
	}
}

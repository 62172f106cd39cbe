package container

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"path/filepath"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/transport"
	"ashlar/placement"
	"ashlar/placement/client"
	"ashlar/placement/wire"
	"ashlar/tools/internal/setup"
	"ashlar/tools/settings"
)

// A pod cannot be run once with other arguments, and a variable that asks for a restore could stay
// set. So `ashlar container restore` and `ashlar recover` run inside a container, and send instructions to
// all:
//
//	pause     run no gateway while the command runs, so that a backup has every acknowledged write
//	hold      run no service until released
//	empty     set the member's directory aside, and run only a member of a new quorum
//	release   run as usual
//	continue  make the member a quorum by itself
//
// A container stops its services, changes its volume, and replaces its process with a new one. That
// keeps the container, and the command in it, alive. An instruction names the process that the command
// has examined, and is never stored, so neither a restart nor a snapshot can repeat it.
const (
	instructionPause    = "pause"
	instructionHold     = "hold"
	instructionEmpty    = "empty"
	instructionRelease  = "release"
	instructionContinue = "continue"

	loopback        = "127.0.0.1"
	standingPath    = "/standing"
	instructionPath = "/order"
	// instructionBytesMax is enough for the names of all peers.
	instructionBytesMax = 64 * ashlar.KiB
)

type instruction struct {
	Do      string `json:"do"`
	Process string `json:"process"`
	// These are those of the hold.
	Restore ashlar.ID `json:"restore,omitzero"`
	Peers   []string  `json:"peers,omitempty"`
	Disks   string    `json:"disks,omitempty"`
	Undo    bool      `json:"undo,omitempty"`
}

// standing is what a container tells the commands that send instructions.
type standing struct {
	// Process is new at every start.
	Process string           `json:"process"`
	Cluster ashlar.ClusterID `json:"cluster"`
	Hold    *setup.Hold      `json:"hold,omitempty"`
	// Member: it has a placement member with state, under the present DNS names.
	Member bool `json:"member,omitempty"`
	// Moved is the progress of a member whose directory has other names.
	Moved []uint64 `json:"moved,omitempty"`
	// Contact is when it was last known to be online in its cluster, or zero.
	Contact time.Time `json:"contact,omitzero"`
	// Resumed is that of its record.
	Resumed time.Time `json:"resumed,omitzero"`

	peer string
	err  error
}

// noteStanding publishes the record for the goroutines that serve the peers.
func (c *container) noteStanding() {
	state := c.Record.Container
	s := &standing{Process: rand.Text(), Cluster: c.Record.Plan.ID, Member: c.memberHasState(), Contact: c.lastContact(), Resumed: state.Resumed}
	c.lastAsked.Store(new(time.Now()))
	if state.Hold != nil {
		s.Hold = new(*state.Hold)
	}
	if s.Member && state.QuorumAt != nil {
		var err error
		if s.Moved, err = (placement.Config{Name: c.Record.Name, Dir: c.StatePath(setup.PlacementService.Name)}).Progress(); err != nil {
			c.Say("Warning: the placement quorum cannot continue from this volume: %v", err)
		}
		s.Member = false
	}
	c.standing.Store(s)
}

// updateStanding publishes what has changed since the start.
func (c *container) updateStanding(change func(*standing)) {
	s := *c.standing.Load()
	change(&s)
	c.standing.Store(&s)
}

// instructionRules keep a gateway's or a daemon's certificate from stopping the store and replacing
// its quorum.
var instructionRules = wire.Rules{standingPath: {wire.RoleOperator}, instructionPath: {wire.RoleOperator}}

// serveInstructions responds with the container's standing, and takes the first instruction for this process.
func (c *container) serveInstructions(w http.ResponseWriter, r *http.Request) {
	if err := instructionRules.Check(r.URL.Path, transport.StateOf(r.Context())); err != nil {
		http.Error(w, err.Error(), http.StatusForbidden)
		return
	}
	c.lastAsked.Store(new(time.Now()))
	now := c.standing.Load()
	var o instruction
	if r.URL.Path == instructionPath && json.NewDecoder(io.LimitReader(r.Body, instructionBytesMax)).Decode(&o) == nil && o.Process == now.Process {
		c.take(o)
	}
	_ = json.NewEncoder(w).Encode(now) // the caller asks again
}

// take reports false if another instruction is waiting.
func (c *container) take(o instruction) bool {
	select {
	case c.instructions <- o:
		return true
	default:
		return false
	}
}

// serveCommands lets the commands inside a single container send it instructions. It serves objects
// without that.
func (c *container) serveCommands(context.Context) error {
	if err := c.listenForPeers(hostPort(loopback, statePort), c.serveInstructions); err != nil {
		c.Say("Warning: `ashlar container restore` cannot run while this container does: %v", err)
	}
	return nil
}

// errRestart ends a run whose process is replaced.
var errRestart = errors.New("the container starts again")

// untilInstruction runs the steps of a start. If an instruction interrupts them, it returns errRestart.
func (c *container) untilInstruction(steps ...func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		running, interrupt := context.WithCancel(ctx)
		taken := make(chan instruction, 1)
		go func() { // ends with running
			defer close(taken)
			select {
			case o := <-c.instructions:
				taken <- o
				interrupt()
			case <-running.Done():
			}
		}()
		err := setup.InTurn(running, steps...)
		interrupt()
		o, instructed := <-taken
		if !instructed || ctx.Err() != nil {
			return err
		}
		c.unready.Store(&errRestart)
		if err := c.supervisor.stop(); err != nil {
			return err
		}
		c.supervisor.running = nil
		if err := c.obey(ctx, o); err != nil {
			return err
		}
		return errRestart
	}
}

// obey runs while the services are stopped.
func (c *container) obey(ctx context.Context, o instruction) error {
	state := c.Record.Container
	switch held := state.Hold != nil; {
	case o.Do == instructionPause || o.Do == instructionHold:
		c.Say("The services stop for the restore of a backup.")
		state.Resumed = time.Time{}
		begun := held && state.Hold.Begun
		state.Hold = &setup.Hold{Restore: o.Restore, Peers: o.Peers, Disks: o.Disks, Undo: o.Undo, Paused: o.Do == instructionPause && !begun, Begun: begun}
	case o.Do == instructionEmpty && held && !state.Hold.Paused:
		state.Hold.Begun = true
		if err := c.SaveRecord(); err != nil {
			return err
		}
		if err := c.setQuorumAside(); err != nil {
			return err
		}
		state.Hold.Emptied, state.QuorumAt, state.RestoredHosts = true, nil, len(state.Hold.Peers)
	case o.Do == instructionRelease && held:
		if state.Hold.Paused {
			state.Resumed = time.Now().UTC()
		}
		state.Hold = nil
		if c.env.cluster == nil && c.memberHasState() {
			if err := c.ForbidNewQuorum(); err != nil {
				return err
			}
		}
	case o.Do == instructionContinue && !held && c.env.cluster != nil:
		// Another command may have rebuilt a member since this one looked, and that can be ahead by now.
		if rebuilt, err := c.anotherHasMember(ctx); err != nil {
			return err
		} else if rebuilt {
			c.Say("The placement quorum does not continue from this container, because another has a member again.")
			return nil
		}
		if err := c.continueAlone(ctx); err != nil {
			return err
		}
		state.QuorumAt = nil
	}
	return c.SaveRecord()
}

// anotherHasMember waits for the other members' containers, because a silent one may have a member too.
func (c *container) anotherHasMember(ctx context.Context) (found bool, err error) {
	err = c.waitFor(ctx, func() error {
		others := c.askOthers(ctx, "")
		if found = slices.ContainsFunc(others, func(s peerState) bool { return s.Member }); found {
			return nil
		}
		for _, s := range others[:min(len(others), clusterMembers-1)] {
			if s.err != nil {
				return fmt.Errorf("%s may have a newer placement quorum, and does not respond: start it, with an empty volume if its own is lost (%v)", s.name, s.err)
			}
		}
		return nil
	})
	return found, err
}

// setQuorumAside renames the member's directory, if there is one.
func (c *container) setQuorumAside() error {
	dir := filepath.Join(c.StatePath(setup.PlacementService.Name), "etcd")
	kept := dir + ".before-" + setup.Timestamp()
	err := ashlar.RenameFile(dir, kept)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err == nil {
		c.Say("The placement member's previous directory is kept as %s.", kept)
	}
	return err
}

func (c *container) continueAlone(ctx context.Context) error {
	if err := c.writeMember(false); err != nil {
		return err
	}
	var member placement.Config
	if _, err := settings.Read(c.ConfigPath("placement.toml"), &member); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, setup.StartTimeout)
	defer cancel()
	m, err := c.continueMember(ctx, member)
	if err == nil {
		c.Say("The placement quorum continues from this container, at epoch %d.", m.Epoch)
	}
	return err
}

// awaitRelease keeps a container that is held from running, until the next instruction.
func (c *container) awaitRelease(ctx context.Context) (err error) {
	held := c.Record.Container.Hold
	if held == nil {
		return nil
	}
	if held.Emptied && c.Record.Member {
		if c.env.cluster != nil {
			err = c.writeMember(true)
		} else {
			err = c.allowNewQuorum()
		}
		if err == nil {
			err = c.Start(ctx, setup.PlacementService.Name)
		}
		if err != nil {
			return err
		}
	}
	if held.Paused {
		if err := c.startWithoutGateway(ctx); err != nil {
			return err
		}
	}
	return c.waitFor(ctx, func() error {
		c.endAbandonedPause()
		return errors.New("a backup is being restored. If `ashlar container restore` was interrupted, run it again in a container. " +
			"If it has finished or is not wanted, run `ashlar recover`")
	})
}

// startWithoutGateway starts nothing on a volume that has yet to join its cluster.
func (c *container) startWithoutGateway(ctx context.Context) error {
	if !c.Record.Done || c.Record.Container.QuorumAt != nil {
		return nil
	}
	if c.standing.Load().Member {
		if c.env.cluster != nil {
			if err := c.writeMember(false); err != nil {
				return err
			}
		}
		if err := c.Start(ctx, setup.PlacementService.Name); err != nil {
			return err
		}
	}
	return c.Start(ctx, setup.DaemonService.Name)
}

// noteMove remembers the names in the member's directory when ASHLAR_PEERS has others. It forgets
// them if they return, so a wrong ASHLAR_PEERS changes nothing.
func (c *container) noteMove() {
	rec, state, members := c.Record, c.Record.Container, c.env.cluster.members()
	if state.QuorumAt == nil && (rec.Plan.ID != ashlar.ClusterID{} || c.memberHasState()) {
		state.QuorumAt = rec.Members
	}
	if slices.Equal(state.QuorumAt, members) {
		state.QuorumAt = nil
	}
}

// awaitMove holds a volume from other DNS names until its cluster has a quorum under the new ones.
// Its member then joins that as a new one. The CA follows the first name, so a copy in another
// namespace cannot reach its original.
func (c *container) awaitMove(ctx context.Context) error {
	rec, state := c.Record, c.Record.Container
	if state.QuorumAt == nil {
		return nil
	}
	err := c.WithQuorum(func(q *client.Client) error {
		return c.waitFor(ctx, func() error {
			m, err := ledMap(ctx, q)
			if err != nil {
				return fmt.Errorf("this volume is from a cluster at %s, and ASHLAR_PEERS has other names. To continue under these, run `ashlar recover` in one container. "+
					"Otherwise set the previous names again", state.QuorumAt[0].RPC)
			}
			if setup.Differs(rec.Plan.ID, m.Cluster) {
				return denied("this volume belongs to the cluster %v, and ASHLAR_PEERS to %v: give all containers the volumes of one cluster", rec.Plan.ID, m.Cluster)
			}
			return nil
		})
	})
	if err != nil {
		return err
	}
	c.updateStanding(func(s *standing) { s.Moved = nil })
	if err := c.setQuorumAside(); err != nil {
		return err
	}
	state.QuorumAt = nil
	return c.SaveRecord()
}

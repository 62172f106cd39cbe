package container

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"slices"
	"time"

	"ashlar"
	"ashlar/placement/client"
	"ashlar/placement/wire"
	"ashlar/tools/internal/setup"
)

// The quorum counts a stopping container as online for several seconds, so it would spare two at
// once. Each therefore claims the turn, then looks for another claim, and only then trusts the
// quorum. Of two that claim at once, at least one sees the other.

const (
	spareEvery = time.Second
	// quorumPatience outlasts an election.
	quorumPatience = 10 * time.Second
	// stopClaimLife frees the turn of a container that is not stopped after all.
	stopClaimLife = time.Minute
	// Of several that claim at once, the first by name waits so long for the others to yield.
	yieldWait  = 2 * peerTimeout
	yieldEvery = 300 * time.Millisecond
)

func leavingLock(m *setup.Machine) string { return m.TLSDir(setup.DaemonService) }

func stopClaim(m *setup.Machine) string { return m.StatePath("stopping") }

// claimStop uses a file, because the claim outlasts the hook's process. A container whose volume
// has failed must still be able to stop.
func claimStop(r *setup.Installer, claimed bool) {
	var err error
	if claimed {
		err = os.WriteFile(stopClaim(r.Machine), nil, 0o600)
	} else {
		err = os.Remove(stopClaim(r.Machine))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		r.Say("Warning: the other containers cannot tell whether this one is stopping: %v", err)
	}
}

func stopClaimed(m *setup.Machine) bool {
	info, err := os.Stat(stopClaim(m))
	return err == nil && time.Since(info.ModTime()).Abs() < stopClaimLife
}

// AwaitSpare returns when the running container may stop, or after the wait with kind Denied.
// It does not hold a container where that would help nobody.
func AwaitSpare(ctx context.Context, wait time.Duration, out io.Writer) (err error) {
	r := &setup.Installer{Out: out, Machine: &setup.Machine{ConfigDir: volumeConfigDir, StateDir: volumeStateDir}}
	if r.Record, err = r.ReadRecord(); err != nil {
		return err
	}
	if r.Record == nil || r.Record.Container == nil || !r.Record.Container.Cluster || !r.Record.Done {
		r.Say("This container is not part of a cluster.")
		return nil
	}
	id, err := wire.OpenIdentity(r.TLSDir(setup.DaemonService), "", setup.DaemonService.Role, nil)
	if err != nil {
		return err
	}
	return r.WithQuorum(func(q *client.Client) error {
		d := departure{
			Installer: r, setClaim: func(claimed bool) { claimStop(r, claimed) },
			spare:  func(ctx context.Context) error { return canSpare(ctx, q, r.Record.Name) },
			others: func(ctx context.Context) ([]peerState, error) { return askHosts(ctx, r, q, id) },
		}
		if wait == 0 { // only a question
			d.setClaim = func(bool) {}
		}
		return d.await(ctx, wait)
	})
}

// askHosts returns the states of the other hosts, without those that are offline and silent.
// ASHLAR_PEERS lacks the ones that were added since this container started.
func askHosts(ctx context.Context, r *setup.Installer, q *client.Client, id *wire.Identity) ([]peerState, error) {
	if err := q.Refresh(ctx); err != nil {
		return nil, err
	}
	m := q.Map()
	var peers []string
	for _, h := range m.Hosts {
		if peer, _, err := net.SplitHostPort(h.Addr); err == nil && h.Name != r.Record.Name {
			peers = append(peers, peer)
		}
	}
	online := onlineHosts(m)
	return slices.DeleteFunc(askAll(ctx, id, peers, ""), func(s peerState) bool { return s.err != nil && !slices.Contains(online, s.name) }), nil
}

// departure is a container's wait for its turn to stop.
type departure struct {
	*setup.Installer
	setClaim func(bool)
	spare    func(context.Context) error
	others   func(context.Context) ([]peerState, error)
}

func (d departure) await(ctx context.Context, wait time.Duration) error {
	leaving := false
	var futile time.Time // since when waiting has helped nobody; one slow call does not show that
	for began := time.Now(); ; {
		if wait > 0 && !leaving { // a peer's question holds the lock for a moment
			if unlock, err := setup.LockDir(leavingLock(d.Machine)); err == nil {
				leaving = true
				defer unlock()
			}
		}
		err := d.try(ctx)
		d.setClaim(err == nil)
		switch {
		case err == nil:
			d.Say("OK to stop %s.", d.Record.Name)
			return nil
		case time.Since(began) >= wait:
			return denied("%v", err)
		case errors.As(err, &neededError{}) && d.anotherStays(ctx):
			futile = time.Time{}
		case futile.IsZero():
			futile = time.Now()
		case time.Since(futile) > quorumPatience && ctx.Err() == nil:
			d.setClaim(true)
			d.Say("Not waiting, because the cluster is stopping or has no quorum: %v", err)
			return nil
		}
		if err := ashlar.Sleep(ctx, ashlar.PollPause(ctx, spareEvery)); err != nil {
			return err
		}
	}
}

// try says why the container cannot stop now.
func (d departure) try(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 3*quorumPatience)
	defer cancel()
	if err := d.spare(ctx); err != nil { // one that is needed must not delay the others
		return err
	}
	d.setClaim(true)
	return setup.InTurn(ctx, d.onlyClaim, d.spare)
}

func (d departure) onlyClaim(ctx context.Context) error {
	for began := time.Now(); ; {
		others, err := d.others(ctx)
		var rivals []string
		for _, s := range others {
			if s.err != nil {
				return neededError{fmt.Errorf("%s does not respond, and may be stopping (%v)", s.name, s.err)}
			}
			if s.Stopping {
				rivals = append(rivals, s.name)
			}
		}
		if len(rivals) == 0 {
			return err
		}
		if first := slices.Min(rivals); first < d.Record.Name || time.Since(began) > yieldWait || ashlar.Sleep(ctx, yieldEvery) != nil {
			return neededError{fmt.Errorf("%s is stopping: stop one container at a time", first)}
		}
	}
}

// anotherStays reports whether any other container runs and is not about to stop.
func (d departure) anotherStays(ctx context.Context) bool {
	others, _ := d.others(ctx) // without a quorum there are none
	return slices.ContainsFunc(others, func(s peerState) bool { return s.err == nil && !s.Leaving && !s.Stopping })
}

package connect

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"ashlar"
	"ashlar/daemon/client"
	placement "ashlar/placement/client"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
	"ashlar/tools/internal/cli/exit"
)

// mapTimeout bounds the wait for a cluster map.
const mapTimeout = 15 * time.Second

// Quorum is a client of a target's placement quorum. The caller closes it.
type Quorum struct {
	*placement.Client
	Target Target
	// Identity is nil in a cluster without TLS.
	Identity *wire.Identity
	// Hosts is set by Follow.
	Hosts *client.Hosts

	members []string
	stop    func()
}

// Dial returns a client that has no map yet.
func (t Target) Dial(ctx context.Context) (q *Quorum, err error) {
	q = &Quorum{Target: t}
	if q.members, q.Identity, err = t.members(); err != nil {
		return nil, err
	}
	q.Client, err = connectTo(ctx, q.members, q.Identity)
	return q, err
}

// Follow keeps the map current until Close or the end of ctx, and connects to the hosts. Call it once.
func (q *Quorum) Follow(ctx context.Context) {
	ctx, q.stop = context.WithCancel(ctx)
	go q.Run(ctx) // ends with ctx
	q.Hosts = client.NewHosts(q.Map).Secure(q.Identity)
}

// Close ends all connections.
func (q *Quorum) Close() {
	if q.Hosts != nil {
		q.stop()
		q.Hosts.Close()
	}
	q.Client.Close()
}

// Formed reads the map, and is rejected unless the cluster is formed.
func (q *Quorum) Formed(ctx context.Context) error {
	if err := q.Refresh(ctx); err != nil || q.Map().Formed() {
		return err
	}
	return exit.Errorf(exit.Rejected, "the cluster is not formed yet: `ashlar status` says what it waits for")
}

// Since reads a map of an epoch or a later one. A member may get it a moment after the leader.
func (q *Quorum) Since(ctx context.Context, epoch ashlar.Epoch) error {
	for range 100 {
		if err := q.Refresh(ctx); err != nil || q.Map().Epoch >= epoch {
			return err
		}
		if err := ashlar.Sleep(ctx, 50*time.Millisecond); err != nil {
			return err
		}
	}
	return errors.New("the change was made, but the placement members do not show it yet")
}

// Await follows the quorum until it has a map that will do.
func (q *Quorum) Await(ctx context.Context, will func(*topology.Map) bool) (*topology.Map, error) {
	q.Follow(ctx)
	wait, cancel := context.WithTimeout(ctx, mapTimeout)
	defer cancel()
	m, err := q.Wait(wait, will)
	if err == nil || ctx.Err() != nil || errors.Is(err, placement.ErrUnmigrated) {
		return m, err
	}
	// The watch retries silently; a single call tells why.
	ask, cancel := context.WithTimeout(ctx, mapTimeout/3)
	defer cancel()
	if _, err := q.Status(ask); err != nil {
		return nil, fmt.Errorf("cannot use the placement quorum at %v: %w\nIf the cluster uses TLS, run `ashlar cert token --role operator` on a placement member, and the command that it prints on this server", q.members, err)
	}
	return nil, fmt.Errorf("the placement quorum at %v responds, but the cluster is not ready for this: `ashlar status` shows what it waits for", q.members)
}

// CheckListening rejects a cluster in one process: its hosts call one another
// directly and open no listener.
func CheckListening(m *topology.Map) error {
	for i := range m.Hosts {
		if strings.HasSuffix(m.Hosts[i].RPC, ":0") {
			return fmt.Errorf("host %s has no listener, as all hosts of a cluster in one process: run it with `ashlar dev --processes`", m.Hosts[i].Name)
		}
	}
	return nil
}

package placement

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver"
	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"

	"ashlar"
	"ashlar/placement/wire"
)

// The engine of a member that has joined takes its id from one peer: the first that responds, in the
// order of their URLs. That peer lists the members as far as it has applied the log. The start fails
// if its list differs from ours, and takes the id of this member's predecessor if the peer has not
// applied the removal either. So the member first asks that peer itself, and checks the result.
const (
	// joinedWithin is how long the member waits for that peer.
	joinedWithin = time.Minute
	// peerDialTimeout is the engine's own, so that both consider the same peers offline.
	peerDialTimeout = time.Second + electionMillis*time.Millisecond
)

// errNotListed marks an attempt to start that may succeed when the peers have applied more of the log.
var errNotListed = errors.New("the other members do not confirm that this member has joined")

// startJoined starts the engine of a member that has no directory, and was just added to the members.
func (m *Member) startJoined(members []*wire.QuorumMember) (*embed.Etcd, error) {
	limit := cmp.Or(m.cfg.joinedWithin, joinedWithin)
	var said time.Time
	for began := time.Now(); ; {
		var engine *embed.Etcd
		listed, id, err := listedByPeer(&m.cfg, members)
		if err == nil {
			members = listed // others may have left or joined meanwhile
			engine, err = m.startAs(id, members)
		}
		if !errors.Is(err, errNotListed) {
			return engine, err
		}
		if time.Since(began) >= limit {
			return nil, fmt.Errorf("after %v, %w. Check that the members reach one another, and start this one again", limit, err)
		}
		if time.Since(said) >= waitLogEvery {
			said = time.Now()
			m.log.Info("this member waits to start", "error", err)
		}
		m.away.look(time.Now(), false) // services must not wait here for a map that others have
		if err := ashlar.Sleep(m.ctx, askEvery); err != nil {
			return nil, err
		}
	}
}

// listedByPeer returns the members, and this member's id, as the peer has them that the engine will ask.
func listedByPeer(cfg *Config, members []*wire.QuorumMember) ([]*wire.QuorumMember, uint64, error) {
	peers, err := transport.NewTransport(peerTLS(cfg.identity), peerDialTimeout)
	if err != nil {
		return nil, 0, err
	}
	peers.Proxy, peers.DisableKeepAlives = nil, true
	byURL := func(a, b *wire.QuorumMember) int { return cmp.Compare(a.GetPeer(), b.GetPeer()) }
	own := cfg.peer(cfg.Name)
	for _, other := range slices.SortedFunc(slices.Values(members), byURL) {
		if other.GetPeer() == own {
			continue
		}
		cluster, err := etcdserver.GetClusterFromRemotePeers(nil, []string{other.GetPeer()}, peers)
		if err != nil {
			continue
		}
		listed := cluster.Members()
		at := slices.IndexFunc(listed, func(known *membership.Member) bool { return waitsToStart(known, own) })
		if at < 0 {
			return nil, 0, fmt.Errorf("%w: %s at %s does not list it as a new member", errNotListed, other.GetName(), other.GetPeer())
		}
		return quorumMembers(listed, cfg.Name, own), uint64(listed[at].ID), nil
	}
	return nil, 0, fmt.Errorf("%w: none responds at its address in [peers]", errNotListed)
}

// startAs makes one attempt to start the engine under an id. If it fails, it removes what it has created.
func (m *Member) startAs(id uint64, members []*wire.QuorumMember) (*embed.Etcd, error) {
	dir := memberDir(&m.cfg)
	if _, err := os.Lstat(dir); err == nil {
		return nil, fmt.Errorf("%s has appeared while the member joined: start the member again", dir)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	engine, err := startEngine(m.ctx, &m.cfg, members, false, m.log, &m.removed)
	switch {
	case err == nil && uint64(engine.Server.MemberID()) == id:
		return engine, nil
	case err == nil: // another peer has responded this time
		err = fmt.Errorf("%w: one still lists its predecessor %v", errNotListed, engine.Server.MemberID())
		engine.Server.HardStop()
		engine.Close()
		m.removed.Store(false)
	case isAboutPeers(err):
		err = fmt.Errorf("%w: %w", errNotListed, err)
	}
	if failed := os.RemoveAll(dir); failed != nil {
		return nil, fmt.Errorf("%v, and its files cannot be removed: %w", err, failed)
	}
	return nil, err
}

// isAboutPeers reports whether a start has failed because of the peers' responses. The engine has no
// types for these errors.
func isAboutPeers(err error) bool {
	prefixes := []string{"cannot fetch cluster info from peer urls", "error validating peerURLs", "incompatible with current running cluster"}
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(err.Error(), prefix) })
}

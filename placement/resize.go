package placement

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"

	"ashlar"
	"ashlar/placement/wire"
)

var errNoMajority = wire.Refuse(ashlar.Unavailable, "fewer than a majority of the members run: nothing can be changed")

// Members lists the members as this one sees them. It needs no quorum.
func (s *service) Members(ctx context.Context, _ *wire.MembersRequest) (*wire.MembersReply, error) {
	m, reply := s.m, &wire.MembersReply{}
	if m.engine() == nil {
		return nil, wire.Refuse(ashlar.Unavailable, "%s has not joined the quorum yet", m.cfg.Name)
	}
	if err := m.readOwnRoster(ctx); err != nil {
		return nil, wire.Status(err)
	}
	var all sync.WaitGroup
	for _, name := range m.names() {
		one := &wire.MemberState{Name: name, Peer: m.peerOf(name), Rpc: m.rpcAddr(name), Leads: name == m.Leader()}
		reply.Members = append(reply.Members, one)
		if known := m.member(name); known != nil && len(known.ClientURLs) > 0 {
			one.Joined, one.Votes = true, !known.IsLearner
			all.Go(func() { one.Responds = name == m.cfg.Name || m.runs(ctx, name) })
		}
	}
	all.Wait()
	return reply, nil
}

// peerOf returns the URL of a member as a configuration file has it.
func (m *Member) peerOf(name string) string {
	if known := m.member(name); known != nil && len(known.PeerURLs) > 0 {
		return plainScheme(known.PeerURLs[0])
	}
	return m.declared(name).Peer
}

func plainScheme(url string) string { return strings.Replace(url, "https://", "http://", 1) }

// AddMember lets a member without state join under a new name. The majority changes only when
// that member has caught up.
func (s *service) AddMember(ctx context.Context, req *wire.AddMemberRequest) (*wire.MembersChanged, error) {
	s.m.changes.Lock()
	defer s.m.changes.Unlock()
	if s.m.engine() == nil || s.m.readRoster(ctx) != nil {
		return nil, errNoMajority
	}
	return &wire.MembersChanged{}, s.m.add(ctx, req.GetName(), addresses{Peer: req.GetPeer(), RPC: req.GetRpc()}, s.record)
}

// add needs m.changes and a current roster.
func (m *Member) add(ctx context.Context, name string, at addresses, record *command) error {
	seen, names := m.currentRoster(), m.names()
	if _, err := peerURL(at.Peer); err != nil {
		return wire.Refuse(ashlar.Invalid, "%v", err)
	}
	if host, port, err := net.SplitHostPort(at.RPC); err != nil || host == "" || port == "" || name == "" || strings.ContainsAny(name, "=, ") {
		return wire.Refuse(ashlar.Invalid, "member %q at %q: want a name without spaces, commas and equals signs, and HOST:PORT", name, at.RPC)
	}
	for _, other := range names {
		has := addresses{Peer: m.peerOf(other), RPC: m.rpcAddr(other)}
		switch {
		case other == name && has == at:
			return nil
		case other == name || has.Peer == at.Peer || has.RPC == at.RPC:
			return wire.Refuse(ashlar.Exists, "the quorum already has the member %s at %s: choose another name and address", other, has.RPC)
		}
	}
	if len(names) >= membersMax {
		return wire.Refuse(ashlar.Denied, "the quorum has %d members, which is the maximum", len(names))
	}
	if err := m.writeRoster(ctx, seen, name, &at, record); err != nil {
		return wire.Refuse(ashlar.Unavailable, "%s cannot be added now: %v", name, err)
	}
	m.log.Info("a member was added to the quorum", "name", name, "rpc", at.RPC)
	return nil
}

// RemoveMember takes a member out of the quorum permanently; a running one exits. The engine
// rejects a removal that would leave no majority running.
func (s *service) RemoveMember(ctx context.Context, req *wire.RemoveMemberRequest) (*wire.MembersChanged, error) {
	m, name := s.m, req.GetName()
	m.changes.Lock()
	defer m.changes.Unlock()
	if m.engine() == nil || m.readRoster(ctx) != nil {
		return nil, errNoMajority
	}
	switch {
	case slices.Contains(m.currentRoster().Removed, name):
		return &wire.MembersChanged{}, nil
	case !m.has(name):
		return nil, wire.Refuse(ashlar.Invalid, "the quorum has no member %q, it has %s", name, strings.Join(m.names(), ", "))
	case name == m.cfg.Name:
		return nil, wire.Refuse(ashlar.Unavailable, "%s cannot remove itself: ask another member", name)
	}
	if known := m.memberOrNewcomer(name); known != nil {
		_, err := m.cli.MemberRemove(ctx, uint64(known.ID))
		switch {
		case errors.Is(err, rpctypes.ErrUnhealthy), errors.Is(err, rpctypes.ErrMemberNotEnoughStarted):
			return nil, wire.Refuse(ashlar.Denied, "without %s, fewer than a majority of the members would have been connected for 5 seconds: start the others first", name)
		case err != nil && !errors.Is(err, rpctypes.ErrMemberNotFound):
			return nil, wire.Refuse(ashlar.Unavailable, "%s cannot be removed now: %v", name, err)
		}
	}
	// If the leader was removed, there is an election first.
	for m.readRoster(ctx) != nil || m.writeRoster(ctx, m.currentRoster(), name, nil, s.record) != nil {
		if ashlar.Sleep(ctx, retryPause) != nil || m.ctx.Err() != nil {
			return nil, wire.Refuse(ashlar.Unavailable, "%s no longer votes, but is still listed: repeat the command", name)
		}
	}
	m.log.Info("a member was removed from the quorum", "name", name)
	return &wire.MembersChanged{}, nil
}

// memberOrNewcomer also finds a member that was admitted and never started, and so has no name.
func (m *Member) memberOrNewcomer(name string) *membership.Member {
	for _, known := range m.etcd.Server.Cluster().Members() {
		if known.Name == name || known.Name == "" && len(known.PeerURLs) > 0 && plainScheme(known.PeerURLs[0]) == m.declared(name).Peer {
			return known
		}
	}
	return nil
}

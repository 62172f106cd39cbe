package placement

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"

	"ashlar"
	"ashlar/placement/wire"
)

// runsTimeout bounds the call that finds out whether a member runs.
const runsTimeout = time.Second

// Join tells a member without state whether it may take part, and adds it to the quorum. Every member
// can do that: the change goes through the quorum, whoever leads it.
func (s *service) Join(ctx context.Context, req *wire.JoinRequest) (*wire.JoinReply, error) {
	m, name := s.m, req.GetName()
	wait := func(format string, args ...any) (*wire.JoinReply, error) {
		return &wire.JoinReply{Wait: fmt.Sprintf(format, args...), Established: m.established()}, nil
	}
	switch held := m.Map() != nil; {
	case !held && m.blank.Load():
		return &wire.JoinReply{Blank: true}, nil
	case !held:
		return wait("it starts")
	}
	// Only a current roster shows that a name is unknown. With a leader, this member first
	// catches up, because the name may just have been replaced. A leader that asks has lost its state.
	leader := m.Leader()
	if err := m.mayJoin(name); err != nil && m.has(name) && (leader == "" || leader == name) {
		return nil, err
	}
	// A member that was behind may have missed that it took part.
	if err := m.readRoster(ctx); err != nil {
		return wait("it has no quorum")
	}
	if err := m.mayJoin(name); err != nil {
		return nil, err
	}
	if !req.GetEnter() {
		return &wire.JoinReply{Established: m.established()}, nil
	}
	if err := m.takeIn(ctx, name, req.GetPeer()); err != nil {
		return wait("%s", message(err))
	}
	return &wire.JoinReply{Members: quorumMembers(m.etcd.Server.Cluster().Members(), name, req.GetPeer())}, nil
}

func (m *Member) established() bool {
	held := m.Map()
	return held != nil && len(held.Hosts) > 0
}

// mayJoin rejects a member that the quorum does not have, and one that took part before, which shows
// in its published address.
func (m *Member) mayJoin(name string) error {
	if !m.has(name) {
		return wire.Refuse(ashlar.Denied, "the quorum has no member %q, it has %s. `ashlar member add` adds one", name, strings.Join(m.names(), ", "))
	}
	if known := m.member(name); known != nil && len(known.ClientURLs) > 0 {
		return wire.Refuse(ashlar.Denied, "%s took part in the quorum before: its directory was lost, or is not mounted. "+
			"If it is lost, run `ashlar member replace %s` and start the member again", name, name)
	}
	return nil
}

// barrier returns when this member knows everything that the quorum has decided.
func (m *Member) barrier(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	_, err := m.cli.Get(ctx, keyScheduler)
	return err
}

// takeIn adds the member as a learner, which receives everything and does not vote. An earlier member
// of that name never started, or ran the first release and is gone.
func (m *Member) takeIn(ctx context.Context, name, peer string) error {
	m.changes.Lock()
	defer m.changes.Unlock()
	var joining bool
	for _, known := range m.etcd.Server.Cluster().Members() {
		joining = joining || known.IsLearner && known.Name != name
		if waitsToStart(known, peer) {
			return nil // it asked before
		}
	}
	if err := m.remove(ctx, name); err != nil {
		return err
	}
	// The engine drops a change while another is in its log, even a futile one: the learner could never vote.
	err := rpctypes.ErrTooManyLearners
	if !joining {
		_, err = m.cli.MemberAddAsLearner(ctx, []string{peer})
	}
	switch {
	case errors.Is(err, rpctypes.ErrTooManyLearners):
		return errors.New("another member joins just now")
	case errors.Is(err, rpctypes.ErrUnhealthy):
		return errors.New("it lets members join when the others have been connected for 5 s")
	}
	return err
}

// waitsToStart reports whether a member was added with this URL, and has never started.
func waitsToStart(known *membership.Member, peer string) bool {
	return known.Name == "" && slices.Equal(known.PeerURLs, []string{peer})
}

// remove takes a member out of the quorum, unless it runs.
func (m *Member) remove(ctx context.Context, name string) error {
	known := m.member(name)
	if known == nil {
		return nil
	}
	if name == m.cfg.Name || m.runs(ctx, name) {
		return wire.Refuse(ashlar.Denied, "%s runs and takes part: stop it first, with `systemctl stop ashlar-placement` on its machine", name)
	}
	if _, err := m.cli.MemberRemove(ctx, uint64(known.ID)); err != nil && !errors.Is(err, rpctypes.ErrMemberNotFound) {
		return wire.Refuse(ashlar.Unavailable, "%s cannot be removed from the quorum now: %v", name, err)
	}
	m.log.Info("a member was removed from the quorum, to be replaced under its name", "name", name)
	return nil
}

func (m *Member) runs(ctx context.Context, name string) bool {
	return m.pingOnce(ctx, name, runsTimeout).GetLeader() != ""
}

// quorumMembers lists all members. One that never started has no name yet.
func quorumMembers(members []*membership.Member, name, peer string) []*wire.QuorumMember {
	var all []*wire.QuorumMember
	for _, known := range members {
		for _, url := range known.PeerURLs {
			if url == peer {
				all = append(all, &wire.QuorumMember{Name: name, Peer: url})
			} else {
				all = append(all, &wire.QuorumMember{Name: cmp.Or(known.Name, known.ID.String()), Peer: url})
			}
		}
	}
	return all
}

// takePart promotes this member from a learner to a voter as soon as it has caught up. If it has moved
// with its directory, it also tells the others its new address.
func (m *Member) takePart() error {
	self := m.etcd.Server.Cluster().Member(m.etcd.Server.MemberID())
	if self == nil || m.Leader() == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(m.ctx, enterTimeout)
	defer cancel()
	if at := m.peerAddress(ctx, self.PeerURLs); !slices.Equal(self.PeerURLs, []string{at}) {
		if _, err := m.cli.MemberUpdate(ctx, uint64(self.ID), []string{at}); err != nil {
			return err
		}
	}
	if !self.IsLearner {
		return nil
	}
	_, err := m.cli.MemberPromote(ctx, uint64(self.ID))
	if err == nil {
		m.log.Info("this member has caught up and votes")
	}
	return err
}

// Replace takes a member that does not run out of the quorum. The next one that
// starts without state under its name is taken in.
func (s *service) Replace(ctx context.Context, req *wire.ReplaceRequest) (*wire.ReplaceReply, error) {
	m, name := s.m, req.GetName()
	if !m.has(name) {
		return nil, wire.Refuse(ashlar.Invalid, "the quorum has no member %q, it has %s", name, strings.Join(m.names(), ", "))
	}
	if m.engine() == nil || m.barrier(ctx) != nil {
		return nil, errNoMajority
	}
	m.changes.Lock()
	defer m.changes.Unlock()
	if err := m.remove(ctx, name); err != nil {
		return nil, err
	}
	return &wire.ReplaceReply{}, nil
}

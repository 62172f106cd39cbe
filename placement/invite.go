package placement

import (
	"context"
	"slices"
	"time"

	"ashlar"
	"ashlar/placement/pki"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

// JoinServer gives a new server what an invitation promises, and makes it a member while the
// quorum is smaller than the invitation wants. A request without certificate requests only
// checks the name and returns the plan.
func (s *service) JoinServer(ctx context.Context, req *wire.JoinServerRequest) (*wire.JoinServerReply, error) {
	m, name, caller := s.m, req.GetName(), wire.Caller(ctx)
	if caller == nil {
		return nil, wire.Refuse(ashlar.Denied, "a server joins over TLS only")
	}
	m.changes.Lock()
	defer m.changes.Unlock()
	key := wire.KeySum(caller.PeerCertificates[0])
	invitation, err := pki.Invited(m.cfg.TLSDir, key, time.Now())
	if err != nil {
		return nil, wire.Status(err)
	}
	if m.engine() == nil || m.Map() == nil || m.readRoster(ctx) != nil {
		return nil, wire.Refuse(ashlar.Busy, "fewer than a majority of the placement members run: start them, then repeat the command")
	}
	at := addresses{Peer: req.GetPeer(), RPC: req.GetRpc()}
	if m.nameInUse(ctx, invitation, name, at) {
		return nil, wire.Refuse(ashlar.Exists, "the cluster already has a server named %s: choose another name with --name", name)
	}
	reply := &wire.JoinServerReply{Plan: invitation.Plan, Member: m.has(name) || len(m.names()) < invitation.Members, ServersLeft: uint32(invitation.Left() - 1)}
	if len(req.GetRequests()) == 0 {
		return reply, nil
	}
	if reply.Certificates, err = m.certifyServer(name, req.GetRequests(), reply.Member); err != nil {
		return nil, wire.Status(err)
	}
	if reply.Member {
		if err := m.add(ctx, name, at, s.record); wire.Kind(err) == ashlar.Unavailable {
			return nil, wire.Refuse(ashlar.Busy, "%s", message(err))
		} else if err != nil {
			return nil, err
		}
	}
	invitation.Joined = append(invitation.Joined, pki.Server{Name: name, Address: at.RPC})
	if err := invitation.Save(m.cfg.TLSDir, key); err != nil {
		return nil, wire.Status(err)
	}
	reply.Secrets = invitation.Secrets
	for _, member := range m.names() {
		reply.Members = append(reply.Members, &wire.MemberState{Name: member, Peer: m.peerOf(member), Rpc: m.rpcAddr(member)})
	}
	m.log.Info("a server joined with a setup token", "name", name, "member", reply.Member)
	return reply, nil
}

// nameInUse is false for a server that comes again at its address while nothing runs under
// its name: its first attempt failed, or it was reinstalled.
func (m *Member) nameInUse(ctx context.Context, invitation *pki.Invitation, name string, at addresses) bool {
	return m.has(name) && (m.rpcAddr(name) != at.RPC || name == m.cfg.Name || m.runs(ctx, name)) ||
		slices.ContainsFunc(invitation.Joined, func(s pki.Server) bool { return s.Name == name && s.Address != at.RPC }) ||
		slices.ContainsFunc(m.Map().Hosts, func(h topology.Host) bool {
			return h.Name == name && (h.State == topology.HostUp || hostOnly(h.RPC) != hostOnly(at.RPC))
		})
}

// certifyServer signs a request for each role. Only a member receives the CA's key.
func (m *Member) certifyServer(name string, requests map[string][]byte, member bool) (map[string]*wire.CertificateReply, error) {
	ca, err := m.openCA()
	if err != nil {
		return nil, err
	}
	replies := map[string]*wire.CertificateReply{}
	for _, role := range wire.Roles {
		if role == wire.RolePlacement && !member {
			continue
		}
		if replies[string(role)], err = m.certify(ca, role, name, requests[string(role)]); err != nil {
			return nil, err
		}
	}
	return replies, nil
}

package client

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/status"

	"ashlar"
	"ashlar/placement/pki"
	"ashlar/placement/wire"
)

// Admission is what a server gets for the token of a pki.Invitation.
type Admission struct {
	// Plan is that of the invitation.
	Plan []byte
	// Member says that the server runs a placement member.
	Member bool
	// ServersLeft may join with the token after this one.
	ServersLeft int
	// The rest is empty in a preview. Secrets are decrypted.
	Secrets []byte
	Files   map[wire.Role]pki.Files
	Members []Member
}

// PreviewServer says what JoinServer would do, and does not use the token up.
func PreviewServer(ctx context.Context, addr string, token pki.Token, self Member) (Admission, error) {
	reply, err := askToJoin(ctx, addr, token, self, nil)
	return Admission{Plan: reply.GetPlan(), Member: reply.GetMember(), ServersLeft: int(reply.GetServersLeft())}, err
}

// JoinServer obtains the certificates of all services of a server from the member at addr. Their
// keys are made here and stay here. Errors: Denied (the token), Exists (the name), Busy,
// Unavailable.
func JoinServer(ctx context.Context, addr string, token pki.Token, self Member) (a Admission, err error) {
	keys, requests := map[wire.Role][]byte{}, map[string][]byte{}
	for _, role := range wire.Roles {
		if keys[role], requests[string(role)], err = newRequest(); err != nil {
			return a, err
		}
	}
	reply, err := askToJoin(ctx, addr, token, self, requests)
	if err != nil {
		return a, err
	}
	a = Admission{Plan: reply.GetPlan(), Member: reply.GetMember(), ServersLeft: int(reply.GetServersLeft()), Files: map[wire.Role]pki.Files{}, Members: toMembers(reply.GetMembers())}
	for role, key := range keys {
		if c := reply.GetCertificates()[string(role)]; c != nil {
			a.Files[role] = pki.Files{Authorities: c.GetAuthorities(), AuthorityKey: c.GetAuthorityKey(), Certificate: c.GetCertificate(), Key: key}
		}
	}
	a.Secrets, err = token.Open(reply.GetSecrets())
	return a, err
}

func askToJoin(ctx context.Context, addr string, token pki.Token, self Member, requests map[string][]byte) (*wire.JoinServerReply, error) {
	const op = "placement: join cluster"
	conn, end, err := dialWithToken(ctx, addr, token)
	if err != nil {
		return nil, ashlar.E(op, addr, ashlar.Unavailable, err)
	}
	defer end()
	reply, err := joinAfterElection(ctx, wire.NewMembershipClient(conn), &wire.JoinServerRequest{Name: self.Name, Peer: self.Peer, Rpc: self.RPC, Requests: requests})
	switch kind := wire.Kind(err); {
	case err == nil:
		return reply, nil
	case kind == ashlar.Unavailable && ctx.Err() == nil: // the member ends the handshake of a token that it does not know
		return nil, ashlar.E(op, addr, ashlar.Denied, errors.New("the token is unknown, used or expired: `ashlar setup` on that server prints a new one"))
	default:
		return nil, ashlar.E(op, addr, kind, errors.New(status.Convert(err).Message()))
	}
}

// joinAfterElection repeats a request for as long as a command would. A member that is busy has not used the token up.
func joinAfterElection(ctx context.Context, to wire.MembershipClient, req *wire.JoinServerRequest) (*wire.JoinServerReply, error) {
	begun := time.Now()
	reply, err := to.JoinServer(ctx, req)
	for wire.Kind(err) == ashlar.Busy && time.Since(begun) < electionPatience && ashlar.Sleep(ctx, electionPause) == nil {
		busy := err
		reply, err = to.JoinServer(ctx, req)
		if wire.Kind(err) == ashlar.Unavailable { // the member has stopped: it did know the token
			return nil, busy
		}
	}
	return reply, err
}

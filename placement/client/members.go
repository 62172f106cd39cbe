package client

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"ashlar"

	"ashlar/placement/wire"
)

const (
	// membersFile, beside a service's certificate, has the addresses that the quorum announced
	// last. With it the service starts while the members of its configuration are down.
	membersFile = "members"
	// knownMax bounds the addresses of a client, which forgets none while it runs.
	knownMax = 64
)

// Announced returns the members' addresses that the service with this certificate directory
// has learned from the quorum.
func Announced(dir string) []string {
	addrs, _ := ReadAnnounced(dir) // without them, the configuration is all there is
	return addrs
}

// ReadAnnounced is Announced, with the error of a file that may exist but cannot be read.
func ReadAnnounced(dir string) ([]string, error) {
	if dir == "" {
		return nil, nil
	}
	text, err := os.ReadFile(filepath.Join(dir, membersFile))
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return strings.Fields(string(text)), err
}

// members only grows, so an index stays valid.
func (c *Client) members() []member { return *c.known.Load() }

// meet adds the members that are new to the client.
func (c *Client) meet(addrs []string) error {
	c.meeting.Lock()
	defer c.meeting.Unlock()
	for _, addr := range addrs {
		known := c.members()
		if c.closed || len(known) >= knownMax || slices.ContainsFunc(known, func(m member) bool { return m.addr == addr }) {
			continue
		}
		m, err := c.connect(addr)
		if err != nil {
			return err
		}
		c.known.Store(new(append(slices.Clone(known), m)))
	}
	return nil
}

// learnMembers adds the addresses that a member has announced.
func (c *Client) learnMembers(addrs []string) {
	if last := c.announced.Swap(&addrs); last != nil && slices.Equal(*last, addrs) {
		return
	}
	err := c.meet(addrs)
	if err == nil && c.identity != nil && c.service.Role != "" && !slices.Equal(Announced(c.identity.Dir()), addrs) {
		err = ashlar.WriteFile(filepath.Join(c.identity.Dir(), membersFile), []byte(strings.Join(addrs, "\n")+"\n"), 0o644)
	}
	if err != nil {
		c.log.Warn("the placement members have changed, and cannot be recorded: list them in the configuration", "members", addrs, "error", err)
	}
}

// Member is a member of the quorum.
type Member struct {
	Name string `json:"name"`
	// Peer and RPC are its entries in placement.toml.
	Peer string `json:"peer"`
	RPC  string `json:"rpc"`
	// State is one of the constants below.
	State string `json:"state"`
}

// The states of a Member.
const (
	MemberLeader     = "leader"
	MemberVoting     = "voting"
	MemberCatchingUp = "catching up"
	MemberOffline    = "offline"
	MemberNotJoined  = "not joined"
)

func toMembers(states []*wire.MemberState) (all []Member) {
	for _, s := range states {
		m := Member{Name: s.GetName(), Peer: s.GetPeer(), RPC: s.GetRpc(), State: MemberVoting}
		switch {
		case !s.GetJoined():
			m.State = MemberNotJoined
		case !s.GetResponds():
			m.State = MemberOffline
		case !s.GetVotes():
			m.State = MemberCatchingUp
		case s.GetLeads():
			m.State = MemberLeader
		}
		all = append(all, m)
	}
	return all
}

// Members lists the members of the quorum.
func (c *Client) Members(ctx context.Context) ([]Member, error) {
	reply, err := command(ctx, c, "placement: members", member.Members, &wire.MembersRequest{})
	members := toMembers(reply.GetMembers())
	for _, m := range members { // a member cannot remove itself, so the others must be known
		err = errors.Join(err, c.meet([]string{m.RPC}))
	}
	return members, err
}

// AddMember lets a member without state join under a new name. Asking again is safe. Errors:
// Invalid, Exists (the name or an address is in use), Denied, Unavailable.
func (c *Client) AddMember(ctx context.Context, name, peer, rpc string) error {
	_, err := command(ctx, c, "placement: add member", member.AddMember, &wire.AddMemberRequest{Name: name, Peer: peer, Rpc: rpc})
	return err
}

// RemoveMember takes a member out of the quorum permanently. The client must know another one.
// Asking again is safe. Errors: Invalid (there is no such member), Denied (no majority would be
// left running), Unavailable.
func (c *Client) RemoveMember(ctx context.Context, name string) error {
	_, err := command(ctx, c, "placement: remove member", member.RemoveMember, &wire.RemoveMemberRequest{Name: name})
	return err
}

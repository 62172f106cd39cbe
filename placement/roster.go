package placement

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"

	clientv3 "go.etcd.io/etcd/client/v3"

	"ashlar"
)

// keyRoster is absent until a command adds or removes a member.
const keyRoster = "ashlar/roster"

// roster is how the quorum differs from the configuration files of its members, so that a
// change needs neither an edit nor a restart on the others. It is never changed once shared.
type roster struct {
	Added   map[string]addresses `json:"added,omitempty"`
	Removed []string             `json:"removed,omitempty"`

	revision int64 // of keyRoster; 0 if it is absent
}

// addresses are a member's entries in Config.Peers and Config.RPC.
type addresses struct {
	Peer string `json:"peer"`
	RPC  string `json:"rpc"`
}

func (m *Member) currentRoster() roster {
	if r := m.roster.Load(); r != nil {
		return *r
	}
	return roster{}
}

// names returns the names of the members, sorted. Some may not have joined yet.
func (m *Member) names() []string {
	r := m.currentRoster()
	names := slices.AppendSeq(m.cfg.names(), maps.Keys(r.Added))
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return slices.Contains(r.Removed, name) })
}

func (m *Member) has(name string) bool { return slices.Contains(m.names(), name) }

// declared returns the addresses with which a member was added or configured.
func (m *Member) declared(name string) addresses {
	if at, ok := m.currentRoster().Added[name]; ok {
		return at
	}
	return addresses{Peer: m.cfg.Peers[name], RPC: m.cfg.RPC[name]}
}

// rpcAddrs maps the members' names to where they accept calls.
func (m *Member) rpcAddrs() map[string]string {
	all := map[string]string{}
	for _, name := range m.names() {
		all[name] = m.rpcAddr(name)
	}
	return all
}

// announced returns the members' addresses for clients, or nil while the configuration files
// are complete.
func (m *Member) announced() []string {
	if m.currentRoster().revision == 0 {
		return nil
	}
	return slices.Sorted(maps.Values(m.rpcAddrs()))
}

// readRoster updates this member's copy. Without options it needs a quorum.
func (m *Member) readRoster(ctx context.Context, options ...clientv3.OpOption) error {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	got, err := m.cli.Get(ctx, keyRoster, options...)
	if err != nil || len(got.Kvs) == 0 {
		return err
	}
	r := &roster{revision: got.Kvs[0].ModRevision}
	if err := json.Unmarshal(got.Kvs[0].Value, r); err != nil {
		return ashlar.E("placement: read members", "", ashlar.Corrupt, err)
	}
	m.keepRoster(r)
	return nil
}

// readOwnRoster needs no quorum.
func (m *Member) readOwnRoster(ctx context.Context) error {
	return m.readLocally(func() error { return m.readRoster(ctx, clientv3.WithSerializable()) })
}

// readLocally runs a read of this member's own store. The engine of a removed member stops by
// itself, and must wait for the read, which would panic on a closed store.
func (m *Member) readLocally(read func() error) error {
	done := make(chan error, 1)
	m.etcd.Server.GoAttach(func() { done <- read() })
	select {
	case err := <-done:
		return err
	case <-m.etcd.Server.StopNotify():
		return errStopping
	}
}

func (m *Member) keepRoster(r *roster) {
	for {
		old := m.roster.Load()
		if old != nil && old.revision >= r.revision || m.roster.CompareAndSwap(old, r) {
			return
		}
	}
}

// writeRoster stores that a member has addresses, or with nil that it was removed. It fails if
// the roster has changed since the caller based its decision on it. The command's audit record is stored
// in the same transaction.
func (m *Member) writeRoster(ctx context.Context, seen roster, name string, at *addresses, record *command) error {
	next := &roster{Added: map[string]addresses{}, Removed: slices.DeleteFunc(slices.Clone(seen.Removed), func(n string) bool { return n == name })}
	maps.Copy(next.Added, seen.Added)
	if at != nil {
		next.Added[name] = *at
	} else {
		delete(next.Added, name)
		next.Removed = append(next.Removed, name)
	}
	value, err := json.Marshal(next)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	txn, err := m.cli.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(keyRoster), "=", seen.revision)).
		Then(record.with(clientv3.OpPut(keyRoster, string(value)))...).Commit()
	if err != nil {
		return err
	}
	if !txn.Succeeded {
		return errors.New("another command changed the members at the same time")
	}
	record.settle()
	next.revision = txn.Header.Revision
	m.keepRoster(next)
	return nil
}

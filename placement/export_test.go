package placement

import (
	"context"
	"encoding/json"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/types"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"ashlar/placement/health"
	"ashlar/placement/wire"
)

// Cut makes the member and the named others deaf to one another, as a cut
// network would, for the engine's traffic. Call it on both sides.
func (m *Member) Cut(others ...string) { m.links(others, m.etcd.Server.CutPeer) }

// Mend undoes Cut.
func (m *Member) Mend(others ...string) { m.links(others, m.etcd.Server.MendPeer) }

func (m *Member) links(others []string, do func(types.ID)) {
	for _, name := range others {
		if id, ok := m.memberID(name); ok && name != m.cfg.Name {
			do(types.ID(id))
		}
	}
}

// WriteChanges lets the member write changes of maps of any size.
func (c *Config) WriteChanges() { c.wholeMax = 1 }

// HasChange reports whether the member's store has a map that is not whole.
func (m *Member) HasChange(ctx context.Context) (bool, error) {
	got, err := m.cli.Get(ctx, keyChange)
	return err == nil && got.Count > 0, err
}

// PeerURLs are where the quorum has its members.
func (m *Member) PeerURLs() (all []string) {
	<-m.settled // a member that starts may wait for the others
	for _, member := range m.etcd.Server.Cluster().Members() {
		all = append(all, member.PeerURLs...)
	}
	return all
}

// MarkedLeader returns the leader in the member's mark.
func (m *Member) MarkedLeader(ctx context.Context) (string, error) {
	mark, err := m.mark(ctx)
	return mark.GetLeader(), err
}

// StartAgain does what Main does when the member has ended.
func (m *Member) StartAgain(ctx context.Context) (*Member, error) { return m.startAgain(ctx) }

// Put stores a key in the quorum.
func (m *Member) Put(ctx context.Context, key string) error {
	_, err := m.cli.Put(ctx, "test/"+key, "")
	return err
}

// Fill adds so many entries to the log that its beginning is dropped.
func (m *Member) Fill(ctx context.Context) error {
	var all errgroup.Group
	for range 2*snapshotEvery + 2*catchUpEntries {
		all.Go(func() error {
			_, err := m.cli.Put(ctx, "filler", "")
			return err
		})
	}
	return all.Wait()
}

// Keys returns what Put has stored in the member's own store, in the order of the writes.
func (m *Member) Keys(ctx context.Context) (keys []string) {
	_ = m.readLocally(func() error { // a member that stops has none
		got, err := m.cli.Get(ctx, "test/", clientv3.WithPrefix(), clientv3.WithSerializable(), clientv3.WithSort(clientv3.SortByCreateRevision, clientv3.SortAscend))
		if err != nil {
			return err
		}
		for _, kv := range got.Kvs {
			keys = append(keys, string(kv.Key[len("test/"):]))
		}
		return nil
	})
	return keys
}

// Votes reports whether the member follows a leader, and is no learner.
func (m *Member) Votes() bool {
	self := m.member(m.cfg.Name)
	return m.Leader() != "" && self != nil && !self.IsLearner && isClosed(m.ready)
}

// Commit returns the index of the last committed entry.
func (m *Member) Commit() uint64 { return m.etcd.Server.CommittedIndex() }

// Remembers reports whether the member knows that another has acknowledged an entry.
func (m *Member) Remembers(name string, index uint64) bool {
	id, _ := m.memberID(name)
	return m.acknowledged.with(nil)[id] >= index
}

// Advice returns the remedy that the member's status names, or "".
func (m *Member) Advice() string {
	if advice := m.advice.Load(); advice != nil {
		return *advice
	}
	return ""
}

// Status is the member's response to a client, without the client's deadline.
func (m *Member) Status(ctx context.Context) (st health.Status, err error) {
	reply, err := (&service{m: m}).Status(ctx, &wire.StatusRequest{})
	if err == nil {
		err = json.Unmarshal(reply.GetStatus(), &st)
	}
	return st, err
}

// WithOneStatus runs do while the leader computes no new status. It reports whether the member has
// led all that time.
func (m *Member) WithOneStatus(do func()) bool {
	s := m.sched.Load()
	if s == nil {
		return false
	}
	if _, err := s.judge(); err != nil {
		return false
	}
	keepUntil := func(until time.Time) {
		s.verdict.Lock()
		defer s.verdict.Unlock()
		s.verdict.until = until
	}
	keepUntil(time.Now().AddDate(1, 0, 0))
	defer keepUntil(time.Time{})
	do()
	return m.sched.Load() == s
}

// RejectsWithoutQuorum reports whether the member rejects a join when it has no time to ask the others.
func (m *Member) RejectsWithoutQuorum(name string) bool {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	_, err := (&service{m: m}).Join(ctx, &wire.JoinRequest{Name: name})
	return isRejection(err)
}

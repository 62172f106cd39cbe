package placement

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/types"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/placement/internal/marks"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

// recordTerm gives this member's leadership a unique record, so that two histories of the quorum
// can be told apart. It drops the oldest record beyond marks.TermsMax.
func (m *Member) recordTerm() error {
	ctx, cancel := context.WithTimeout(m.ctx, storeTimeout)
	defer cancel()
	terms, _, err := m.readTerms(ctx)
	if err != nil {
		return err
	}
	term := &marks.Term{Id: ashlar.NewID().String(), UnixNanos: time.Now().UnixNano(), Recovery: m.recovering.Load()}
	value, err := proto.Marshal(term)
	if err != nil {
		return err
	}
	ops := []clientv3.Op{clientv3.OpPut(marks.KeyTerms+term.Id, string(value))}
	if len(terms) >= marks.TermsMax {
		ops = append(ops, clientv3.OpDelete(marks.KeyTerms+terms[0].Id))
	}
	if _, err = m.cli.Txn(ctx).Then(ops...).Commit(); err == nil {
		m.recovering.Store(false)
	}
	return err
}

func (m *Member) readTerms(ctx context.Context, options ...clientv3.OpOption) (terms []*marks.Term, revision int64, err error) {
	got, err := m.cli.Get(ctx, marks.KeyTerms, append(options, clientv3.WithPrefix())...)
	if err != nil {
		return nil, 0, err
	}
	terms, err = marks.Terms(got.Kvs)
	return terms, got.Header.GetRevision(), err
}

// readDirectory reads the mark of the stopped engine.
func readDirectory(cfg *Config) (*marks.Directory, error) {
	d, err := marks.Read(engineDir(cfg))
	if err != nil {
		return nil, err
	}
	stored, err := storedMap(d)
	if stored != nil {
		noteMap(d.Mark, stored)
	}
	d.Mark.Name = cfg.Name
	return d, err
}

// storedMap returns the map in a directory, or nil.
func storedMap(d *marks.Directory) (stored *topology.Map, err error) {
	var whole, encoded []byte
	for _, key := range []string{keyMap, keyChange} {
		if kv := d.Keys[key]; kv != nil && err == nil {
			encoded, err = newest(kv, &whole)
		}
	}
	if err != nil || encoded == nil {
		return nil, err
	}
	if stored, err = wire.Decode(encoded); err != nil {
		return nil, nil // a map that this release cannot decode is no damage, and the running member reports it
	}
	return stored, nil
}

func noteMap(mark *marks.Mark, held *topology.Map) {
	mark.Epoch = uint64(held.Epoch)
	if len(held.Hosts) > 0 {
		mark.Cluster = held.Cluster[:]
	}
}

var errNoMark = errors.New("the member has no state")

// mark returns the member's mark, which must not be changed. It is that of the directory until the
// engine runs, and until a recovery is complete: the others must not act on its steps.
func (m *Member) mark(ctx context.Context) (*marks.Mark, error) {
	stored, srv := m.stored.Load(), m.engine()
	if srv == nil || m.recovering.Load() {
		if stored == nil {
			return nil, errNoMark
		}
		return stored, nil
	}
	mark := &marks.Mark{Name: m.cfg.Name, Id: uint64(srv.MemberID()), Running: true, Leader: m.Leader(), Epoch: stored.GetEpoch(), Cluster: stored.GetCluster()}
	err := m.readLocally(func() (err error) {
		if mark.Terms, mark.Revision, err = m.readTerms(ctx, clientv3.WithSerializable()); err != nil {
			return err
		}
		return mark.ReadRaft(srv)
	})
	if err != nil {
		return nil, err
	}
	// A leader may have been elected meanwhile. Without it, its commits would make the others look like older copies.
	mark.Leader = cmp.Or(m.Leader(), mark.Leader)
	if held := m.Map(); held != nil {
		noteMap(mark, held)
	}
	for _, member := range srv.Cluster().Members() {
		mark.Members = append(mark.Members, marks.MemberOf(member))
	}
	mark.Removed = slices.DeleteFunc(m.contacts.ids(), func(id uint64) bool { return !srv.IsIDRemoved(id) })
	mark.Acknowledged = m.acknowledged.with(mark.Acknowledged)
	maps.DeleteFunc(mark.Acknowledged, func(id, _ uint64) bool { return !srv.IsMemberExist(types.ID(id)) })
	return mark, nil
}

// markService responds to the other members.
type markService struct {
	marks.UnimplementedMarksServer
	m *Member
}

// ReadMark also notes the caller, which an older copy of this member may never have known.
func (s markService) ReadMark(ctx context.Context, caller *marks.Member) (*marks.Mark, error) {
	if s.m.cfg.alone { // nobody must join the member that a command runs for a moment
		return nil, wire.Refuse(ashlar.Unavailable, "the quorum is being recovered")
	}
	if s.m.contacts.note(caller, true) {
		s.m.peers.dropIfFailing(caller.GetName())
	}
	mark, err := s.m.mark(ctx)
	if err != nil {
		return nil, wire.Refuse(ashlar.Unavailable, "%v", err)
	}
	return mark, nil
}

// survey returns the marks of the other members that respond.
func (m *Member) survey() []*marks.Mark {
	self := &marks.Member{Id: m.stored.Load().GetId(), Name: m.cfg.Name, Rpc: m.cfg.RPC[m.cfg.Name]}
	if srv := m.engine(); srv != nil {
		self.Id = uint64(srv.MemberID())
	}
	names := m.otherNames()
	replies := make([]*marks.Mark, len(names))
	var all sync.WaitGroup
	for i, name := range names {
		all.Go(func() { replies[i] = m.askMark(name, self) })
	}
	all.Wait()
	replies = slices.DeleteFunc(replies, func(mark *marks.Mark) bool { return mark == nil })
	for _, mark := range replies {
		m.contacts.note(&marks.Member{Id: mark.Id}, false)
		for _, member := range mark.Members {
			m.contacts.note(member, false)
		}
	}
	return replies
}

// otherNames returns the members that the configuration, the directory or other members name.
func (m *Member) otherNames() []string {
	if m.engine() == nil {
		for _, member := range m.stored.Load().GetMembers() {
			m.contacts.note(member, false)
		}
	} else {
		m.contacts.expire()
	}
	names := append(m.names(), m.contacts.names()...)
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return name == m.cfg.Name })
}

// askMark returns nil if the member does not respond, or has no state.
func (m *Member) askMark(name string, self *marks.Member) *marks.Mark {
	ctx, cancel := context.WithTimeout(m.ctx, runsTimeout)
	defer cancel()
	conn, err := m.peerConn(name)
	if err != nil {
		return nil
	}
	mark, err := marks.NewMarksClient(conn).ReadMark(ctx, self)
	if err != nil || mark.GetName() != name {
		return nil
	}
	return mark
}

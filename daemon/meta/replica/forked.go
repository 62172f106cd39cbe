package replica

// A replica that was restored from an old copy and one that lags form a majority that looks like any other, so
// it serves. The third replica, which has the forgotten writes, is then a rival: it has committed entries that
// the leader lacks. Raft must not handle messages between the two. It would overwrite one history, or mix both
// if they have used the same term.
//
// So every message carries the mark of its sender, and is dropped if the lineage shows another
// history. A leader also sends no entries to a replica before it has found that replica's mark in its
// own log. Once it knows of a rival, the shard stops serving until an operator decides.

import (
	"bytes"
	"encoding/binary"
	"errors"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/wire"
)

// history is what a state machine keeps in memory of the rows that name its history.
type history struct {
	session atomic.Uint64
	lineage atomic.Pointer[journal.Lineage]
	forked  atomic.Bool
}

var (
	sessionKey = journal.SessionRow(0).Key
	lineageKey = journal.LineageKey()
	forkKey    = journal.ForkRow().Key
)

// set is told of a row, whose value is nil if it does not exist.
func (h *history) set(key, value []byte) {
	switch {
	case len(key) == 0 || key[0] != journal.RowKind:
	case bytes.Equal(key, sessionKey) && len(value) == 8:
		h.session.Store(binary.LittleEndian.Uint64(value))
	case bytes.Equal(key, sessionKey):
		h.session.Store(0)
	case bytes.Equal(key, lineageKey):
		h.lineage.Store(new(journal.DecodeLineage(value)))
	case bytes.Equal(key, forkKey):
		h.forked.Store(value != nil)
	}
}

func (h *history) note(txn *meta.Txn) {
	for _, key := range txn.Deletes {
		h.set(key, nil)
	}
	for _, put := range txn.Puts {
		h.set(put.Key, put.Value)
	}
}

func (h *history) load(db *pebble.DB, id ashlar.ReplicaID, generation uint32) error {
	for _, key := range [][]byte{sessionKey, lineageKey, forkKey} {
		raw, closer, err := db.Get(append(append(machinePrefix(id, generation), partRows), key...))
		switch {
		case errors.Is(err, pebble.ErrNotFound):
			h.set(key, nil)
		case err != nil:
			return err
		default:
			h.set(key, raw[min(len(raw), 8):])
			closer.Close()
		}
	}
	return nil
}

func (h *history) handovers() journal.Lineage {
	if l := h.lineage.Load(); l != nil {
		return l.Completed(h.session.Load())
	}
	return nil
}

// mark is how far the replica has applied its log. It is zero before the first start.
func (r *replica) mark() journal.Mark {
	if !r.born.Load() {
		return journal.Mark{}
	}
	return journal.Mark{Session: r.machine.history.session.Load(), Term: r.core.store.appliedTerm, Index: r.core.store.applied}
}

// comparison is the result of comparing a peer's log with this replica's. It is valid for one term.
type comparison struct {
	term  uint64
	rival bool
}

// sameHistory reports whether a message may be handled.
func (c *core) sameHistory(r *replica, m *wire.RaftMessage) bool {
	rc := &r.core
	if c.h.cfg.Journal == nil || !r.born.Load() || r.lost.Load() {
		return true
	}
	if own := &r.machine.history; m.Mark.Session != own.session.Load() {
		if at, forked := own.handovers().Fork(m.Mark); forked {
			c.metRival(r, m, at.Accepted)
			return false
		}
	}
	if rc.node == nil {
		return true
	}
	st := rc.node.BasicStatus()
	term := st.GetTerm()
	if known := rc.compared[m.From]; known.term == term {
		t := r.tenure.Load()
		if known.rival {
			c.metRival(r, m, t != nil && t.decided.Load())
		}
		return !known.rival
	}
	if t := m.Raft.GetType(); m.Raft.GetTerm() != term || t != raftpb.MsgVoteResp && t != raftpb.MsgHeartbeatResp {
		return true
	}
	// The peer has no entry of this term from this replica yet.
	if m.Mark.Term < term && rc.store.contains(m.Mark) {
		rc.compared[m.From] = comparison{term: term}
		return true
	}
	// Only a leader has every committed entry, and only once its log is on disk.
	if st.RaftState != raft.StateLeader || !rc.store.contains(journal.Mark{Term: term, Index: rc.store.last}) {
		return true
	}
	rc.compared[m.From] = comparison{term: term, rival: true}
	c.metRival(r, m, false)
	return false
}

// contains reports whether the log has the entry of a mark, or has been cut after it.
func (s *logStore) contains(m journal.Mark) bool {
	term, err := s.Term(m.Index)
	return errors.Is(err, raft.ErrCompacted) || err == nil && term == m.Term
}

// mayOverwrite reports whether a leader may send entries or a snapshot to a peer.
func (c *core) mayOverwrite(r *replica, m *raftpb.Message) bool {
	return c.sharesHistory(r, m.GetTo(), m.GetTerm())
}

// sharesHistory reports whether the leader of a term has found a peer's mark in its own log.
func (c *core) sharesHistory(r *replica, peer, term uint64) bool {
	return c.h.cfg.Journal == nil || r.core.compared[ashlar.ReplicaID(peer)] == comparison{term: term}
}

// metRival stops the shard, or has the rival replaced if an operator has abandoned its history.
func (c *core) metRival(r *replica, m *wire.RaftMessage, accepted bool) {
	t, host := r.tenure.Load(), r.core.peers[m.From]
	switch {
	case host == 0 || m.Birth != nil && m.Birth.Reply:
	case accepted || t != nil && t.dismissesRivals():
		c.post(r, host, wire.RaftMessage{To: m.From, Birth: &wire.Birth{Reply: true, Born: true, Dismissed: true}})
	case t != nil && !t.rival.Swap(true):
		r.log.Error("another replica has acknowledged writes that this leader lacks, so the shard does not serve; run `ashlar recover`",
			"code", "meta-rolled-back", "other", m.From)
		t.wake()
	}
}

// dismissed is told that an operator has abandoned the replica's history.
func (c *core) dismissed(r *replica, by ashlar.ReplicaID) {
	if !r.born.Load() || r.lost.Load() || r.core.peers[by] == 0 {
		return
	}
	c.halt(r)
	r.lost.Store(true)
	r.log.Warn("an operator has abandoned the writes that only this replica has, so it is replaced", "code", "meta-replica-lost")
	c.logs = append(c.logs, logTask{r: r, lost: true})
}

// recordFork commits the fork row, so that later leaders know of the rival even if it is offline by then. A
// leader that has not served yet adds nothing to its log: that would hide a newer journal.
func (c *core) recordFork(r *replica) {
	t := r.tenure.Load()
	if t == nil || !t.rival.Load() || t.overruled.Load() || !r.confirmed.Load() || r.machine.history.forked.Load() {
		return
	}
	txn := &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: []meta.Put{journal.ForkRow()}}
	txn.Conds = []meta.Cond{{Key: forkKey, Kind: meta.CondAbsent}}
	r.core.props = append(r.core.props, proposal{id: txn.ID, data: encodeCommand(time.Now().UnixMilli(), txn)})
}

// Forked reports whether another history of the shard has been found, so that it does not serve.
func (t *Tenure) Forked() bool {
	return !t.overruled.Load() && (t.rival.Load() || t.r.machine.history.forked.Load())
}

// Overrule lets the shard serve in spite of another history, whose replicas are then replaced. The
// caller commits that decision in the lineage, and calls Overruled. Blind says that the operator has only
// ended a wait for disks: a replica that turns out to be a rival is then kept, and stops the shard again.
func (t *Tenure) Overrule(blind bool) {
	t.blind.Store(blind)
	t.overruled.Store(true)
}

func (t *Tenure) dismissesRivals() bool { return t.overruled.Load() && !t.blind.Load() }

// Overruled makes the leader watch for other histories again.
func (t *Tenure) Overruled() {
	t.decided.Store(!t.blind.Load())
	t.rival.Store(false)
	t.overruled.Store(false)
}

// Lineage returns the handovers that the shard has applied.
func (t *Tenure) Lineage() journal.Lineage { return t.r.machine.history.handovers() }

package replica

import (
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"

	"ashlar"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// replica is one member of one shard's raft group on this host.
type replica struct {
	shard ashlar.ShardID
	id    ashlar.ReplicaID
	log   *slog.Logger
	// machine is nil until the replica is born.
	machine *machine

	// What other goroutines may look at.
	born    atomic.Bool
	leading atomic.Bool
	size    atomic.Uint64 // of its rows, as measure found it last
	lead    atomic.Uint32 // host that leads, or zero
	lost    atomic.Bool   // refused to start: see birth.go
	gone    bool          // it was here before and its store was damaged; never changes
	failed  atomic.Bool   // raft met something impossible and stopped
	retired atomic.Bool   // the map names it no more; see retire.go
	conf    atomic.Pointer[confSeen]
	tenure  atomic.Pointer[Tenure] // nil unless it leads and the host has a journal
	// leadsAlone: it is the only member, and has applied the log that it was elected with; see awaitRead.
	leadsAlone atomic.Bool
	// outdated: its log is shorter than what the map knows as committed.
	outdated atomic.Bool
	// confirmed: it is known not to be older than the journal, rolledBack: to be older; see confirm.go.
	confirmed, rolledBack atomic.Bool
	// starting: the map does not say yet that the shard has existed, but will.
	starting atomic.Bool
	// importing is the map's Shard.Import.
	importing atomic.Pointer[ashlar.ID]
	// followed is what a leader knows of the others; nil until it has looked.
	followed atomic.Pointer[followed]
	// newestAt is when the state held all that was committed, as Host.uptime; zero
	// if that is not known.
	newestAt atomic.Int64
	// newestIn is the generation of the host's map at that time.
	newestIn atomic.Uint64
	// catchingUp: it has recently taken long to apply a commit index that the leader had told it.
	catchingUp atomic.Bool

	waiters struct {
		sync.Mutex
		byID map[ashlar.RequestID][]chan error
	}

	// disk is what the log writer has written; only it looks.
	disk struct {
		last, term, vote uint64
		// commit is what raft said last, and change the newest change of the
		// configuration in the log that is not known, on disk, to be committed.
		commit, change uint64
	}

	// lastMark, lastIndex (the end of its log) and votedOut are set when it is retired.
	lastMark  journal.Mark
	lastIndex uint64
	votedOut  bool

	// recv is the snapshot that is being received; see snapshot.go.
	recv receiver

	core replicaCore
}

// replicaCore is the part of a replica that only the core goroutine touches.
type replicaCore struct {
	node  *raft.RawNode
	store *logStore
	// voters is the map's list, preferred leader first; peers knows the host of
	// everyone who was ever in it.
	voters []topology.Replica
	peers  map[ashlar.ReplicaID]ashlar.HostID
	// leaving are those of the map that were replaced and may still vote; moved
	// orders the map's lists, and confMoved is the order of the one that the last
	// change of the configuration followed.
	leaving          []topology.Replica
	moved, confMoved ashlar.Epoch
	changing         bool   // the map waits for a change of the list
	committed        uint64 // as far as the map knows; see outdated.go
	survivor         bool   // the map tells it to continue alone; see survivor.go

	dirty bool
	term  uint64 // as of the last look
	lead  uint64
	// inherited is the end of the log that this replica was elected with; see commitKnown.
	inherited uint64

	props     []proposal
	newReads  []chan error
	reading   []readRound // on their way through the quorum, oldest first
	readsWait []readRound // confirmed, waiting for the applied index
	follow    follow
	rounds    roundTimes
	learn     learning

	quietLeader   quietLeader
	quietFollower quietFollower

	peersSeen // see marks.go
	// compared has the peers whose log was compared with this one; see forked.go.
	compared map[ashlar.ReplicaID]comparison

	birth     map[ashlar.ReplicaID]*wire.Birth
	frozen    freeze
	returning bool // has state, and asks the others whether it is the newest
	bornWith  []ashlar.ReplicaID
	ticks     int
	lonely    int // ticks without a leader
	leadTicks int // ticks as leader
	// transferStarted: this replica has started a leadership transfer, because the host stops.
	transferStarted bool

	staged *staged // handed to raft, not yet taken
	// followers are the other replicas, for as long as this one leads.
	followers map[uint64]*follower
}

// proposal is a transaction on its way into the log.
type proposal struct {
	id   ashlar.RequestID
	data []byte
}

// readRound is a set of readers that share one confirmation of leadership.
type readRound struct {
	seq, index uint64
	began      time.Duration // since the host was opened
	readers    []chan error
}

func (r *replica) String() string { return fmt.Sprintf("shard=%d replica=%d", r.shard, r.id) }

// notLeader is the answer of a replica that does not lead.
func (r *replica) notLeader() error {
	return &wire.NotLeader{Shard: r.shard, Hint: ashlar.HostID(r.lead.Load())}
}

// await registers a waiter for the answer to a transaction.
func (r *replica) await(id ashlar.RequestID) chan error {
	ch := make(chan error, 1)
	r.waiters.Lock()
	defer r.waiters.Unlock()
	r.waiters.byID[id] = append(r.waiters.byID[id], ch)
	return ch
}

// forget removes a waiter that gave up.
func (r *replica) forget(id ashlar.RequestID, ch chan error) {
	r.waiters.Lock()
	defer r.waiters.Unlock()
	list := r.waiters.byID[id]
	for i := range list {
		if list[i] == ch {
			list[i] = list[len(list)-1]
			list = list[:len(list)-1]
			break
		}
	}
	if len(list) == 0 {
		delete(r.waiters.byID, id)
	} else {
		r.waiters.byID[id] = list
	}
}

func (r *replica) awaited(id ashlar.RequestID) bool {
	r.waiters.Lock()
	defer r.waiters.Unlock()
	return len(r.waiters.byID[id]) > 0
}

// answer tells everybody who waits for the transaction.
func (r *replica) answer(id ashlar.RequestID, err error) {
	r.waiters.Lock()
	list := r.waiters.byID[id]
	delete(r.waiters.byID, id)
	r.waiters.Unlock()
	for _, ch := range list {
		ch <- err // room for one, and answered once
	}
}

// answerAll tells everybody who waits for any transaction.
func (r *replica) answerAll(err error) {
	r.waiters.Lock()
	all := r.waiters.byID
	r.waiters.byID = map[ashlar.RequestID][]chan error{}
	r.waiters.Unlock()
	for _, list := range all {
		for _, ch := range list {
			ch <- err
		}
	}
}

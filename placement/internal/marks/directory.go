package marks

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"time"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"
	"go.etcd.io/etcd/server/v3/storage/datadir"
	"go.etcd.io/etcd/server/v3/storage/mvcc"
	"go.etcd.io/etcd/server/v3/storage/schema"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"
)

// Directory is the data directory of an engine that is not running.
type Directory struct {
	// Mark has what the log and the store say, but nothing of the cluster map.
	Mark *Mark
	// Keys are the current keys of the store.
	Keys map[string]*mvccpb.KeyValue

	path     string
	snapshot *walpb.Snapshot // where the log begins
	state    *raftpb.HardState
	logEnd   uint64
	// appliedTerm is the Raft term of the entry Mark.Applied.
	appliedTerm uint64
}

// Read reads a directory without changing it. It fails for one that the engine could not open,
// such as a copy whose files are from different moments.
func Read(path string) (d *Directory, err error) {
	// Both libraries panic on some kinds of damage, and the store is mapped into memory.
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if r := recover(); r != nil {
			d, err = nil, fmt.Errorf("%v", r)
		}
	}()
	d = &Directory{path: path, Mark: &Mark{}}
	if err := d.readLog(); err != nil {
		return nil, fmt.Errorf("log: %w", err)
	}
	err = d.readStore(datadir.ToBackendFileName(path))
	if index := d.snapshot.GetIndex(); err == nil && d.Mark.Applied < index {
		// The member may have stopped while it installed the leader's snapshot.
		if d.readStore(filepath.Join(datadir.ToSnapDir(path), fmt.Sprintf("%016x.snap.db", index))) != nil || d.Mark.Applied < index {
			err = fmt.Errorf("it ends before entry %d, where the log begins", index)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("store: %w", err)
	}
	var terms []*mvccpb.KeyValue
	for key, kv := range d.Keys {
		if strings.HasPrefix(key, KeyTerms) {
			terms = append(terms, kv)
		}
	}
	d.Mark.Last, d.Mark.Commit = max(d.logEnd, d.Mark.Applied), max(d.state.GetCommit(), d.Mark.Applied)
	d.Mark.Terms, err = Terms(terms)
	return d, err
}

func (d *Directory) readLog() error {
	dir := datadir.ToWALDir(d.path)
	snapshots, err := wal.ValidSnapshotEntries(zap.NewNop(), dir)
	if err != nil {
		return err
	}
	d.snapshot = &walpb.Snapshot{}
	if len(snapshots) > 0 {
		d.snapshot = snapshots[len(snapshots)-1]
	}
	log, err := wal.OpenForRead(zap.NewNop(), dir, d.snapshot)
	if err != nil {
		return err
	}
	defer log.Close()
	header, state, entries, err := log.ReadAll()
	if err != nil {
		return err
	}
	ids := &etcdserverpb.Metadata{}
	err = proto.Unmarshal(header, ids)
	d.Mark.Id, d.state, d.logEnd = ids.GetNodeID(), state, d.snapshot.GetIndex()+uint64(len(entries))
	return err
}

// readStore accepts a missing or empty file: the engine then fills a new one from the log.
func (d *Directory) readStore(path string) error {
	d.Mark, d.Keys = &Mark{Id: d.Mark.Id}, map[string]*mvccpb.KeyValue{}
	if info, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) || err == nil && info.Size() == 0 {
		return nil
	}
	db, err := bbolt.Open(path, 0, &bbolt.Options{ReadOnly: true, Timeout: time.Second})
	if err != nil {
		return err
	}
	defer db.Close()
	return db.View(func(tx *bbolt.Tx) error {
		// All buckets are read here, because the engine reads them where a panic ends the process.
		err := tx.ForEach(func(name []byte, bucket *bbolt.Bucket) error {
			var previous []byte
			return bucket.ForEach(func(key, value []byte) error {
				if bytes.Compare(previous, key) >= 0 {
					return fmt.Errorf("the keys of bucket %q are out of order", name)
				}
				previous = key
				return d.readRecord(name, key, value)
			})
		})
		if err != nil {
			return err
		}
		for problem := range tx.Check() {
			err = problem
		}
		return err
	})
}

func (d *Directory) readRecord(bucket, key, value []byte) error {
	switch meta := bytes.Equal(bucket, schema.Meta.Name()); {
	case meta && bytes.Equal(key, schema.MetaConsistentIndexKeyName):
		d.Mark.Applied = binary.BigEndian.Uint64(value)
	case meta && bytes.Equal(key, schema.MetaTermKeyName):
		d.appliedTerm = binary.BigEndian.Uint64(value)
	case bytes.Equal(bucket, schema.Key.Name()): // in the order of their revisions
		kv := &mvccpb.KeyValue{}
		if err := proto.Unmarshal(value, kv); err != nil {
			return err
		}
		d.Mark.Revision, d.Keys[string(kv.Key)] = mvcc.BytesToRev(key).Main, kv
		if kv.CreateRevision == 0 { // a tombstone
			delete(d.Keys, string(kv.Key))
		}
	case bytes.Equal(bucket, schema.Members.Name()):
		member := &membership.Member{}
		if err := json.Unmarshal(value, member); err != nil {
			return err
		}
		d.Mark.Members = append(d.Mark.Members, MemberOf(member))
	case bytes.Equal(bucket, schema.MembersRemoved.Name()):
		id, err := types.IDFromString(string(key))
		d.Mark.Removed = append(d.Mark.Removed, uint64(id))
		return err
	}
	return nil
}

// MemberOf converts the engine's record of a member.
func MemberOf(known *membership.Member) *Member {
	member := &Member{Id: uint64(known.ID), Name: known.Name, Learner: known.IsLearner}
	if len(known.PeerURLs) > 0 {
		member.Peer = strings.Replace(known.PeerURLs[0], "https://", "http://", 1)
	}
	if len(known.ClientURLs) > 0 {
		member.Rpc = strings.TrimPrefix(known.ClientURLs[0], "http://")
	}
	return member
}

// AmendLog prepares the log for the engine's start.
//
// A log that ends before the store, because it was copied earlier, continues at the store's last
// entry. The engine would otherwise skip new entries as already applied. For a member that is
// to continue alone, all entries count as committed: the leader may have committed them without
// telling it, and the engine would drop them.
func (d *Directory) AmendLog(alone bool) error {
	short := d.logEnd < d.Mark.Applied
	if !short && (!alone || d.state.GetCommit() == d.logEnd) {
		return nil
	}
	dir := datadir.ToWALDir(d.path)
	wal.Repair(zap.NewNop(), dir) // cuts off a torn last record; ReadAll fails if that did not work
	log, err := wal.Open(zap.NewNop(), dir, d.snapshot)
	if err != nil {
		return err
	}
	if _, _, _, err = log.ReadAll(); err == nil && short {
		err = log.SaveSnapshot(&walpb.Snapshot{Index: &d.Mark.Applied, Term: &d.appliedTerm, ConfState: d.confState()})
	}
	if err == nil {
		state := &raftpb.HardState{Term: d.state.Term, Vote: d.state.Vote, Commit: &d.Mark.Last}
		if d.appliedTerm > state.GetTerm() {
			state.Term, state.Vote = &d.appliedTerm, nil
		}
		err = log.Save(state, nil)
	}
	return errors.Join(err, log.Close()) // Close flushes
}

func (d *Directory) confState() *raftpb.ConfState {
	conf := &raftpb.ConfState{}
	for _, member := range d.Mark.Members {
		if member.Learner {
			conf.Learners = append(conf.Learners, member.Id)
		} else {
			conf.Voters = append(conf.Voters, member.Id)
		}
	}
	return conf
}

// Package etcdprivate has every use of the embedded etcd's unexported names.
//
// Etcd does not export the state of its Raft node, which marks need. Nor can its timers be stopped, which
// wake an idle process more than 30 times a second. The tests fail if another version of etcd
// changes a name or its meaning. The package knows nothing of members or maps.
//
// Importing it slows down etcd's search for watchers that are behind, in the whole process. Whoever
// runs a server must call ResyncWatchers instead, as package placement does.
package etcdprivate

import (
	"reflect"
	"sync"
	"time"
	"unsafe"

	"go.etcd.io/etcd/server/v3/etcdserver"
	"go.etcd.io/etcd/server/v3/lease"
	"go.etcd.io/etcd/server/v3/storage/backend"
	"go.etcd.io/raft/v3"
)

// PollEvery is the interval of etcd's polls whose work its caller does.
const PollEvery = time.Minute

//go:linkname watchResyncPeriod go.etcd.io/etcd/server/v3/storage/mvcc.watchResyncPeriod
var watchResyncPeriod time.Duration

// defaultResyncPeriod stays zero if etcd has no such variable.
var defaultResyncPeriod time.Duration

func init() { defaultResyncPeriod, watchResyncPeriod = watchResyncPeriod, PollEvery }

//go:linkname syncWatchers go.etcd.io/etcd/server/v3/storage/mvcc.(*watchableStore).syncWatchers
func syncWatchers(store unsafe.Pointer) int

// ResyncWatchers sends events to the watchers that are behind, and returns how many still are. A watcher is
// behind if it began at an older revision, read too slowly, or a snapshot replaced the store.
// The store must be open.
func ResyncWatchers(srv *etcdserver.EtcdServer) (behind int) {
	return syncWatchers(reflect.ValueOf(srv.KV()).UnsafePointer())
}

// CommitStore writes what has been applied to the store's file, as etcd's batch timer does. It takes the
// lock that keeps a snapshot from replacing and closing the store meanwhile. The server must not have stopped.
func CommitStore(srv *etcdserver.EtcdServer) {
	fields := reflect.ValueOf(srv).Elem()
	mu := address[sync.RWMutex](fields, "bemu")
	mu.RLock()
	defer mu.RUnlock()
	field[backend.Backend](fields, "be").ForceCommit()
}

// StopLeaseTimer ends the loop that expires leases, so that none expires any more. Call it once, before
// the server stops.
func StopLeaseTimer(srv *etcdserver.EtcdServer) {
	// The loop ends on a value too. The server closes the channel when it stops.
	field[chan struct{}](lessorOf(srv), "stopC") <- struct{}{}
}

func lessorOf(srv *etcdserver.EtcdServer) reflect.Value {
	return reflect.ValueOf(field[lease.Lessor](reflect.ValueOf(srv).Elem(), "lessor")).Elem()
}

// Raft is the Raft node of a server. Its parts are set before the server starts, and are safe for concurrent use.
type Raft struct {
	Node    raft.Node
	Storage *raft.MemoryStorage
	// Ticker drives heartbeats and elections.
	Ticker *time.Ticker
}

// RaftOf returns the Raft node of a server.
func RaftOf(srv *etcdserver.EtcdServer) Raft {
	r := reflect.ValueOf(srv).Elem().FieldByName("r")
	return Raft{field[raft.Node](r, "Node"), field[*raft.MemoryStorage](r, "raftStorage"), field[*time.Ticker](r, "ticker")}
}

func field[T any](in reflect.Value, name string) T { return *address[T](in, name) }

// address panics if the name or the type of a field is wrong.
func address[T any](in reflect.Value, name string) *T {
	f := in.FieldByName(name)
	return reflect.NewAt(f.Type(), f.Addr().UnsafePointer()).Interface().(*T)
}

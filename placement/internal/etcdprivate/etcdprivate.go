// Package etcdprivate has the only use of the embedded etcd's unexported names.
//
// To recognize a member whose directory is an older copy, package marks needs the end of the Raft log and what
// each follower has acknowledged. Etcd exports neither, so this package reads two fields of its server by
// reflection. It changes nothing there. Its test fails if another version of etcd renames a field or changes its
// meaning. The package knows nothing of members or maps.
package etcdprivate

import (
	"reflect"

	"go.etcd.io/etcd/server/v3/etcdserver"
	"go.etcd.io/raft/v3"
)

// Raft is the Raft node of a server. Its parts are set before the server starts, and are safe for concurrent use.
type Raft struct {
	Node    raft.Node
	Storage *raft.MemoryStorage
}

// RaftOf returns the Raft node of a server.
func RaftOf(srv *etcdserver.EtcdServer) Raft {
	r := reflect.ValueOf(srv).Elem().FieldByName("r")
	return Raft{field[raft.Node](r, "Node"), field[*raft.MemoryStorage](r, "raftStorage")}
}

// field panics if the name or the type of a field is wrong.
func field[T any](in reflect.Value, name string) T {
	f := in.FieldByName(name)
	return *reflect.NewAt(f.Type(), f.Addr().UnsafePointer()).Interface().(*T)
}

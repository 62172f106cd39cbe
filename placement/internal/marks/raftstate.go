package marks

import (
	"go.etcd.io/etcd/server/v3/etcdserver"

	"ashlar/placement/internal/etcdprivate"
)

// ReadRaft fills in the log indexes of a running engine. For a leader it also sets Acknowledged.
func (m *Mark) ReadRaft(srv *etcdserver.EtcdServer) error {
	r := etcdprivate.RaftOf(srv)
	status := r.Node.Status()
	last, err := r.Storage.LastIndex()
	m.Last, m.Commit, m.Applied = last, min(status.GetCommit(), last), srv.AppliedIndex()
	m.Acknowledged = map[uint64]uint64{}
	for id, progress := range status.Progress {
		m.Acknowledged[id] = min(progress.Match, status.GetCommit()) // later entries may be dropped
	}
	return err
}

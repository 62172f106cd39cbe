package placement

import (
	"os"
	"path/filepath"
	"time"

	"go.etcd.io/etcd/server/v3/storage/datadir"

	"ashlar"
	"ashlar/placement/internal/marks"
)

// keepStore covers what a comparison of marks cannot prevent. A leader with another history may
// reach a running member first, after a network fault or because it runs a release without marks.
// Its snapshot then replaces the store's file. So a member without a leader holds a hard link to
// that file, until it has caught up and knows that its history has continued.
//
// Before is the mark of a store that was linked before the engine started, or nil.
func (m *Member) keepStore(before *marks.Mark) {
	if before != nil {
		m.keepIfReplaced(before)
	}
	pause := func() time.Duration {
		if m.leadsAlone() { // it must grow, and then miss the others for an election timeout, to be without a leader
			return compareEvery
		}
		return compareSoon
	}
	for ; m.ctx.Err() == nil; ashlar.Sleep(m.ctx, ashlar.PollPause(m.ctx, pause())) {
		if m.Leader() != "" || m.recovering.Load() {
			continue
		}
		if before, err := m.mark(m.ctx); err == nil {
			m.linkStore()
			m.keepIfReplaced(before)
		}
	}
}

// leadsAlone reports whether this member leads a quorum that has no other, not even one that is joining.
func (m *Member) leadsAlone() bool {
	srv := m.etcd.Server
	return srv.Leader() == srv.MemberID() && len(srv.Cluster().Members()) == 1
}

func (m *Member) storeFile() string { return datadir.ToBackendFileName(engineDir(&m.cfg)) }

func (m *Member) storeLink() string { return filepath.Join(memberDir(&m.cfg), "db-without-leader") }

func (m *Member) linkStore() {
	m.dropUncomparedLink()
	if err := os.Link(m.storeFile(), m.storeLink()); err != nil {
		m.log.Debug("the store has no second link", "error", err)
	}
}

// dropUncomparedLink removes a link that is left from a member which ended before it had caught up.
// If the store has been replaced since, the link may be the last copy of another history, and is kept.
func (m *Member) dropUncomparedLink() {
	linked, err := os.Stat(m.storeLink())
	if err != nil {
		return
	}
	if store, err := os.Stat(m.storeFile()); err == nil && os.SameFile(linked, store) {
		_ = os.Remove(m.storeLink()) // if it stays, it is the link that is wanted
		return
	}
	kept := keptName(filepath.Join(engineDir(&m.cfg), "db"), "earlier")
	m.log.Info("an earlier store of this member is kept", "kept", kept, "error", ashlar.RenameFile(m.storeLink(), kept))
}

// keepIfReplaced waits until the member has caught up. It then removes the link, or gives it a lasting name.
func (m *Member) keepIfReplaced(before *marks.Mark) {
	for m.Leader() == "" || m.barrier(m.ctx) != nil {
		if ashlar.Sleep(m.ctx, compareSoon) != nil {
			break
		}
	}
	after, err := m.mark(m.ctx)
	for err != nil && ashlar.Sleep(m.ctx, compareSoon) == nil {
		after, err = m.mark(m.ctx)
	}
	if err != nil {
		m.dropUncomparedLink()
		return
	}
	if marks.SameHistory(before, after) {
		_ = os.Remove(m.storeLink()) // the next round handles one that is left
		return
	}
	kept := keptName(filepath.Join(engineDir(&m.cfg), "db"), "replaced")
	m.log.Warn("the leader has replaced this member's store with another history, and the former store is kept",
		"epoch", before.Epoch, "kept", kept, "error", ashlar.RenameFile(m.storeLink(), kept))
}

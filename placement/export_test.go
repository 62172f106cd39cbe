package placement

import (
	"context"

	"go.etcd.io/etcd/client/pkg/v3/types"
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

// KnowNoChanges makes the member answer as one of the first release does.
func (c *Config) KnowNoChanges() { c.wholeMax = -1 }

// HasChange reports whether the member's store has a map that is not whole.
func (m *Member) HasChange(ctx context.Context) (bool, error) {
	got, err := m.cli.Get(ctx, keyChange)
	return err == nil && got.Count > 0, err
}

// PeerURLs are where the quorum has its members.
func (m *Member) PeerURLs() (all []string) {
	for _, member := range m.etcd.Server.Cluster().Members() {
		all = append(all, member.PeerURLs...)
	}
	return all
}

package placement

import (
	"context"
	"fmt"
	"time"

	"ashlar"
	"ashlar/placement/state"
	"ashlar/placement/wire"
)

// revoke carries out a RemoveHostRequest that names a certificate instead of a host.
func (s *scheduler) revoke(ctx context.Context, record *command, r *wire.Revocation) (*wire.RemoveHostReply, error) {
	role, err := wire.ParseRole(r.GetRole())
	if err != nil || role == wire.RolePlacement || r.GetName() == "" {
		return nil, ashlar.E("placement: revoke", r.GetName(), ashlar.Invalid,
			fmt.Errorf("role %q: want a name and the role storage, gateway or operator; a placement member has the CA's key, so replace the CA", r.GetRole()))
	}
	epoch, err := s.obeyOperator(ctx, record, r.GetName(), fmt.Sprintf("the %s certificate is revoked", role), func(m *state.Machine) error {
		m.Revoke(time.Now(), string(role), r.GetName())
		return nil
	})
	return &wire.RemoveHostReply{Epoch: uint64(epoch), Revoked: true}, err
}

// revokedUntil returns the time of the last revocation of a name, zero if there was none.
func (m *Member) revokedUntil(role wire.Role, name string) time.Time {
	if current := m.Map(); current != nil {
		for _, r := range current.Revoked {
			if r.Role == string(role) && r.Name == name {
				return r.Until
			}
		}
	}
	return time.Time{}
}

// noteCertificate puts the name in the sender's certificate into a heartbeat. Only a member
// that forwards one is trusted to have done that.
func noteCertificate(ctx context.Context, req *wire.HeartbeatRequest) {
	var who wire.Subject
	if conn := wire.Caller(ctx); conn != nil {
		who, _ = wire.SubjectOf(conn.PeerCertificates[0]) // the rules have checked it
	}
	if who.Role != wire.RolePlacement {
		req.Certified = who.Name
	}
}

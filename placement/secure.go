package placement

import (
	"context"
	"crypto/x509"
	"errors"
	"maps"
	"time"

	"google.golang.org/grpc"

	"ashlar"
	"ashlar/placement/pki"
	"ashlar/placement/wire"
)

// rules list the roles that may make each call. Members forward calls to their leader, so they may
// make all of them.
var rules = func() wire.Rules {
	r := wire.Rules{
		"Heartbeat": {wire.RoleStorage, wire.RolePlacement},
		"Join":      {wire.RolePlacement},
		"Enroll":    {wire.RoleJoiner},
	}
	for _, call := range []string{"Hosts", "History"} { // for the console
		r[call] = []wire.Role{wire.RoleGateway, wire.RoleOperator, wire.RolePlacement}
	}
	for _, call := range []string{"Watch", "Status", "Ping", "Renew"} {
		r[call] = wire.Roles
	}
	for _, call := range []string{"MoveReplica", "Shards", "Restore", "Replace", "DoubleGroups", "Plan", "Apply", "Drain", "RemoveHost", "Moves", "SetMoves"} {
		r[call] = []wire.Role{wire.RoleOperator, wire.RolePlacement}
	}
	return r
}()

// allRules adds the maintenance service, whose calls are commands of operators.
func allRules() wire.Rules {
	all := maps.Clone(rules)
	for _, call := range wire.Maintenance_ServiceDesc.Methods {
		all[call.MethodName] = []wire.Role{wire.RoleOperator, wire.RolePlacement}
	}
	all["BeginPartitionMoves"] = append(all["BeginPartitionMoves"], wire.RoleGateway)
	all["RecordFormats"] = []wire.Role{wire.RoleGateway, wire.RoleOperator, wire.RolePlacement}
	all["SetDiskKeys"] = []wire.Role{wire.RoleGateway, wire.RolePlacement}
	all["ClearDisk"] = []wire.Role{wire.RoleOperator, wire.RolePlacement}
	all["SetScrub"] = []wire.Role{wire.RoleOperator, wire.RolePlacement}
	all["Members"], all["JoinServer"] = wire.Roles, []wire.Role{wire.RoleJoiner}
	all["AddMember"], all["RemoveMember"] = []wire.Role{wire.RoleOperator}, []wire.Role{wire.RoleOperator}
	all["ReadMark"] = []wire.Role{wire.RolePlacement}
	for _, call := range wire.Alerts_ServiceDesc.Methods {
		all[call.MethodName] = []wire.Role{wire.RoleOperator, wire.RolePlacement}
	}
	all["ShareAlerts"], all["RelayAlert"] = []wire.Role{wire.RolePlacement}, []wire.Role{wire.RolePlacement}
	all["CollectAudit"] = []wire.Role{wire.RoleGateway} // an operator could drop the records of its own commands
	return all
}

// secure returns the options that make the gRPC server enforce the rules.
func (m *Member) secure() []grpc.ServerOption {
	if m.cfg.identity != nil {
		m.cfg.identity.Renews = true
		m.cfg.identity.Joiner = func(key [32]byte) bool {
			_, err := pki.Offered(m.cfg.TLSDir, key, time.Now())
			if err != nil {
				_, err = pki.Invited(m.cfg.TLSDir, key, time.Now())
			}
			return err == nil
		}
	}
	return m.cfg.identity.ServerOptions(allRules())
}

func (m *Member) openCA() (*pki.Authority, error) {
	if m.cfg.identity == nil {
		return nil, ashlar.E("placement: certificates", m.cfg.Name, ashlar.Denied, errors.New("this member has no certificates: follow \"Enable TLS in a running cluster\" in docs/tasks/security.md"))
	}
	return pki.OpenAuthority(m.cfg.TLSDir)
}

// Enroll exchanges a token for a certificate, once. It needs no quorum, because the first members of a
// cluster get their certificates this way.
func (s *service) Enroll(ctx context.Context, req *wire.EnrollRequest) (*wire.CertificateReply, error) {
	state := wire.Caller(ctx)
	if state == nil {
		return nil, wire.Refuse(ashlar.Denied, "a certificate is given over TLS only")
	}
	ca, err := s.m.openCA()
	if err != nil {
		return nil, wire.Status(err)
	}
	key := wire.KeySum(state.PeerCertificates[0])
	role, err := pki.Offered(s.m.cfg.TLSDir, key, time.Now())
	if err != nil {
		return nil, wire.Status(err)
	}
	reply, err := s.m.certify(ca, role, req.GetName(), req.GetRequest())
	if err == nil {
		err = pki.Use(s.m.cfg.TLSDir, key)
	}
	if err != nil {
		return nil, wire.Status(err)
	}
	s.m.log.Info("a server joined with a token and got its certificate", "role", string(role), "name", req.GetName())
	return reply, nil
}

// certify signs the certificate request of a newcomer. A placement member gets the CA's key too.
func (m *Member) certify(ca *pki.Authority, role wire.Role, name string, request []byte) (*wire.CertificateReply, error) {
	asked, err := x509.ParseCertificateRequest(request)
	if err == nil {
		err = asked.CheckSignature()
	}
	if err != nil {
		return nil, ashlar.E("placement: enroll", name, ashlar.Invalid, err)
	}
	reply := &wire.CertificateReply{Authorities: ca.Certificates()}
	reply.Certificate, err = ca.Enroll(asked.PublicKey, role, name, m.revokedUntil(role, name), time.Now())
	if err == nil && role == wire.RolePlacement {
		reply.AuthorityKey, err = ca.Key()
	}
	return reply, err
}

// keepCertificate renews the member's own certificate: it has the CA's key.
func (m *Member) keepCertificate() {
	m.cfg.identity.Keep(m.ctx, func(context.Context) (*wire.CertificateReply, error) {
		ca, err := m.openCA()
		if err != nil {
			return nil, err
		}
		cert, err := ca.Sign(m.cfg.identity.Certificate().PublicKey, wire.RolePlacement, m.cfg.identity.Self().Name, time.Now(), pki.Life)
		return &wire.CertificateReply{Certificate: cert, Authorities: ca.Certificates()}, err
	})
}

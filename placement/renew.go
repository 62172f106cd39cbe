package placement

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"time"

	"ashlar"
	"ashlar/placement/pki"
	"ashlar/placement/wire"
)

// openIdentity reads the member's certificate. One that expired while the member was off is
// renewed first: the member has the CA's key.
func (m *Member) openIdentity() (err error) {
	dir, now := m.cfg.TLSDir, time.Now()
	if dir != "" {
		if err := m.reviveCertificate(now); err != nil { // OpenIdentity says whether that matters
			m.log.Warn("the certificate could not be checked for renewal", "dir", dir, "error", err)
		}
	}
	m.cfg.identity, err = wire.OpenIdentity(dir, m.cfg.TLSMode, wire.RolePlacement, m.log)
	m.maps.identity = m.cfg.identity
	return err
}

func (m *Member) reviveCertificate(now time.Time) error {
	renewed, err := pki.ReviveMember(m.cfg.TLSDir, now)
	if renewed {
		m.log.Info("the certificate was not valid at the start, and the member has renewed it", "dir", m.cfg.TLSDir)
	}
	return err
}

// countDays records the days on which the member runs; see pki.GraceDays.
func (m *Member) countDays() {
	if m.cfg.identity == nil {
		return
	}
	tick := time.NewTicker(time.Hour)
	defer tick.Stop()
	for {
		if err := pki.NoteRunning(m.cfg.TLSDir, time.Now(), time.Now()); err != nil {
			m.log.Warn("the day could not be recorded for the renewal of expired certificates", "dir", m.cfg.TLSDir, "error", err)
		}
		select {
		case <-tick.C:
		case <-m.ctx.Done():
			return
		}
	}
}

// Renew renews the certificate that the caller has presented, for the same key and name.
func (s *service) Renew(ctx context.Context, _ *wire.RenewRequest) (*wire.CertificateReply, error) {
	state := wire.Caller(ctx)
	if state == nil {
		return nil, wire.Refuse(ashlar.Denied, "a certificate is renewed over TLS only")
	}
	ca, err := s.m.openCA()
	if err != nil {
		return nil, wire.Status(err)
	}
	cert, now := state.PeerCertificates[0], time.Now()
	if err := s.m.mayRenew(cert, wire.ForRenewal(state) && now.After(cert.NotAfter), now); err != nil {
		return nil, wire.Status(err)
	}
	text, err := ca.Renew(cert, now)
	return &wire.CertificateReply{Certificate: text, Authorities: ca.Certificates()}, wire.Status(err)
}

// mayRenew rejects a revoked certificate, and one that expired too long ago. A member with an
// outdated map does no harm here: the revocation covers the renewed certificate too.
func (m *Member) mayRenew(cert *x509.Certificate, expired bool, now time.Time) error {
	const op = "placement: renew"
	current := m.Map()
	if current != nil {
		if err := wire.CheckRevoked(current.Revoked, cert); err != nil {
			return ashlar.E(op, "", ashlar.Denied, err)
		}
	}
	if !expired {
		return nil
	}
	if current == nil {
		return ashlar.E(op, "", ashlar.Unavailable, errors.New("the member has no cluster map yet: start a majority of the placement members"))
	}
	since, err := pki.RenewableSince(m.cfg.TLSDir, now)
	if err != nil {
		return ashlar.E(op, "", ashlar.Unavailable, err)
	}
	who, err := wire.SubjectOf(cert)
	if err != nil {
		return ashlar.E(op, "", ashlar.Denied, err)
	}
	if cert.NotAfter.Before(since) {
		return ashlar.E(op, "", ashlar.Denied, fmt.Errorf("the certificate of %q expired on %s, and the cluster has run for more than %d days since: "+
			"run `ashlar cert token --role %s` on a placement member, and `ashlar cert join --replace` here",
			cert.Subject.CommonName, cert.NotAfter.UTC().Format(time.DateOnly), pki.GraceDays, who.Role))
	}
	return nil
}

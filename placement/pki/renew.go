package pki

import (
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"
	"time"

	"ashlar"
	"ashlar/placement/wire"
)

// Renew signs the successor of a certificate, in PEM. It has the same key, subject and time of first
// issue, so a revocation covers both. A certificate of another CA is Denied.
func (a *Authority) Renew(cert *x509.Certificate, now time.Time) ([]byte, error) {
	who, err := wire.SubjectOf(cert)
	if err == nil && !a.Signed(cert) {
		err = errors.New("the certificate is from a CA that has been replaced: join again with a token from `ashlar cert token`")
	}
	if err != nil {
		return nil, ashlar.E("placement: renew", "", ashlar.Denied, err)
	}
	return a.sign(cert.PublicKey, who.Role, who.Name, wire.FirstIssued(cert), now, Life)
}

// Enroll signs the first certificate of a server, in PEM. It counts as issued after the given
// time, which is that of the name's last revocation, even if this machine's clock is behind.
func (a *Authority) Enroll(public any, role wire.Role, name string, after, now time.Time) ([]byte, error) {
	first := now
	if !first.After(after) {
		first = after.Add(time.Nanosecond)
	}
	return a.sign(public, role, name, first, now, Life)
}

// ReadCertificate reads the certificate of the identity in a directory.
func ReadCertificate(dir string) (*x509.Certificate, error) {
	text, err := os.ReadFile(filepath.Join(dir, wire.CertificateFile))
	if err != nil {
		return nil, err
	}
	certs, err := wire.ParseCertificates(text)
	if err != nil {
		return nil, err
	}
	return certs[0], nil
}

// Revive renews the certificate in a directory if it is not valid now, without the network. That
// includes one from the future, which a member signs while its clock is wrong. It reports whether it
// renewed. A clock from before the CA's creation changes nothing.
func (a *Authority) Revive(dir string, now time.Time) (bool, error) {
	cert, err := ReadCertificate(dir)
	if err != nil || now.Before(a.cert.NotBefore) || !now.Before(cert.NotBefore) && !now.After(cert.NotAfter) {
		return false, err
	}
	text, err := a.Renew(cert, now)
	if err == nil {
		err = ashlar.WriteFile(filepath.Join(dir, wire.CertificateFile), text, 0o644)
	}
	return err == nil, err
}

// ReviveMember is Revive for a placement member, with the CA in its own directory.
func ReviveMember(dir string, now time.Time) (bool, error) {
	cert, err := ReadCertificate(dir)
	if err != nil {
		return false, err
	}
	// A running member would have renewed by now, so it was off. An older release did not
	// record since when; the member ran at least on the day of the certificate's issue.
	if life := cert.NotAfter.Sub(cert.NotBefore); now.Sub(cert.NotBefore) > life*2/3 {
		err = NoteRunning(dir, cert.NotBefore, now)
	}
	a, failed := OpenAuthority(dir)
	if failed != nil {
		return false, failed
	}
	renewed, failed := a.Revive(dir, now)
	return renewed, errors.Join(err, failed)
}

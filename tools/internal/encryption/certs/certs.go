// Package certs creates, obtains and renews the certificates of this server for internal TLS, and
// prints that of the CA for HTTPS.
//
// It finds a service's name and directory in its configuration file, and gives the files to the
// service's user. Package pki signs them and defines the tokens. The cert commands call this
// package; services and setup obtain their certificates without it.
package certs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"ashlar"
	placement "ashlar/placement/client"
	"ashlar/placement/pki"
	"ashlar/placement/wire"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/config/fileaccess"
)

const (
	tokenLifeMax = 30 * 24 * time.Hour
	// joinMax bounds the call to the member.
	joinMax = 30 * time.Second
)

// Init creates the CA, and the certificates of this placement member and of the operator.
func (o Options) Init(out io.Writer, operator string) error {
	s, err := o.service(wire.RolePlacement)
	if err != nil {
		return err
	}
	if s.path == "" {
		return exit.Errorf(exit.Usage, "there is no %s/placement.toml: write it first, or name it with --config", connect.ConfigDir)
	}
	if _, err := os.Stat(filepath.Join(operator, wire.CertificateFile)); err == nil {
		return exit.Errorf(exit.Rejected, "%s has a certificate already: rename it, or name another directory with --operator-dir", operator)
	}
	now := time.Now()
	ca, err := pki.NewAuthority(s.Cluster, now)
	if err != nil {
		return err
	}
	files, err := ca.Issue(wire.RolePlacement, s.Name, now, pki.Life)
	if err != nil {
		return err
	}
	if err := s.keep(out, files, wire.RolePlacement, false); err != nil {
		return err
	}
	if files, err = ca.Issue(wire.RoleOperator, "admin", now, pki.Life); err != nil {
		return err
	}
	return service{TLSDir: operator}.keep(out, files, wire.RoleOperator, false)
}

// Token prints a command line with a new token.
func (o Options) Token(out, notes io.Writer, role string, life time.Duration) error {
	r, err := wire.ParseRole(role)
	if err != nil || life <= 0 || life > tokenLifeMax {
		return exit.With(exit.Usage, errors.Join(err, fmt.Errorf("want --role placement, storage, gateway or operator, and --life up to %v", tokenLifeMax)))
	}
	s, err := o.service(wire.RolePlacement)
	if err != nil {
		return err
	}
	ca, err := pki.OpenAuthority(s.TLSDir)
	if err != nil {
		return err
	}
	now := time.Now()
	token := pki.NewToken(ca.Certificate(), r)
	if err := errors.Join(pki.Forget(s.TLSDir, now), token.Offer(s.TLSDir, now.Add(life)), fileaccess.Own(s.TLSDir, places[wire.RolePlacement].user)); err != nil {
		return err
	}
	addr := cmp.Or(s.RPC[s.Name], "ADDRESS")
	_, err = fmt.Fprintf(out, "ashlar cert join %s %s\n", token, addr)
	fmt.Fprintf(notes, "Run this on the new server within %v. It works once, while this placement member runs with its certificate.\n", life)
	return err
}

// Join obtains a certificate from the member that created a token.
func (o Options) Join(ctx context.Context, out io.Writer, tokenText, member string, replace bool) error {
	token, err := pki.ParseToken(tokenText)
	if err != nil {
		return exit.With(exit.Usage, err)
	}
	s, err := o.service(token.Role)
	if err != nil {
		return err
	}
	if _, err := os.Stat(filepath.Join(s.TLSDir, wire.CertificateFile)); err == nil && !replace {
		return exit.Errorf(exit.Rejected, "%s has a certificate already: --replace obtains a new one, and the token was not used", s.TLSDir)
	}
	ctx, cancel := context.WithTimeout(ctx, joinMax)
	defer cancel()
	files, err := placement.Join(ctx, member, token, s.Name)
	if err != nil {
		return exit.RejectedIf(err, ashlar.Denied)
	}
	return s.keep(out, files, token.Role, replace)
}

// Renew renews this server's certificate of a role.
func (o Options) Renew(ctx context.Context, out io.Writer, role string) error {
	r, err := wire.ParseRole(role)
	if err != nil {
		return exit.With(exit.Usage, err)
	}
	s, err := o.service(r)
	if err != nil {
		return err
	}
	revived := false
	if r == wire.RolePlacement { // no member may be running; if this fails, the others are asked
		revived, _ = pki.ReviveMember(s.TLSDir, time.Now())
	}
	id, err := wire.OpenRenewable(s.TLSDir, "", r, nil)
	if err == nil && !revived {
		err = connect.Renew(ctx, slices.AppendSeq(s.Members, maps.Values(s.RPC)), id)
	}
	if id != nil {
		err = errors.Join(err, fileaccess.Own(s.TLSDir, places[r].user))
	}
	if err != nil {
		return err
	}
	_, until := id.Valid()
	_, err = fmt.Fprintf(out, "%s is good until %s.\n", id.Self(), until.Format(time.DateOnly))
	return err
}

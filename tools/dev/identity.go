package dev

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"ashlar"
	placeclient "ashlar/placement/client"
	"ashlar/placement/health"
	"ashlar/placement/pki"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
	"ashlar/systemd/metrics"
)

// identityRoot is where a cluster that was started with TLSInside has its certificates: one
// directory for each service, and one for the operator.
func identityRoot(dir string) string { return filepath.Join(dir, "tls") }

const operatorName, collectorName = "operator", "dev"

// OperatorDir is where the dev cluster in a directory has the operator's certificate; empty
// if its internal traffic is unencrypted.
func OperatorDir(dir string) string {
	at := filepath.Join(identityRoot(dir), operatorName)
	if _, err := os.Stat(at); err != nil {
		return ""
	}
	return at
}

// usesTLS reports whether the services have certificates. Once they have, they always use them.
func (c *Config) usesTLS() bool {
	_, err := os.Stat(identityRoot(c.Dir))
	return c.TLSInside || !errors.Is(err, fs.ErrNotExist)
}

// tlsOff is the line that lets a service start without a certificate.
const tlsOff = `tls-mode = "off"`

// isRecent is false for an Options.Program of version 6 or earlier, which rejects that line and other new keys.
func isRecent(ctx context.Context, program string) bool {
	if program == "" {
		return true
	}
	help, _ := exec.CommandContext(ctx, program, "daemon", "--help").Output() // its start reports a failure
	return strings.Contains(string(help), tlsOff)
}

// identityDir returns the directory of a service's certificate, which is made when it is
// first asked for; empty if internal traffic is unencrypted.
func (c *Config) identityDir(role wire.Role, name string) (string, error) {
	if !c.usesTLS() {
		return "", nil
	}
	root := identityRoot(c.Dir)
	const keeper = "authority"
	authority, err := pki.OpenAuthority(filepath.Join(root, keeper))
	if ashlar.Is(err, ashlar.NotFound) {
		if authority, err = pki.NewAuthority("ashlar-dev", time.Now()); err == nil {
			err = issue(authority, filepath.Join(root, keeper), wire.RolePlacement, keeper)
		}
	}
	if err != nil {
		return "", err
	}
	dir := filepath.Join(root, name)
	if _, err := os.Stat(dir); err == nil {
		if role == wire.RoleOperator || name == collectorName { // no service renews these
			_, err = authority.Revive(dir, time.Now())
		}
		return dir, err
	}
	return dir, issue(authority, dir, role, name)
}

func issue(authority *pki.Authority, dir string, role wire.Role, name string) error {
	files, err := authority.Issue(role, name, time.Now(), pki.Life)
	if err != nil {
		return fmt.Errorf("certificate of %s: %w", name, err)
	}
	return files.Save(dir, false)
}

// operator returns the identity with which the dev cluster itself calls its services.
func (c *Config) operator() (*wire.Identity, error) {
	dir, err := c.identityDir(wire.RoleOperator, operatorName)
	if err != nil {
		return nil, err
	}
	return wire.OpenIdentity(dir, "", wire.RoleOperator, nil)
}

// auditCollector connects with the role gateway, which alone may take audit records from the quorum.
// While it follows the map, the status has the gateway in this process.
func (c *Config) auditCollector(members []string, version string) (*placeclient.Client, error) {
	dir, err := c.identityDir(wire.RoleGateway, collectorName)
	if err != nil {
		return nil, err
	}
	identity, err := wire.OpenIdentity(dir, "", wire.RoleGateway, nil)
	if err != nil {
		return nil, err
	}
	self := health.Service{Role: string(wire.RoleGateway), Name: collectorName, Version: metrics.Release(version)}
	return placeclient.New(placeclient.Config{Members: members, Identity: identity, Service: self})
}

// gatewayQuorum is the quorum for the gateway in this process, which otherwise calls as the operator.
type gatewayQuorum struct {
	*placeclient.Client
	collector *placeclient.Client
}

func (q gatewayQuorum) CollectAudit(ctx context.Context, collected []string) ([][]byte, error) {
	return q.collector.CollectAudit(ctx, collected)
}

// readmit discards the revoked certificates of hosts, so that they get new ones: a dev cluster
// always starts with all hosts of its layout, also with those that were removed.
func (c *Config) readmit(ctx context.Context, place *placeclient.Client, hosts []hostSpec) error {
	if OperatorDir(c.Dir) == "" {
		return nil
	}
	m, err := place.Wait(ctx, func(m *topology.Map) bool { return m != nil })
	if err != nil {
		return err
	}
	for _, h := range hosts {
		dir := filepath.Join(identityRoot(c.Dir), h.Name)
		if cert, err := pki.ReadCertificate(dir); err == nil && wire.CheckRevoked(m.Revoked, cert) != nil {
			if err := os.RemoveAll(dir); err != nil {
				return err
			}
		}
	}
	return nil
}

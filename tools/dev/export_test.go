package dev

import (
	"syscall"

	"ashlar/daemon"
	"ashlar/placement/wire"
	"ashlar/s3gw/iam"
)

type Target = target

const (
	OperatorName = operatorName
	PollEvery    = pollEvery
)

var (
	AwaitS3 = awaitS3
	AllUp   = allUp
)

func (c Config) ReadAccounts() ([]iam.AccountConfig, error) { return c.readAccounts() }

func (c Config) Certificate() (certFile, keyFile string, err error) { return c.certificate() }

func (c Config) IdentityDir(role wire.Role, name string) (string, error) {
	return c.identityDir(role, name)
}

func (c Config) HostConfig() daemon.Config { return hostConfig(&c, hostSpec{}, nil, "", "") }

func (c *Cluster) Host(name string) *daemon.Host {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.hosts[name]
}

func (p *Processes) Terminate(name string) bool { return p.super.signal(name, syscall.SIGTERM) }

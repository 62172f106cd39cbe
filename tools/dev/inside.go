package dev

import (
	"ashlar/daemon/client"
	placeclient "ashlar/placement/client"
	"ashlar/tools/dev/internal/devspec"
	"ashlar/tools/network"
)

// Layout returns the hosts and their disks.
func (c Config) Layout() []devspec.Host { return c.layout() }

// HostDir returns the directory with the state and the disk files of a host.
func (c Config) HostDir(name string) string { return c.hostDir(name) }

// FaultDir returns the directory with a file for each disk that was killed.
func (c Config) FaultDir() string { return c.faultDir() }

// Placement returns the client that follows the cluster map.
func (c *base) Placement() *placeclient.Client { return c.place }

// Registry returns the connections to the hosts.
func (c *Cluster) Registry() *client.Hosts { return c.registry }

// Network returns the network of the processes, or nil without Options.Isolate.
func (p *Processes) Network() *network.Network { return p.net }

// StopProcess kills a process and, unlike Kill, keeps it down until StartProcess.
func (p *Processes) StopProcess(name string) error { return p.super.kill(name) }

// StartProcess starts a process unless it is running.
func (p *Processes) StartProcess(name string) error { return p.super.start(name) }

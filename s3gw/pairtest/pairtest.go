// Package pairtest lets rigs outside s3gw run a pair of sites without gateways.
//
// The simulation keeps a standby with the product's own service, which Go's rule
// for internal packages keeps it from importing. This package only forwards: it
// has no logic, and the binary does not link it.
package pairtest

import (
	"ashlar/s3gw/internal/standby/sitesync"
	"ashlar/s3gw/internal/standby/writegate"
)

// The types of package sitesync.
type (
	Config  = sitesync.Config
	Peer    = sitesync.Peer
	Service = sitesync.Service
)

// New is sitesync.New.
func New(c Config) *Service { return sitesync.New(c) }

// ObjectLogPrefix returns the prefix of the rows in which a primary logs the changes of objects.
func ObjectLogPrefix() []byte { return writegate.Key(writegate.SortLog, byte(writegate.Objects)) }

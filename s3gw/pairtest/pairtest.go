// Package pairtest lets rigs outside s3gw run a pair of sites without gateways.
//
// The simulation keeps a standby with the product's own service, which Go's rule
// for internal packages keeps it from importing. This package only forwards: it
// has no logic, and the binary does not link it.
package pairtest

import (
	"ashlar/s3gw/internal/gate"
	"ashlar/s3gw/internal/pair"
)

// The types of package pair.
type (
	Config  = pair.Config
	Peer    = pair.Peer
	Service = pair.Service
)

// New is pair.New.
func New(c Config) *Service { return pair.New(c) }

// ObjectLogPrefix returns the prefix of the rows in which a primary logs the changes of objects.
func ObjectLogPrefix() []byte { return gate.Key(gate.SortLog, byte(gate.Objects)) }

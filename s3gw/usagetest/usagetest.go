// Package usagetest lets rigs outside s3gw enforce the quotas of accounts without a gateway.
//
// The simulation measures buckets with the product's own meter, which Go's rule
// for internal packages keeps it from importing. This package only forwards: it
// has no logic, and the binary does not link it.
package usagetest

import "ashlar/s3gw/internal/limits/usage"

// The types of package usage.
type (
	Config = usage.Config
	Meter  = usage.Meter
)

// New is usage.New.
func New(c Config) *Meter { return usage.New(c) }

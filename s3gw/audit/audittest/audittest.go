// Package audittest lets rigs outside s3gw run the audit log without a gateway.
//
// The simulation chains and archives records with the product's own job, which
// Go's rule for internal packages keeps it from importing. This package only
// forwards: it has no logic, and the binary does not link it.
package audittest

import "ashlar/s3gw/internal/audit/auditlog"

// The types of package auditlog.
type (
	Config = auditlog.Config
	Log    = auditlog.Log
)

// New is auditlog.New.
func New(c Config) *Log { return auditlog.New(c) }

// Package audittest lets rigs outside s3gw run the audit log without a gateway.
package audittest

import "ashlar/s3gw/internal/auditlog"

// The types of package auditlog.
type (
	Config = auditlog.Config
	Log    = auditlog.Log
)

// New is auditlog.New.
func New(c Config) *Log { return auditlog.New(c) }

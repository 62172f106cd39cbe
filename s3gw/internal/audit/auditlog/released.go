package auditlog

// These methods are released through console.AuditLog and package audittest.

import (
	"context"

	"ashlar"
	"ashlar/s3gw/audit"
)

// Begin is audit.Begin for a change that has no S3 request.
func (l *Log) Begin(ctx context.Context, r audit.Record) (context.Context, *audit.Change) {
	r.Request, r.Via = ashlar.NewID().String(), l.Gateway
	return audit.Begin(ctx, r)
}

// Configure is ChangeSettings for the change of ctx.
func (l *Log) Configure(ctx context.Context, edit func(*audit.Settings) error) error {
	return l.ChangeSettings(audit.Without(ctx), audit.ChangeOf(ctx), edit)
}

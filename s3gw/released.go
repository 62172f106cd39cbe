package s3gw

import (
	"context"

	"ashlar/s3gw/audit"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/store"
)

// contextForBackend adds the origin to ctx if the Backend is not a Store: it may wrap one, and its methods
// have no parameter for that. Auditing needs no such step, because Run, which opens the log, uses a Store.
func (s *Server) contextForBackend(ctx context.Context, origin *metadb.Origin) context.Context {
	if s.replicas != nil {
		return ctx
	}
	return store.WithOrigin(ctx, (*store.Origin)(origin))
}

// SetQuota implements console.Quotas.
func (q auditedQuotas) SetQuota(ctx context.Context, name string, quota store.Quota) error {
	return q.SetAuditedQuota(ctx, audit.ChangeOf(ctx), name, quota)
}

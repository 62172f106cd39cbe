package client

import (
	"context"

	"ashlar/placement/internal/auditpb"
)

// CollectAudit drops the audit records with the given request ids, and returns the oldest others
// as JSON. Asking again is safe.
func (c *Client) CollectAudit(ctx context.Context, collected []string) ([][]byte, error) {
	reply, _, err := hedge(ctx, c, "placement: collect audit records", 0, member.CollectAudit, &auditpb.CollectAuditRequest{Collected: collected})
	return reply.GetRecords(), err
}

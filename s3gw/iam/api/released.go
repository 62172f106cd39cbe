package api

import (
	"ashlar/s3gw/audit"
)

// changeInContext serves a caller outside this module, whose audit record is in the context of Answer, or
// in the one that Request.Audit returns.
func (q *query) changeInContext() *audit.Change {
	if q.Audit != nil {
		q.ctx = q.Audit(q.action.need(), q.values)
	}
	return audit.ChangeOf(q.ctx)
}

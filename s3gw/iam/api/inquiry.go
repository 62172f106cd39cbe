package api

import (
	"context"

	"ashlar/s3gw/s3"
)

// Authorize returns the error with which Answer would deny an IAM action, and runs nothing.
// name is that of the user, group, role or new policy. r needs no form.
func (s *Server) Authorize(ctx context.Context, r *Request, action, name, policyARN string) error {
	if r.action = actions[action]; r.action == nil || r.action.sts {
		return s3.E(s3.ValidationError, "IAM has no such action.")
	}
	q := &query{Server: s, directory: s.directory, Request: r, ctx: ctx, account: r.Sender.Account, values: map[string]string{"PolicyArn": policyARN}}
	if name != "" {
		for _, param := range []string{"UserName", "GroupName", "RoleName", "PolicyName", "Url", "OpenIDConnectProviderArn"} {
			q.values[param] = name
		}
	}
	return q.authorize()
}

package api

import (
	"context"
	"strconv"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/iam/session"
	"ashlar/s3gw/minioapi"
	"ashlar/s3gw/policy"
	"ashlar/s3gw/s3"
)

// AuthorizeMinIO returns the error with which Answer would deny an IAM action with these parameters,
// except that policies with MinIO's rules evaluate adminAction. r needs no form. The parameter
// PlannedPath is the path of a user or group that does not exist yet.
func (s *Server) AuthorizeMinIO(ctx context.Context, r Request, adminAction, action string, params map[string]string) error {
	r.action, r.Service = actions[action], "iam"
	if path := params["PlannedPath"]; path != "" {
		r.dryRun = &dryRun{path: path}
	}
	q := &query{Server: s, directory: s.directory, Request: &r, ctx: ctx, account: r.Sender.Account, values: params, atMinIO: adminAction}
	return q.authorize()
}

// selfSessionMax is MinIO's limit, in seconds.
const selfSessionMax = 365 * 24 * 3600

// assumeSelf is AssumeRole without a role: a session like that of GetSessionToken, which a policy can limit.
func assumeSelf(q *query, w *s3.Writer) error {
	who := q.Sender
	// A session has one scope, so its own would replace that of the key.
	if !who.Issued.IsZero() || who.ServiceAccount || who.Scope != nil {
		return s3.E(s3.AccessDenied, "AssumeRole without a role needs a user's own access key: not temporary credentials, a service account, or a key with a policy.")
	}
	seconds, err := q.number("DurationSeconds", directory.SessionSecondsDefault, directory.SessionSecondsMin, selfSessionMax)
	if err != nil {
		return err
	}
	q.atMinIO = policy.MinIOAssumeRole
	on := subject{arn: who.ARN, values: map[string][]string{"sts:durationseconds": {strconv.Itoa(seconds)}}}
	if who.Judge(q.question(who, "sts:AssumeRole", on)) == policy.Deny {
		return notAuthorized(who, "sts:AssumeRole", who.ARN)
	}
	claims := session.Claims{Sort: session.OfUser, Account: q.account.Canonical, Parent: q.AccessKey, ParentImported: who.KeyImported}
	if who.Kind == iam.Root {
		claims.Sort = session.OfRoot
	}
	if claims.Origin, err = q.directory.OriginOf(q.ctx, who, q.AccessKey); err != nil {
		return err
	}
	scope := q.get("Policy")
	if scope != "" {
		if scope, err = minioapi.StoredPolicy([]byte(scope)); err != nil {
			return err
		}
	}
	if err := q.directory.Scope(q.ctx, q.account, &claims, scope, q.list("PolicyArns.member.", ".arn")); err != nil {
		return err
	}
	if err := q.mint(w, claims, seconds); err != nil {
		return err
	}
	w.Open("AssumedRoleUser")
	w.Text("Arn", who.ARN)
	w.Text("AssumedRoleId", who.ID)
	w.Close("AssumedRoleUser")
	return nil
}

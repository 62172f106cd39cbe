package s3gw

import (
	"context"
	"slices"
	"strings"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/internal/audit/auditexport"
	"ashlar/s3gw/internal/audit/auditlog"
	"ashlar/s3gw/policy"
	"ashlar/s3gw/store"
)

// An audit bucket has the records of all accounts, so its protection must not depend on how
// somebody has worded a policy. This file decides what a request needs there beyond its ordinary
// permissions. The authorizer applies it to every action, so no route can avoid it. The log itself
// writes to the store directly.

const (
	getAuditLogAction    = "ashlar:GetAuditLog"
	manageAuditLogAction = "ashlar:ManageAuditLog"
)

// auditNeed is what an action needs in an audit bucket.
type auditNeed struct {
	// permissions are all needed. Without any, nobody is allowed.
	permissions []string
	// reason explains a denial.
	reason string
}

var (
	auditRead = auditNeed{[]string{getAuditLogAction},
		"Reading an audit bucket needs a policy that allows " + getAuditLogAction + " by name, and the ordinary S3 permission."}
	auditManage = auditNeed{[]string{manageAuditLogAction},
		"Changing an audit bucket needs a policy that allows " + manageAuditLogAction + " by name, and the ordinary S3 permission."}
	auditExport = auditNeed{[]string{getAuditLogAction, manageAuditLogAction},
		"Exporting from an audit bucket needs a policy that allows " + getAuditLogAction + " and " + manageAuditLogAction + " by name, and the ordinary S3 permission."}
	auditWrite = auditNeed{nil, "Only the audit log writes to an audit bucket."}
)

var (
	// auditExports are the settings that send objects or their keys elsewhere.
	auditExports = nameSet(`s3:PutReplicationConfiguration s3:PutInventoryConfiguration s3:PutBucketNotification s3:PutBucketLogging`)
	// auditUpkeep are the actions on objects that cannot add, hide or destroy a locked version.
	auditUpkeep = nameSet(`s3:PutObjectRetention s3:PutObjectLegalHold s3:DeleteObjectVersion s3:BypassGovernanceRetention s3:AbortMultipartUpload`)
)

// auditNeedOf classifies an action. A new action counts as a change unless its name says that it reads.
func auditNeedOf(r *right) auditNeed {
	_, name, _ := strings.Cut(r.action, ":")
	switch {
	case strings.HasPrefix(name, "Get"), strings.HasPrefix(name, "List"), name == "SearchBucket", name == "VerifyReplication":
		return auditRead
	case auditExports[r.action]:
		return auditExport
	case r.key == "" && !r.prefix && r.action != "s3:PutObject", auditUpkeep[r.action]: // a POST without a form has no key
		return auditManage
	}
	return auditWrite
}

// isAuditBucket reports whether the audit log uses a bucket, or once did.
func (s *Server) isAuditBucket(ctx context.Context, a *store.Access) (bool, error) {
	switch {
	case !a.ObjectLock:
		return false, nil
	case auditlog.Marked(a):
		return true, nil
	case s.audit == nil || a.Owner != s.operator:
		return false, nil
	}
	if is, err := s.audit.AwaitsMark(ctx, a.Name); is || err != nil {
		return is, err
	}
	now, err := s.backend.Access(ctx, a.Name) // it may have been marked since a was read
	return auditlog.Marked(&now), err
}

// auditDenial returns why the bucket, as an audit bucket, denies the action. It is empty otherwise.
func (c *call) auditDenial(a *access, r *right) (string, error) {
	if is, err := c.s.isAuditBucket(c.ctx, &a.Access); !is || err != nil {
		return "", err
	}
	need := auditNeedOf(r)
	if ok, err := c.meets(need); !ok {
		return need.reason, err
	}
	return "", nil
}

// meets reports whether the sender is in the operator's account, and has the permissions.
func (c *call) meets(need auditNeed) (bool, error) {
	for _, action := range need.permissions {
		if ok, err := c.judge(&right{action: action}); !ok {
			return false, err
		}
	}
	return len(need.permissions) > 0 && c.who.Account.Canonical == c.s.operator, nil
}

// lacksAuditName reports whether only a wildcard lets the sender read the records of all accounts.
// Other accounts than the operator's see only their own records, so a wildcard is enough there.
// Package iam has this rule for ashlar:ManageAuditLog, which no other account can have.
func (c *call) lacksAuditName(q policy.Request) bool {
	if q.Action != getAuditLogAction || c.who.Account.Canonical != c.s.operator || c.who.Kind == iam.Root {
		return false
	}
	q.Literal = true // not for denials, boundaries and session policies
	return !slices.ContainsFunc(c.who.Policies, func(p *policy.Policy) bool { return p.Evaluate(&q) == policy.Allow })
}

// auditLogDenial explains the denial of one of the audit log's own actions. It is empty for others.
func (c *call) auditLogDenial(action string) string {
	switch {
	case action != getAuditLogAction && action != manageAuditLogAction, c.who.Kind == iam.Anonymous:
		return ""
	case c.who.Account.Canonical == c.s.operator:
		return "This needs a policy that allows " + action + " by name. Wildcards and AdministratorAccess do not grant it."
	case action == getAuditLogAction:
		return "This needs a policy that allows " + action + "."
	}
	return "This needs " + action + " in the operator's account."
}

// confirmExport follows the change of an export. It does nothing in an ordinary bucket.
func (c *call) confirmExport(e auditexport.Export) error {
	a, err := c.access(c.bucket)
	if err != nil {
		return withBucket(err, c.bucket)
	}
	if is, err := c.s.isAuditBucket(c.ctx, &a.Access); !is || err != nil {
		return err
	}
	if ok, err := c.meets(auditExport); !ok { // it has become an audit bucket since the request was authorized
		return err
	}
	// The request's record was committed with the configuration.
	return withBucketOrNil(c.s.backendFor(nil, c.origin).ChangeSetting(c.ctx, a.Name, auditexport.Setting, e.Confirm), c.bucket)
}

package console

import (
	"cmp"
	"context"
	"errors"
	"net/http"

	"ashlar/s3gw/audit"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/s3"
)

const signInAction = "console:SignIn"

// AuditLog records sign-ins, and the changes that the console does not relay to the gateway.
type AuditLog interface {
	Begin(audit.Record) *audit.Change
	Finish(ctx context.Context, c *audit.Change, result string)
}

// audited runs change with the pending record. id may be nil.
func (c *Console) audited(r *http.Request, id *iam.Identity, record audit.Record, change func(*audit.Change) error) error {
	if c.Audit == nil {
		return change(nil)
	}
	record.Actor, record.Source = "anonymous", c.Proxies.Of(r).IP()
	if id != nil {
		record.Actor, record.Account = id.ARN, id.Account.ID
	}
	pending := c.Audit.Begin(record)
	err, result := change(pending), audit.OK
	if f, ok := errors.AsType[*failure](err); ok {
		result = s3.InvalidRequest.String()
		if f.status == http.StatusForbidden {
			result = s3.AccessDenied.String()
		}
	} else if err != nil {
		result = s3.Classify(err).Code.String()
	}
	c.Audit.Finish(r.Context(), pending, result)
	return err
}

// recordSignIn records an attempt under a user name or access key. id is nil unless it is proven.
func (c *Console) recordSignIn(r *http.Request, method, name string, id *iam.Identity, err error) {
	c.finishSignIn(r, signInRecord(method, name), id, err)
}

func signInRecord(method, name string) audit.Record {
	return audit.Record{Action: signInAction, Resource: name, Details: map[string]string{"Method": method}}
}

func (c *Console) finishSignIn(r *http.Request, record audit.Record, id *iam.Identity, err error) {
	if err != nil {
		record.Details["Reason"], err = err.Error(), s3.E(s3.AccessDenied, "")
	}
	_ = c.audited(r, id, record, func(*audit.Change) error { return err })
}

// recordKeySignIn leaves out an unknown access key: it may be a secret in the wrong field.
func (c *Console) recordKeySignIn(r *http.Request, accessKey, secret string, status int, err error) {
	var known iam.Standing
	if c.Audit != nil && (err == nil || status == http.StatusForbidden) {
		known = iam.Examine(r.Context(), c.Credentials, accessKey, "")
	}
	record := signInRecord("access-key", accessKey)
	switch {
	case known.Holder == nil && err != nil:
		record.Resource = ""
	case known.Secret != "" && !same(secret, known.Secret):
		record.Set(iam.Unverified, iam.SecretDiffers)
		known.Holder = nil
	case known.Reason != "" && err != nil:
		err = errors.New(known.Reason)
		if known.Secret == "" {
			record.Set(iam.Unverified, iam.SecretUnknown)
		}
	}
	c.finishSignIn(r, record, known.Holder, err)
}

// recordRejectedSession records a request whose cookie belongs to a credential that does not work.
func (c *Console) recordRejectedSession(r *http.Request, one session, known iam.Standing) {
	if known.Secret != "" && !same(one.secret, known.Secret) { // the id may be another user's now
		known = iam.Standing{}
	}
	reason := cmp.Or(known.Reason, "the access key was deactivated or replaced after the sign-in")
	record := audit.Record{Action: audit.Authenticate, AccessKey: one.accessKey, Details: map[string]string{"Method": "console", "Reason": reason}}
	_ = c.audited(r, known.Holder, record, func(*audit.Change) error { return s3.E(s3.AccessDenied, "") })
}

// Package api serves the actions of IAM and STS: users, groups, roles, policies, access keys, identity
// providers and temporary credentials.
//
// It has one entry point, Server.Answer: a form and who sent it go in, a document or an error comes out.
// The gateway has read and verified the form before; nothing here knows HTTP, signatures or buckets. What
// is kept, and by which rules, is package directory's.
//
//	form.go         the form: its action and parameters, and pages of lists
//	authorize.go    whether the sender may do it
//	actions.go      the table of actions, and what each is about
//	principals.go   users, groups and roles    keys.go        access keys
//	policies.go     managed policies           providers.go   identity providers
//	sts.go          temporary credentials      webidentity.go those for tokens of providers
//	responses.go    how the documents look     ldap.go        those for passwords
//	dryrun.go       whether an action would be accepted
//	minio.go        what MinIO's clients need
//
// A parameter that the action does not know is rejected, so that no request is carried out only in part.
package api

import (
	"context"
	"time"

	"ashlar/s3gw/audit"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/iam/oidc"
	"ashlar/s3gw/internal/auth/signon"
	"ashlar/s3gw/peer"
	"ashlar/s3gw/policy"
	"ashlar/s3gw/s3"
)

// Server serves one directory. It is safe for concurrent use.
type Server struct {
	directory *directory.Directory
	tokens    *oidc.Verifier
	now       func() time.Time
	failures  peer.Attempts // of tokens that were rejected
	passwords peer.Attempts
	signOn    *signon.Service
	// Roleless lets AssumeRole do without a role, as at MinIO. It is set before the first request.
	Roleless bool
}

// New returns a Server that accepts the tokens of these identity providers, by URL.
func New(d *directory.Directory, issuers []string, now func() time.Time) *Server {
	return &Server{
		directory: d, tokens: oidc.New(issuers, now), now: now,
		failures:  peer.Attempts{PerSecond: failuresPerSecond, Burst: failuresBurst},
		passwords: peer.Attempts{PerSecond: passwordsPerSecond, Burst: passwordsBurst},
	}
}

// Request is a form and what is known of who sent it.
type Request struct {
	// ID names the request; its response repeats it.
	ID string
	// Form is the body as it came.
	Form []byte
	// Sender is who signed the form, with which key and for which service; iam.Unknown
	// for nobody.
	Sender             *iam.Identity
	AccessKey, Service string
	// Address is the client's. Rejected tokens are counted by it.
	Address string
	// Confidential says that the connection may carry a password.
	Confidential bool
	// Value returns the values of a condition key, given in lower case, that is about the
	// request and not about its sender, such as aws:sourceip.
	Value func(key string) []string
	// Hops is policy.Request.Hops.
	Hops []policy.Hop
	// Admitted is called when the action was allowed and is about to run.
	Admitted func()
	// BeginChange, if set, is called before an action that changes something or issues credentials is
	// authorized. The action commits the record of the result, unless that is nil. An error rejects it.
	BeginChange func(action string, params map[string]string) (*audit.Change, error)

	action *action // nil until the form was read
	read   bool    // its parameters too
	dryRun *dryRun // nil unless the action is only checked
}

// Action names what the form asks for, once it was understood.
func (r *Request) Action() string {
	if !r.read {
		return ""
	}
	if r.dryRun != nil {
		return dryRunAction
	}
	return r.action.name
}

// query is a request while it is being served.
type query struct {
	*Server
	*Request
	ctx    context.Context
	values map[string]string
	// account is the sender's; nothing is ever done in another one.
	account *iam.Account
	// atMinIO is the action that policies with MinIO's rules evaluate in place of IAM's.
	atMinIO string
	// change is nil unless the action is audited. directory is the view that commits its record.
	change    *audit.Change
	directory *directory.Directory
}

func (q *query) beginChange() (err error) {
	if q.BeginChange != nil {
		q.change, err = q.BeginChange(q.action.need(), q.values)
	}
	q.directory = q.directory.Audited(q.change)
	return err
}

// Answer does what a form asks for, if its sender may, and returns the document that
// says so. Errors are *s3.Error or of a kind; Refusal writes them.
func (s *Server) Answer(ctx context.Context, r *Request) ([]byte, error) {
	q := &query{Server: s, directory: s.directory, Request: r, ctx: ctx, account: r.Sender.Account}
	if err := q.parse(); err != nil {
		return nil, err
	}
	if r.action.audited() && r.dryRun == nil {
		if err := q.beginChange(); err != nil {
			return nil, err
		}
	}
	if err := q.authorize(); err != nil {
		return nil, err
	}
	r.Admitted()
	serve := r.action.serve
	if r.dryRun != nil {
		serve = checkOnly
	}
	var w s3.Writer
	w.BeginIn(r.Action()+"Response", r.action.namespace())
	start := len(w.B)
	w.Open(r.Action() + "Result")
	inner := len(w.B)
	if err := serve(q, &w); err != nil {
		return nil, err
	}
	if len(w.B) == inner { // an action without a result has no element for it
		w.B = w.B[:start]
	} else {
		w.Close(r.Action() + "Result")
	}
	w.Open("ResponseMetadata")
	w.Raw("RequestId", r.ID)
	w.Close("ResponseMetadata")
	w.Close(r.Action() + "Response")
	return w.B, nil
}

// Package accesscheck holds the questions that the console asks the gateway's authorizer, and the
// results: would this request be allowed, and which statements decide that?
//
// The gateway evaluates a question with the code that authorizes requests, but serves nothing.
// The console uses that to hide what a visitor may not do, and for its access check.
// The package has only types, because the gateway imports the console.
package accesscheck

import (
	"net/http"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/peer"
	"ashlar/s3gw/policy"
	"ashlar/s3gw/s3"
)

// Authorizer evaluates questions. The browser's request gives the context and the user agent.
// It does not check who may ask.
type Authorizer interface {
	// Allows reports whether who may do something.
	Allows(r *http.Request, who *iam.Identity, q Question) (bool, error)
	// Explain is Allows for a user of an account, or for anonymous requests if user is empty.
	Explain(r *http.Request, account *iam.Account, user string, q Question) (Explanation, error)
}

// Question describes a request.
type Question struct {
	Action string
	// Bucket, Key and Version are the resource of an S3 action.
	Bucket, Key, Version string
	// Name is the user, group, role or new policy of an IAM action, and PolicyARN an existing policy.
	Name, PolicyARN string
	// AnyName asks whether some name is allowed: for a new object in the folder Key, a new
	// bucket, or something new in IAM.
	AnyName bool
	Query   s3.Query
	Header  http.Header
	Client  peer.Client
}

// Explanation is a decision with the statements that applied.
type Explanation struct {
	Allowed    bool
	Statements []Statement
}

// Statement is one that applied.
type Statement struct {
	Source
	policy.Match
}

// Source is a policy document and where it comes from.
type Source struct {
	// One of Bucket, User and Group has the policy.
	Bucket, User, Group string
	// Name is empty for a bucket policy, and ARN for all but managed policies.
	Name, ARN string
	// Boundary marks a permissions boundary, which limits permissions and grants none.
	Boundary bool
	// SignOn marks the built-in policy of a session that single sign-on began. It has no name.
	SignOn   bool
	Document string
}

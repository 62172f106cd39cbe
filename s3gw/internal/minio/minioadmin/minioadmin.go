// Package minioadmin serves the part of MinIO's admin API that scripts use through mc: users, groups,
// policies, service accounts, quotas and the cluster's summary. The gateway has verified a request
// before it gets here.
//
// The package stores nothing of its own. It maps MinIO's identities to IAM as the import does:
//
//	user             a user under /minio/, and an access key with the user's name as its id
//	service account  any other access key of a user; the root's belong to a user with minioapi.RootPolicy
//	policy           a managed policy with policy.MinIOVersion; a canned one is created when it is first attached
//	disabled         the inline policy minioapi.DisabledPolicy, and a user's own access key is inactive
//
// A request needs the permissions for all the IAM actions that it stands for, and they are checked
// before its first change. A policy with MinIO's rules evaluates the route's admin: action in their
// place, and a denial of that action counts in every policy. As at MinIO, a user needs no permission
// for its own secret and service accounts.
//
//	routes.go    the table of requests           errors.go    MinIO's error codes
//	permit.go    whether the sender may          names.go     from MinIO's names to IAM's
//	users.go     users                           groups.go    groups
//	policies.go  policies                        attach.go    who has which policy
//	accounts.go  service accounts                cluster.go   the summary, and quotas
//	status.go    enabled and disabled            accountlists.go  what service accounts show
//	keys.go      encrypted bodies, and the limit on their cost
//	rootkey.go   the warning of service accounts that outlast a root secret
//	signon.go    the policies of single sign-on
package minioadmin

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/api"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/minioapi"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// BodyBytesMax bounds a request: the largest policy, with its spaces.
const BodyBytesMax = 256 << 10

// Config is what a Server is made of.
type Config struct {
	Directory *directory.Directory
	IAM       *api.Server
	Buckets   interface {
		HeadBucket(ctx context.Context, name string) (store.Bucket, error)
		BucketUsage(ctx context.Context, name string) (store.Usage, error)
		ListBuckets(ctx context.Context, owner, prefix, after string, limit int) (buckets []store.Bucket, more bool, err error)
	}
	Quotas interface {
		SetAuditedQuota(ctx context.Context, change *audit.Change, name string, q store.Quota) error
	}
	// Cluster may be nil. The summary then has no hosts.
	Cluster interface {
		Status(ctx context.Context) (health.Status, error)
		Hosts(ctx context.Context) ([]health.Host, error)
		Map() *topology.Map
	}
	// Targets are the ARNs of the notification targets.
	Targets []string
	// Operator is the canonical id of the account that may see the cluster.
	Operator string
	Now      func() time.Time
}

// Server is safe for concurrent use.
type Server struct {
	Config
	derivations turns
}

// New returns a Server.
func New(c Config) *Server { return &Server{Config: c} }

// Request is a verified request.
type Request struct {
	// Request needs Sender, AccessKey and Value.
	api.Request
	// Token is that of temporary credentials.
	Token string
	Route *Route
	Query s3.Query
	Body  []byte
	// Change is nil unless the request is audited.
	Change *audit.Change
	// Verify checks the signature again, and returns the sender as it is now.
	Verify func() (*iam.Identity, error)
	// AuthorizeQuota returns an error unless the sender may read or change a bucket's quota.
	AuthorizeQuota func(bucket s3.Bucket, adminAction string, changes bool) error
}

// Response has no body if Body is nil.
type Response struct {
	Status int
	Body   []byte
}

// call is a request while it is being served.
type call struct {
	*Server
	*Request
	// Directory is the view for this request. It hides that of the Server.
	Directory *directory.Directory

	ctx     context.Context
	account *iam.Account
	// adminAction is the route's, unless the handler has chosen another by the request's parameters.
	adminAction string
	key         *minioapi.Key // nil until a body needs it
	shownNames  map[shownKey]string
}

// attemptsMax bounds how often a request begins again because another one has just created what it needs.
const attemptsMax = 5

// Answer does what a request asks for, if its sender may. Refusal writes its errors.
func (s *Server) Answer(ctx context.Context, r *Request) (Response, error) {
	c := &call{Server: s, Request: r, ctx: ctx, account: r.Sender.Account, adminAction: "admin:" + r.Route.action}
	c.Directory = s.Directory.Audited(r.Change)
	if err := c.openBody(); err != nil {
		return Response{}, err
	}
	result, err := r.Route.serve(c)
	for attempt := 1; err == errRaced && attempt < attemptsMax; attempt++ {
		result, err = r.Route.serve(c)
	}
	switch {
	case err != nil:
		return Response{}, err
	case result == nil && r.Route.noContent:
		return Response{Status: http.StatusNoContent}, nil
	case result == nil:
		return Response{Status: http.StatusOK}, nil
	}
	body, err := json.Marshal(result)
	if err == nil && r.Route.sealsResponse {
		body, err = c.seal(body)
	}
	return Response{Status: http.StatusOK, Body: body}, err
}

// openBody decrypts the body if the route's is encrypted, and then verifies the sender again. A client
// decides how long its body takes to arrive and to get its turn, and must not outlast a revocation so.
func (c *call) openBody() (err error) {
	if !c.Route.HasBody {
		return nil
	}
	if c.Route.sealedBody {
		if c.Body, err = c.decrypt(c.Body); err != nil {
			return err
		}
	}
	if c.Sender, err = c.Verify(); err != nil {
		return err
	}
	c.account = c.Sender.Account
	return nil
}

// decode reads the body.
func (c *call) decode(into any) error {
	if err := json.Unmarshal(c.Body, into); err != nil {
		return s3.E(s3.InvalidRequest, "The body is not the JSON that this request needs. Send it with mc, or with a MinIO SDK.")
	}
	return nil
}

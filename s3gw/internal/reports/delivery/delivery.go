// Package delivery writes access logs and inventory reports to their destination buckets.
//
// No client sends these objects. As on AWS, a service principal writes them on behalf of the source
// bucket. Each delivery checks anew, in this order, because all of it can change after the
// configuration was stored:
//
//  1. If the source is an audit bucket, an auditor has confirmed the configuration (package auditexport).
//  2. The destination has the source's owner, and is no audit bucket.
//  3. The destination's policy allows the service to write the key. For access logs its ACL can, too.
package delivery

import (
	"context"
	"maps"
	"time"

	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/internal/audit/auditexport"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/policy"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// Store is where deliveries read buckets and write objects.
type Store interface {
	Access(ctx context.Context, name string) (store.Access, error)
	Lifecycle(ctx context.Context, bucket string) (*lifecycle.Config, error)
}

// Feeds opens the change feed of a bucket.
type Feeds interface {
	OpenFeed(ctx context.Context, bucket string) (*store.Feed, error)
}

// Bucket is a bucket's record with its settings, as the gateway's authorizer has parsed them.
type Bucket struct {
	store.Access
	// Policy and Logging are nil if the bucket has none.
	Policy  *policy.Policy
	Logging *s3.Logging
	// OwnerEnforced says that ACLs are disabled.
	OwnerEnforced bool
	ACL           s3.ACL
}

// Service makes the deliveries of one gateway. It implements inventory.Gateway.
type Service struct {
	Store Store
	// Put stores an object in the name of an origin, which may be nil.
	Put func(context.Context, *metadb.Origin, *store.PutRequest, store.Body) error
	// Feeds is needed only by Source.
	Feeds   Feeds
	Exports *auditexport.Guard

	Parse         func(store.Access) *Bucket
	IsAuditBucket func(context.Context, *store.Access) (bool, error)
	// AccountID and Tenant take a canonical id. Tenant returns nil for a configured account.
	AccountID func(canonical string) string
	Tenant    func(ctx context.Context, canonical string) (*directory.Tenant, error)

	Region, HostID string
	Now            func() time.Time
}

const bucketARNPrefix = "arn:aws:s3:::"

// policyRequest is what the policy of target evaluates when a service writes key there on behalf of
// source. more are further condition keys, in lower case.
func (s *Service) policyRequest(service string, source *store.Bucket, target *Bucket, key string, more map[string]string) *policy.Request {
	values := map[string]string{
		"aws:sourcearn":                 bucketARNPrefix + source.Name,
		"aws:sourceaccount":             s.AccountID(source.Owner),
		"aws:principalisawsservice":     "true",
		"aws:principalservicename":      service,
		"aws:principalservicenameslist": service,
		"aws:securetransport":           "true",
		"aws:requestedregion":           s.Region,
	}
	maps.Copy(values, more)
	return &policy.Request{
		Principal: policy.Principal{ARNs: []string{service}},
		Action:    "s3:PutObject",
		Resource:  bucketARNPrefix + target.Name + "/" + key,
		Values: func(name string) []string {
			if value := values[name]; value != "" {
				return []string{value}
			}
			return nil
		},
	}
}

// putRequest describes an object that belongs to the owner of target.
func putRequest(target *Bucket, key, contentType string) *store.PutRequest {
	return &store.PutRequest{Bucket: target.Name, Key: key, Owner: target.Owner,
		Attributes: store.Attributes{ContentType: contentType, StorageClass: target.DefaultClass()}}
}

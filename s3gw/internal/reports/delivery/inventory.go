package delivery

import (
	"context"
	"errors"
	"fmt"

	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/internal/audit/auditexport"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/objectdata/copybody"
	"ashlar/s3gw/inventory"
	"ashlar/s3gw/policy"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// InventoryPrincipal is the service that delivers inventory reports, as policies name it.
const InventoryPrincipal = "s3.amazonaws.com"

// InventoryTarget returns the destination bucket, which must have the source's owner.
func (s *Service) InventoryTarget(ctx context.Context, owner string, v *s3.Inventory) (*Bucket, error) {
	var why string
	switch rec, err := s.Store.Access(ctx, v.Target); {
	case errors.Is(err, store.ErrNoSuchBucket):
		why = "does not exist: create it first."
	case err != nil:
		return nil, err
	case rec.Owner != owner:
		why = "belongs to another account: name one of the source bucket's owner."
	case v.TargetAccount != "" && v.TargetAccount != s.AccountID(owner):
		why = "belongs to account " + s.AccountID(owner) + ": correct the AccountId or leave it out."
	default:
		target := s.Parse(rec)
		if is, err := s.IsAuditBucket(ctx, &target.Access); !is {
			return target, err
		}
		why = "is an audit bucket, to which only the audit log writes: name another."
	}
	return nil, s3.E(s3.InvalidS3DestinationBucket, "The destination bucket "+v.Target+" "+why)
}

// Source implements inventory.Gateway.
func (s *Service) Source(ctx context.Context, bucket string) (*inventory.Source, error) {
	rules, err := s.Store.Lifecycle(ctx, bucket)
	if err != nil {
		return nil, err
	}
	feed, err := s.Feeds.OpenFeed(ctx, bucket)
	if err != nil {
		return nil, err
	}
	rec := feed.Bucket()
	owner, err := s.Tenant(ctx, rec.Owner)
	if err != nil {
		return nil, err
	}
	return &inventory.Source{Access: rec, Feed: feed, OwnerEnforced: s.Parse(rec).OwnerEnforced, Lifecycle: rules,
		Suspended: owner.GetState() != directory.Tenant_ACTIVE}, nil
}

// Deliver implements inventory.Gateway.
func (s *Service) Deliver(ctx context.Context, source *inventory.Source, v *s3.Inventory, f inventory.File) error {
	if err := s.Exports.Check(ctx, &source.Access, auditexport.Inventory(v.ID, v)); err != nil {
		return err
	}
	target, err := s.InventoryTarget(ctx, source.Owner, v)
	if err != nil {
		return err
	}
	q := s.policyRequest(InventoryPrincipal, &source.Bucket, target, f.Key, map[string]string{
		"s3:x-amz-acl": "bucket-owner-full-control", "s3:x-amz-server-side-encryption": string(v.Encryption),
		"s3:x-amz-server-side-encryption-aws-kms-key-id": v.KeyID,
	})
	if target.Policy.Evaluate(q) != policy.Allow {
		return fmt.Errorf("the policy of bucket %s must allow %s on %s to the service %s", target.Name, q.Action, q.Resource, InventoryPrincipal)
	}
	req := putRequest(target, f.Key, f.ContentType)
	if v.Encryption != "" {
		req.Encryption = &store.Encryption{Mode: v.Encryption, KeyID: v.KeyID}
	}
	origin := &metadb.Origin{Operation: "PutObject", Principal: InventoryPrincipal, Actor: InventoryPrincipal, Host: s.HostID}
	return s.Put(ctx, origin, req, copybody.Of(f.Content))
}

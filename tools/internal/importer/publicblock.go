package importer

import (
	"context"
	"errors"

	"ashlar/s3gw/s3"
)

// A gateway can give each new bucket a public access block. Nothing tells that block from one that
// an administrator relies on, so an import may remove it only when it first reads the policy of a
// bucket that it has created. Every other block stays.

const publicBlock = "publicAccessBlock"

var errPublicBlocked = errors.New("it is public, and the destination's public access block forbids that: delete the block to import it")

// expectDefaultBlock gives a record the block that a gateway with AWS's defaults gives a new bucket.
// So a run that is interrupted just after it has created the bucket can be continued.
func (b *bucket) expectDefaultBlock(r *record) {
	if b.Target.MinIO || b.Target.UserID == "" {
		return
	}
	if r.Settings == nil {
		r.Settings = map[string][]string{}
	}
	r.Settings[publicBlock] = []string{digestOf(string(s3.BlockAllPublicAccess()))}
}

// adoptUnfinishedBlock continues a first run of an older release, which removed the block only at its
// end. That release had then also given each bucket of MinIO CORS rules.
func (b *bucket) adoptUnfinishedBlock() {
	if b.record.Older && b.records.stored.Format != recordFormat && b.record.Created && b.source.minio && !b.brought("cors") {
		b.expectDefaultBlock(&b.record)
	}
}

// ownDefaultBlock enters the block of a bucket that this run has just created in the record.
func (b *bucket) ownDefaultBlock(ctx context.Context) error {
	b.isNew = true
	_, value, err := b.destinationSetting(ctx, publicBlock)
	if err != nil {
		return err
	}
	return b.own(ctx, publicBlock, value)
}

// liftBlock removes a public access block that would reject a public policy, or returns errPublicBlocked.
// An undo may also remove the block that a final run has put back.
func (b *bucket) liftBlock(ctx context.Context, undo bool) error {
	doc, value, err := b.destinationSetting(ctx, publicBlock)
	if block := s3.ParsePublicAccessBlock(doc); err != nil || !block.BlockPolicy && !block.Restrict {
		return err
	}
	if !b.owns(publicBlock, value) && !(undo && b.record.Reblocked && value == string(s3.BlockAllPublicAccess())) {
		return errPublicBlocked
	}
	// The record is first: without it, no later run would put the block back.
	b.record.Unblocked, b.record.Reblocked = true, false
	if err := b.writeRecord(ctx); err != nil {
		b.record.Unblocked = false
		return err
	}
	return b.put(ctx, publicBlock, nil)
}

// restoreBlock puts back the block that an import has removed, unless the bucket has one again.
func (b *bucket) restoreBlock(ctx context.Context) error {
	if !b.record.Unblocked {
		return nil
	}
	doc, err := b.setting(ctx, b.to, publicBlock)
	if err == nil && doc == nil {
		b.record.Reblocked = b.opt.Final
		err = b.put(ctx, publicBlock, s3.BlockAllPublicAccess())
	}
	if err != nil {
		return err
	}
	b.record.Unblocked = false
	return b.writeRecord(ctx)
}

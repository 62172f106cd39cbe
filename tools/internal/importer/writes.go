package importer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
)

// Imports of several sources can write to a bucket at once, and the permissions and lifecycle rules of
// one must not reach what another has yet to copy. There is no lock. A run records that it writes, and then
// reads those settings. A run that installs them records that, and then reads who writes. So at least one
// of the two sees the other.

// beginWrites runs before each copy, and records the first one.
func (b *bucket) beginWrites(ctx context.Context) error {
	b.firstCopy.Do(func() {
		if !b.record.isWriting() {
			b.record.Writes++
		}
		b.record.NoCopiesSince, b.hasCopied = nil, true
		b.firstCopyErr = b.writeRecord(ctx)
		if b.firstCopyErr == nil && !b.opt.DryRun && len(b.records.stored.Sources) > 1 {
			b.firstCopyErr = b.checkNewSettings(ctx)
		}
	})
	if b.firstCopyErr != nil {
		return blocked{b.firstCopyErr}
	}
	return nil
}

// checkNewSettings fails if the bucket has got permissions or lifecycle rules since the run read them.
func (b *bucket) checkNewSettings(ctx context.Context) error {
	policy, err := b.setting(ctx, b.to, "policy")
	if err != nil {
		return err
	}
	_, rules, err := b.destinationSetting(ctx, "lifecycle")
	if err == nil && (!bytes.Equal(policy, b.access.has) && allowsSomething(policy) || rules != b.rules.has && rules != "") {
		err = errors.New("it has got a policy or lifecycle rules during the run, so nothing was copied: run the import again")
	}
	return err
}

// endWrites records that the run has finished its copies.
func (b *bucket) endWrites(ctx context.Context) error {
	if b.record.isWriting() {
		b.record.Writes++
	}
	b.record.Unproven = b.record.Unproven && b.failures.Load() > 0
	b.record.Versions = b.tally.objects.Load()
	if !b.opt.Final {
		b.record.Versions += b.tally.stale.Load()
	}
	return b.writeRecord(ctx)
}

// checkOtherWrites fails if another source is copying into the bucket, or has since this run read the
// records. The bucket may then have versions that this run has not seen.
func (b *bucket) checkOtherWrites(ctx context.Context) error {
	stored, err := b.readRecords(ctx, b.name)
	for _, o := range stored.Sources {
		unchanged := o.Writes == 0 || slices.ContainsFunc(b.others, func(known record) bool { return known.ID == o.ID && known.Writes == o.Writes })
		if o.ID != b.record.ID && (o.isWriting() || !unchanged) {
			return fmt.Errorf("it was held back, because it could apply to what an import from %s is copying into the bucket: finish that import, and run this one again", o.URL)
		}
	}
	return err
}

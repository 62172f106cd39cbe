package importer

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
)

// settingsRun is what a run knows of a bucket's settings.
type settingsRun struct {
	access access
	rules  rules
	// plannedRemovals are the settings that the plan has named.
	plannedRemovals []string
	// isNew says that this run has created the bucket.
	isNew bool
	// staysSuspended says that only the source has versioning enabled.
	staysSuspended bool
	// dropped has the items that reportDropped has named.
	dropped sync.Map
	// The result of beginWrites.
	firstCopy    sync.Once
	firstCopyErr error
	hasCopied    bool
}

const goneAtSource = "the source no longer has it"

// removable are the settings that a run removes if the source lacks them. Of object lock, only the default
// retention is removed.
var removable = []string{"cors", "encryption", "lifecycle", "object-lock", "policy", "tagging", "website"}

// planSettings names the settings that the run is going to remove. It only reads, and only what
// this source brought. What it cannot read is not removed, and the run reports it later.
func (b *bucket) planSettings(ctx context.Context) error {
	b.loadAcknowledged()
	if b.root != nil {
		return nil
	}
	b.adoptUnfinishedBlock()
	for _, name := range slices.Sorted(maps.Keys(b.record.Settings)) {
		gone, err := b.isGoneAtSource(ctx, name)
		if ctx.Err() != nil || fatal(err) {
			return b.failSetting(ctx, name, err)
		} else if gone {
			b.plan.Remove(b.name, name, goneAtSource)
			b.plannedRemovals = append(b.plannedRemovals, name)
		}
	}
	return b.guardPolicy(ctx)
}

// isGoneAtSource reports whether the destination has a setting from this source that the source no longer has.
func (b *bucket) isGoneAtSource(ctx context.Context, name string) (bool, error) {
	if !slices.Contains(removable, name) || b.deleted && name != "policy" && name != "lifecycle" {
		return false, nil
	}
	own, has, err := b.destinationSetting(ctx, name)
	if err != nil || b.ownerOf(name, has) != thisSource || isUnset(name, has) || name == "object-lock" && has == lockOn {
		return false, err
	}
	doc, err := b.setting(ctx, b.from, name)
	switch {
	case err != nil:
		return false, err
	case name == "policy" && b.deleted: // its denials stay
		return allowsSomething(own), nil
	case name == "object-lock" && doc != nil:
		want, err := valueOf(name, doc)
		return err == nil && want == lockOn, err
	case name == "cors" && doc == nil && b.source.minio:
		open, err := b.allowsEachOrigin(ctx)
		return err == nil && !open, err
	}
	return doc == nil, nil
}

// confirmRemoval fails for a setting whose removal the plan has not named.
func (b *bucket) confirmRemoval(name string) error {
	if slices.Contains(b.plannedRemovals, name) {
		return nil
	}
	return errChanged
}

// prepareWrites runs once, before the first version is written or removed. After it, no imported rule can
// expire that version, and no gateway applies an outdated policy to it.
func (b *bucket) prepareWrites(ctx context.Context) error {
	if err := b.suspendRules(ctx); err != nil {
		return err
	}
	if b.opt.Final && !b.isNew && !b.record.Pruned {
		b.record.Pruned = true
		if err := b.writeRecord(ctx); err != nil {
			return err
		}
	}
	return b.access.awaitGateways(ctx)
}

// beforeCopy fails if the bucket's settings do not allow a copy of the version yet.
func (b *bucket) beforeCopy(ctx context.Context, v *version) error {
	if err := b.checkExpiry(v); err != nil {
		return err
	}
	if err := b.beforeWrite(); err != nil {
		return err
	}
	return b.beginWrites(ctx)
}

// noteOthers records that a key has a version of a client or of another source, which this source's
// policy must not open and its rules must not expire.
func (b *bucket) noteOthers(key string) {
	b.ofClients.Store(true)
	b.rules.noteOthers(key)
	if slices.ContainsFunc(b.access.opens, func(prefix string) bool { return strings.HasPrefix(key, prefix) }) {
		b.access.reachesOthers.Store(true)
	}
}

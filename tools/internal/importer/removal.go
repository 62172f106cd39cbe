package importer

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/s3client"
	"ashlar/s3gw/store"
	"ashlar/tools/internal/importer/importplan"
)

// manyRemovals is the number from which the loss of half a bucket's versions is implausible.
const manyRemovals = 10

// planRemovals names what a final run is going to remove, and counts what it is going to replace.
func (b *bucket) planRemovals(ctx context.Context) error {
	if b.absent || b.record.Missing == missingKept {
		return nil
	}
	lock, err := b.setting(ctx, b.to, "object-lock")
	b.hasLocks = lock != nil || err != nil
	b.noteVersioning(b.foundVersioning)
	source := b.copyListing()
	if source.tree != nil {
		source.tree.again = true // a later pass reports the links
	}
	err = b.walk(ctx, []*listing{source}, func(ctx context.Context, k *key) error {
		if b.root != nil {
			b.differing.note(k, b.match(k))
		}
		err := b.planKey(ctx, k)
		if ends(ctx, err) {
			return err
		} else if err != nil { // nothing of it is removed, and the copy reports why
			b.tally.staying.Store(true)
			b.tally.incomplete.Store(true)
		}
		return nil
	})
	if err != nil {
		return err
	}
	b.differing.known = b.root != nil && !b.opt.DryRun && len(b.differing.names) <= differingMax
	if b.tally.removals.size() > 0 {
		if rules, err := b.setting(ctx, b.to, "replication"); rules != nil || err != nil {
			b.changed("replicas", "replication does not pass removals on, so its destinations keep the replicas of the removed versions: delete them there")
		}
	}
	if !b.deleted {
		return nil
	}
	if b.bucketKept, err = b.whyBucketStays(ctx); err == nil && b.bucketKept == "" {
		b.plan.Remove(b.name, "", "the source has deleted this bucket")
	}
	return err
}

// planKey names the versions of a key that are to go, and adds them to the list of removals.
func (b *bucket) planKey(ctx context.Context, k *key) error {
	m := b.match(k)
	if slices.ContainsFunc(m.extra, func(v *version) bool { return !v.foreign() }) {
		if err := b.lookUpForPlan(ctx, k); err != nil {
			return err
		}
		m = b.match(k)
	}
	b.tally.count(k, &m)
	if old := m.null; old != nil && old.Author == store.AuthorImport {
		b.Replacements.Add(1)
		if old.Source == noMark {
			b.tell(Remove, old, replacesUnknown)
			if b.unknownVersions() < unknownLikely {
				b.tally.unknown.add(old)
			}
		}
	}
	entry := removal{Bucket: b.name, Source: b.record.ID, Key: k.name}
	hasCurrent := b.expectsCurrent(k, &m)
	for _, v := range m.extra {
		reason, err := b.whyKept(ctx, k, &m, v, hasCurrent)
		if err != nil {
			return err
		} else if reason != "" {
			b.tally.staying.Store(true)
			continue
		}
		b.tell(Remove, v, b.whyRemoved(v))
		b.tally.removals.add(v)
		if v.imported() && v.Source == noMark && b.unknownVersions() != unknownOwn {
			b.tally.unknown.add(v)
		}
		entry.IDs = append(entry.IDs, v.StoredID)
	}
	if entry.IDs == nil {
		return nil
	}
	if err := b.removals.add(entry); err != nil {
		return blocked{fmt.Errorf("cannot write the list of removals, set TMPDIR to a directory with space: %w", err)}
	}
	if len(entry.IDs) == len(m.extra) {
		b.removals.states.add(b.stateOf(k))
	}
	return nil
}

// lookUpForPlan keeps the plan from naming a version that only one listing has left out. It saves the
// request that proves the absence, because removePlanned makes that.
func (b *bucket) lookUpForPlan(ctx context.Context, k *key) error {
	if !b.versioned && !b.deleted && b.root == nil && k.source == nil { // a HEAD shows all that such a key has
		if served, err := b.current(ctx, k.name); err != nil || served == nil {
			return err
		}
	}
	k.proof = proofLater
	return b.lookUp(ctx, k)
}

// stateOf describes what both sides have under a key.
func (b *bucket) stateOf(k *key) string {
	state := fmt.Appendf(nil, "%s %s %q", b.name, b.record.ID, k.name)
	for _, v := range slices.Concat(k.source, k.copies) {
		state = fmt.Appendf(state, " %q %q %s %s", v.ID, v.ETag, v.StoredID, v.Author)
	}
	return string(state)
}

// isAsPlanned reports whether the listings show a key as the plan has found it, and all that the source
// lacks of it is to go. The copy need not look up such a key, because removePlanned will.
func (b *bucket) isAsPlanned(k *key) bool {
	return b.opt.Final && !b.opt.DryRun && b.removals.states.has(b.stateOf(k))
}

const (
	ofUnknownSource = "an older release imported it, so its source is not known"
	replacesUnknown = "the source's newer object replaces it; " + ofUnknownSource
)

func (b *bucket) whyRemoved(v *version) string {
	reason := "the source has deleted this version"
	if v.Author == store.AuthorLifecycle {
		return "a lifecycle rule made this delete marker at the destination"
	} else if v.marker() {
		reason = "the source has deleted this delete marker"
	} else if b.hides(v) {
		reason = "the source has deleted it; a delete marker hides it, and its versions stay"
	}
	if v.Source == noMark {
		reason += "; " + ofUnknownSource
	}
	return reason
}

// locked reports whether a retention or a legal hold protects a version of the destination.
func (b *bucket) locked(ctx context.Context, v *version) (bool, error) {
	if v.marker() || !b.hasLocks {
		return false, nil
	}
	h, _, err := b.to.do(ctx, s3client.Call{Method: http.MethodHead, Bucket: b.name, Key: v.Key, Query: optional("versionId", v.ID)})
	if err != nil {
		return false, err
	}
	lock, err := s3.LockOf(h, time.Time{})
	return lock.Hold == store.HoldOn || lock.Until.After(time.Now()), err
}

// guardRemovals raises a guard for every reason not to trust the source with the removals.
// The code of each covers exactly the versions that it is about.
func (im *Import) guardRemovals(buckets []*bucket) {
	var atSource, stale int64
	var all []string
	explained := false
	for _, b := range buckets {
		t := &b.tally
		if n := t.unknown.size(); n > 0 {
			im.plan.Stop(importplan.Guard{Bucket: b.name, Subject: t.unknown.digest(), Reason: fmt.Sprintf(
				"an older release imported %d of the versions to remove, and did not record from which source: check their lines", n)})
		}
		atSource += t.atSource.Load()
		if t.removals.size() == 0 {
			continue
		}
		stale, all = stale+t.stale.Load(), append(all, b.name, t.removals.digest())
		why := t.implausible(b.name)
		if why == "" && b.record.Doubt != "" {
			why = fmt.Sprintf("%d versions would be removed, and %s", t.removals.size(), b.record.Doubt)
		}
		if why != "" {
			explained = true
			im.plan.Stop(importplan.Guard{Bucket: b.name, Subject: t.removals.digest(), Removals: im.removals.count, Reason: why + checkTheSource})
		}
	}
	if stale > 0 && atSource == 0 && !explained {
		im.plan.Stop(importplan.Guard{Item: "source", Subject: strings.Join(all, " "), Removals: im.removals.count, Reason: "the source has no objects" + checkTheSource})
	}
}

const checkTheSource = ": check its URL, its drives and the key's permissions"

// noteDoubt records that a run which is not final has found the source's losses implausible. The final run
// could not see that any more, because this run's copies make the losses a smaller share.
func (b *bucket) noteDoubt(ctx context.Context) error {
	if why := b.tally.implausible(b.name); why != "" && !b.opt.Final && b.record.Doubt == "" {
		b.record.Doubt = "an earlier run found that " + why
	}
	return b.writeRecord(ctx)
}

// remove makes the planned removals of a final run. It leaves out buckets whose copy failed.
func (im *Import) remove(ctx context.Context, buckets []*bucket) error {
	if im.removals.count > 0 && !im.opt.DryRun {
		if err := im.confirmSource(ctx); err != nil {
			return fmt.Errorf("no version was removed, because %w", err)
		}
	}
	byRecord := map[[2]string]*bucket{}
	for _, b := range buckets {
		byRecord[[2]string{b.name, b.record.ID}] = b
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(im.opt.Parallel)
	err := im.removals.each(func(entry removal) bool {
		if b := byRecord[[2]string{entry.Bucket, entry.Source}]; b != nil {
			group.Go(func() error { return b.settle(ctx, entry.Key, b.removePlanned(ctx, entry)) })
		}
		return ctx.Err() == nil
	})
	waitErr := group.Wait()
	return errors.Join(waitErr, err)
}

// checkRemoved fails if the source has deleted versions that the plan has not named, and which therefore stay.
// Otherwise a final run without failures ends the doubt about the source.
func (b *bucket) checkRemoved(ctx context.Context) error {
	if b.tally.removable.Load() > 0 && !b.hasFailedKeys() {
		b.servesMore.Store(true)
		return errors.New("the source has lost versions since the run planned its removals, and their copies were kept: stop the applications' writes, and run the import again")
	}
	if b.opt.Final && b.failures.Load() == 0 {
		b.record.Doubt = ""
	}
	return b.writeRecord(ctx)
}

// removePlanned reads a key from both sides once more, and removes the planned versions that are still to go.
func (b *bucket) removePlanned(ctx context.Context, entry removal) error {
	if b.opt.DryRun {
		b.Removed.Add(int64(len(entry.IDs)))
		b.tally.removable.Add(-int64(len(entry.IDs)))
		return nil
	}
	k := &key{name: entry.Key, proof: proofFirst}
	m, err := b.refresh(ctx, k, nil)
	if err != nil {
		b.servesMore.Store(true)
		return err
	}
	var stale []*version
	for _, v := range m.extra {
		if !slices.Contains(entry.IDs, v.StoredID) {
			continue
		}
		reason, err := b.whyKept(ctx, k, &m, v, len(m.pairs) == 0 || m.pairs[0].copy != nil)
		if err != nil || reason != "" {
			b.servesMore.Store(true)
			if err != nil {
				return err
			}
			continue
		}
		stale = append(stale, v)
	}
	b.tally.removable.Add(-int64(len(stale)))
	return b.removeVersions(ctx, stale)
}

// removeVersions removes versions of one key, which are given newest first. It begins with the oldest, so
// that none of them becomes current. A final run keeps each for an undo before it removes it.
func (b *bucket) removeVersions(ctx context.Context, versions []*version) error {
	if len(versions) > 0 && !b.deleted {
		if err := b.beforeWrite(); err != nil {
			return err
		}
	}
	for _, v := range slices.Backward(versions) {
		var err error
		switch {
		case b.opt.DryRun:
		case b.hides(v):
			err = b.hideVersion(ctx, v)
		default:
			if b.opt.Final {
				err = b.keepVersion(ctx, v, nil)
			}
			if err == nil {
				err = b.removeVersion(ctx, v)
			}
		}
		if err != nil {
			b.servesMore.Store(true)
			return fmt.Errorf("a version was not removed: %w", err)
		}
		b.Removed.Add(1)
	}
	return nil
}

func (b *bucket) removeVersion(ctx context.Context, v *version) error {
	q := optional(replicator.Subresource, replicator.ActionRemove, "id", v.StoredID, replicator.ParameterSource, b.record.ID)
	_, _, err := b.to.do(ctx, s3client.Call{Method: http.MethodPost, Bucket: b.name, Key: v.Key, Query: q})
	return err
}

// bucketSettings are the settings that an import can bring, in the order in which an undo restores them.
var bucketSettings = []string{"versioning", "object-lock", "encryption", "tagging", "cors", "website", "lifecycle", "policy"}

// whyBucketStays returns why a bucket that the source has deleted must not be removed, or "".
func (b *bucket) whyBucketStays(ctx context.Context) (string, error) {
	stored, err := b.readRecords(ctx, b.name)
	switch {
	case err != nil:
		return "", err
	case !b.record.Created:
		return "no import of this source made it", nil
	case len(stored.Sources) > 1:
		return "another source was imported into it", nil
	case b.tally.staying.Load():
		return "it is not empty", nil
	case stored.configured != "":
		return "it has settings that no import brought: " + stored.configured, nil
	}
	for _, name := range append(slices.Clone(bucketSettings), "notification") {
		doc, value, err := b.destinationSetting(ctx, name)
		if err != nil {
			return "", err
		} else if doc != nil && !isUnset(name, value) && !b.owns(name, value) {
			return "it has settings that no import brought: " + name, nil
		}
	}
	uploads, err := b.setting(ctx, b.to, "uploads")
	if err == nil && strings.Contains(string(uploads), "<Upload>") {
		return "it has unfinished multipart uploads", nil
	}
	return "", err
}

// removeBucket removes a bucket that the source has deleted, if the plan has named it.
func (b *bucket) removeBucket(ctx context.Context) (err error) {
	if b.bucketKept == "" && !b.opt.DryRun {
		if err := b.keepBucket(ctx); err != nil {
			return err
		}
		if b.bucketKept, err = b.whyBucketStays(ctx); err != nil { // again, because the plan may be days old
			return err
		}
	}
	if b.bucketKept == "" && !b.opt.DryRun {
		c := s3client.Call{Method: http.MethodDelete, Bucket: b.name, Header: http.Header{replicator.SpareUploadsHeader: {"1"}}}
		if _, _, err = b.to.do(ctx, c); s3client.CodeOf(err) == "BucketNotEmpty" {
			b.bucketKept, err = "it is not empty, or has unfinished multipart uploads", nil
		} else if s3client.CodeOf(err) == "NoSuchBucket" { // a response was lost, or another run was first
			err = nil
		}
	}
	if b.bucketKept != "" {
		b.notice(Notice{Type: Extra, Bucket: b.name, Reason: "the source has deleted this bucket; it was kept, because " + b.bucketKept})
		return b.saveAcknowledged(ctx)
	}
	return err
}

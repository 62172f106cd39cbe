package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/s3client"
	"ashlar/tools/internal/importer/importplan"
	"ashlar/tools/signed"
)

// ErrStopped is in the error of a run that guards have stopped before its first change.
var ErrStopped = errors.New("nothing was changed")

// destinationName returns the name that a bucket of the source gets.
func (im *Import) destinationName(source string) string {
	return cmp.Or(im.opt.Rename[source], im.opt.Prefix+source)
}

func (im *Import) newBucket(name, sourceName string) *bucket {
	return &bucket{Import: im, name: name, sourceName: sourceName, from: im.from.renaming(name, sourceName)}
}

func (im *Import) newPlan() *importplan.Plan {
	return &importplan.Plan{Source: importplan.NewSource(im.from.Endpoint, im.source.deployment, im.from.AccessKey),
		Final: im.opt.Final, DryRun: im.opt.DryRun, Accept: im.opt.Accept, AllowRemovals: im.opt.AllowRemovals, Shown: im.readShown(),
		Buckets: map[string]string{}, Rename: im.destinationName, Keep: im.keepIdentity,
		Report: func(kind, bucket, item, reason string) {
			im.notice(Notice{Type: kind, Bucket: bucket, Item: item, Reason: reason})
		}}
}

// planRun is step 1 of a run. It only reads, and returns the buckets that the run can import.
func (im *Import) planRun(ctx context.Context) (buckets []*bucket, err error) {
	names, err := im.bucketNames(ctx)
	if err != nil {
		return nil, err
	}
	im.plan, im.listed = im.newPlan(), map[string]bool{}
	for _, name := range names {
		im.listed[im.destinationName(name)] = true
	}
	existing, err := im.readAllRecords(ctx)
	if err != nil {
		return nil, err
	}
	if err := im.checkNames(names, existing); err != nil {
		return nil, err
	}
	if im.root == nil && !im.opt.IdentitiesOnly {
		im.compareStore(existing)
	}
	add := func(b *bucket) error {
		ok, err := b.attempt(ctx, func(ctx context.Context) error { return b.makePlan(ctx, existing) })
		if ok {
			buckets = append(buckets, b)
		} else if !b.unlisted {
			im.Buckets.Add(1)
		}
		return err
	}
	for _, name := range names {
		if err := add(im.newBucket(im.destinationName(name), name)); err != nil {
			return nil, err
		}
	}
	if im.selectsAll() {
		for _, b := range im.unlistedBuckets(names, existing) {
			if err := add(b); err != nil {
				return nil, err
			}
		}
		if len(names) == 0 && im.opt.Final {
			im.plan.Stop(importplan.Guard{Item: "source", Removals: 1, Reason: "the source has no buckets: check its URL, its drives and that the key may list them"})
		}
	}
	if im.opt.Final {
		if buckets, err = im.planAllRemovals(ctx, buckets); err != nil {
			return nil, err
		}
	}
	im.describeBuckets(buckets, existing)
	if im.opt.IdentitiesOnly {
		im.loadAcknowledgedOfStore(existing)
	}
	im.guardRemovals(buckets)
	if part := im.opt.Identities; part != nil {
		err = part.Plan(ctx, im.plan)
	}
	return buckets, err
}

func (im *Import) selectsAll() bool { return len(im.opt.Buckets) == 0 && !im.opt.IdentitiesOnly }

// bucketNames returns the source's buckets to import, and learns what store it is.
func (im *Import) bucketNames(ctx context.Context) ([]string, error) {
	if im.opt.MovedFrom != "" {
		im.source.formerURLs = []string{im.opt.MovedFrom}
	}
	if im.root != nil {
		return im.opt.Buckets, nil
	}
	if im.opt.IdentitiesOnly {
		im.source.deployment = im.from.deployment(ctx) // the source need not be online
		return nil, ctx.Err()
	}
	err := im.source.survey(ctx, im.from)
	switch {
	case len(im.opt.Buckets) > 0 && !fatal(err): // the key need not be allowed to list buckets
		return slices.Compact(slices.Sorted(slices.Values(im.opt.Buckets))), nil
	case err != nil:
		return nil, fmt.Errorf("cannot list the buckets: %w", err)
	}
	im.reportHiddenBuckets(ctx)
	return slices.Sorted(maps.Keys(im.source.created)), nil
}

// readAllRecords returns the records of the destination's buckets, as far as the key may read them.
func (im *Import) readAllRecords(ctx context.Context) (map[string]records, error) {
	list, err := im.to.listBuckets(ctx, "")
	if signed.HasCode(err, "AccessDenied") {
		if im.selectsAll() {
			im.notice(Notice{Type: Changed, Item: "buckets", Reason: "the key may not list those of the destination, so none that the source has deleted was found"})
		}
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	var mu sync.Mutex
	all := map[string]records{}
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(im.opt.Parallel)
	for name := range list.created {
		group.Go(func() error {
			r, err := im.readRecords(groupCtx, name)
			if ends(groupCtx, err) {
				return errors.Join(err, groupCtx.Err())
			}
			status := s3client.StatusOf(err)
			if err != nil && status != http.StatusForbidden && status != http.StatusNotFound && im.selectsAll() && !im.listed[name] {
				im.notice(Notice{Type: Failed, Bucket: name, Reason: "it is not known whether the source has deleted it: " + err.Error()})
				return nil
			}
			mu.Lock()
			defer mu.Unlock()
			all[name] = r
			return nil
		})
	}
	err = group.Wait()
	return all, err
}

// isOfStore reports whether a record is of the store that the run reads, going by deployment and URL alone.
func (im *Import) isOfStore(r *record) bool {
	return agree(r.Deployment, im.source.deployment) || r.reachedAt(im.from.Endpoint) && !contradict(r.Deployment, im.source.deployment)
}

// checkNames rejects two buckets with one name at the destination, and stops at a --rename that matches none.
func (im *Import) checkNames(names []string, existing map[string]records) error {
	sources := map[string]string{}
	for _, name := range names {
		to := im.destinationName(name)
		if other, taken := sources[to]; taken {
			return fmt.Errorf("the buckets %s and %s would both get the name %s: give one another name with --rename", other, name, to)
		}
		sources[to] = name
	}
	for _, name := range slices.Sorted(maps.Keys(im.opt.Rename)) {
		recorded := slices.ContainsFunc(existing[im.opt.Rename[name]].Sources, func(r record) bool { return r.Bucket == name })
		if im.selectsAll() && !slices.Contains(names, name) && !recorded {
			im.plan.Stop(importplan.Guard{Item: "--rename", Reason: fmt.Sprintf("the source has no bucket %s: check the name", name)})
		}
	}
	return nil
}

// unlistedBuckets returns the buckets that earlier runs may have brought from this source, and that it no longer lists.
func (im *Import) unlistedBuckets(listed []string, existing map[string]records) (buckets []*bucket) {
	for _, name := range slices.Sorted(maps.Keys(existing)) {
		var added []string
		for _, r := range existing[name].Sources {
			_, isListed := slices.BinarySearch(listed, r.Bucket)
			b := im.newBucket(name, r.Bucket)
			b.unlisted = true
			if !isListed && r.Missing != missingKept && !slices.Contains(added, r.Bucket) && b.resembles(&r, b.origin(nil)) && !b.belongsElsewhere(&r) {
				buckets = append(buckets, b)
				added = append(added, r.Bucket)
			}
		}
	}
	return buckets
}

// describeBuckets notes in the plan which of the destination's buckets are this source's, for the import of identities.
func (im *Import) describeBuckets(planned []*bucket, existing map[string]records) {
	own, selected, kept := map[string]bool{}, map[string]bool{}, map[string]bool{}
	for name, stored := range existing {
		for _, r := range stored.Sources {
			if im.isOfStore(&r) {
				im.plan.Buckets[r.Bucket], own[name] = name, r.Created && len(stored.Sources) == 1
				kept[name] = kept[name] || r.Missing == missingKept
			}
		}
	}
	for _, b := range planned {
		im.plan.Buckets[b.sourceName] = b.name
		own[b.name] = b.absent || b.record.Created && len(b.others) == 0
		selected[b.name] = true
	}
	for _, name := range slices.Sorted(maps.Keys(existing)) {
		if !own[name] {
			im.plan.Others = append(im.plan.Others, name)
		}
		if (im.opt.Final || kept[name]) && im.selectsAll() && !selected[name] && !im.listed[name] {
			im.extraBuckets = append(im.extraBuckets, name)
		}
	}
}

// loadAcknowledgedOfStore finds the acknowledgements of identities for a run without buckets.
func (im *Import) loadAcknowledgedOfStore(existing map[string]records) {
	for _, stored := range existing {
		for _, r := range stored.Sources {
			if im.isOfStore(&r) {
				(&bucket{Import: im, record: r}).loadAcknowledged()
			}
		}
	}
}

// origin describes the source's bucket. Versioning has the headers of the response to the request for that.
func (b *bucket) origin(versioning http.Header) origin {
	return origin{URL: b.from.Endpoint, Deployment: b.source.deployment, Key: b.from.AccessKey, Bucket: b.sourceName,
		BucketCreated: b.source.created[b.sourceName], Identity: versioning.Get(replicator.IdentityHeader), Directory: b.source.directory}
}

// makePlan reads both sides of a bucket. It returns errStopped for one that the run leaves out without a failure.
func (b *bucket) makePlan(ctx context.Context, existing map[string]records) error {
	if _, err := s3.ParseBucket(b.name); err != nil || isUndoBucket(b.name) {
		return errors.New("a bucket cannot have this name: give it another one with --rename")
	}
	source, err := b.readVersioning(ctx)
	if err != nil {
		return err
	}
	if err := b.findDestination(ctx, source); err != nil {
		return err
	}
	stored := existing[b.name]
	if stored.Format == 0 && !b.absent { // the bucket may be one whose record could not be read
		if stored, err = b.readRecords(ctx, b.name); err != nil {
			return err
		}
	}
	if err := b.identify(stored, b.origin(source)); err != nil {
		return err
	}
	known := b.records.base != nil // an earlier run has left a record of this source
	switch {
	case !known && b.unlisted:
		return errStopped
	case !known && b.deleted:
		return fmt.Errorf("the source has no bucket %s (NoSuchBucket)", b.sourceName)
	case !known:
		b.checkFormerName(existing)
	case b.deleted:
		if err := b.checkMissing(existing); err != nil || b.record.Missing == missingKept {
			return err
		}
	}
	b.noteWitnesses()
	if b.record.isWriting() {
		b.tally.finished = b.record.Versions
	}
	if err := b.checkVersioning(); err != nil {
		return err
	}
	return b.planSettings(ctx)
}

// plannedAtOnce is the number of buckets that the plan of a final run lists at the same time.
const plannedAtOnce = 4

// planAllRemovals returns the buckets whose removals it could plan.
func (im *Import) planAllRemovals(ctx context.Context, buckets []*bucket) (planned []*bucket, err error) {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(min(plannedAtOnce, im.opt.Parallel))
	ok := make([]bool, len(buckets))
	for i, b := range buckets {
		group.Go(func() (err error) {
			ok[i], err = b.attempt(ctx, b.planRemovals)
			return err
		})
	}
	err = group.Wait()
	for i, b := range buckets {
		if ok[i] {
			planned = append(planned, b)
		} else if !b.unlisted {
			im.Buckets.Add(1)
		}
	}
	return planned, err
}

// checkFormerName stops a run that would import a bucket a second time, as one without --rename does.
func (b *bucket) checkFormerName(existing map[string]records) {
	for _, name := range slices.Sorted(maps.Keys(existing)) {
		for _, r := range existing[name].Sources {
			if name != b.name && b.root == nil && r.Bucket == b.sourceName && b.isOfStore(&r) && !r.recreated(b.record.origin) {
				b.plan.Stop(importplan.Guard{Bucket: b.name, Reason: fmt.Sprintf(
					"earlier runs put the source's bucket %s into %s, and this one would import it a second time: to continue them, add --rename %[1]s=%[2]s", b.sourceName, name)})
			}
		}
	}
}

// passGuards is step 2 of a run. It reports every guard that the operator has not accepted.
func (im *Import) passGuards() error {
	stopped := im.plan.Stopped()
	for _, s := range stopped {
		im.notice(Notice{Type: Stop, Bucket: s.Bucket, Item: s.Item, Reason: s.Reason, Accept: s.Accept, AcceptNew: s.AcceptNew})
	}
	if len(stopped) > 0 {
		im.noteShown(stopped)
		return fmt.Errorf("%w: check each line that begins with %q, and either correct the command or accept the line with its code", ErrStopped, Stop)
	}
	return nil
}

// ask is step 3 of a run. It asks the operator if something will be removed or replaced.
func (im *Import) ask(ctx context.Context) error {
	count := im.removals.count + im.plan.Removals()
	if count+im.Replacements.Load() == 0 || im.opt.Confirm == nil || im.opt.DryRun {
		return nil
	}
	if err := im.opt.Confirm(count); err != nil {
		return err
	}
	if err := im.confirmSource(ctx); err != nil { // the question may have waited long
		return fmt.Errorf("no version was removed, because %w", err)
	}
	return nil
}

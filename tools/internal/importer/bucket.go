package importer

import (
	"bytes"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/s3client"
	"ashlar/s3gw/store"
	"ashlar/tools/signed"
)

// bucket is the import of one bucket.
type bucket struct {
	*Import
	// name is the bucket's name at the destination.
	name, sourceName string
	// record is this source's part of the bucket's record, and others are those of other sources.
	record  record
	others  []record
	records recordState
	// knownDeployment says that an earlier run has recorded the deployment of the bucket's store.
	knownDeployment bool
	// wasUnproven is record.Unproven at the start of the run.
	wasUnproven bool
	// from is the source, with this bucket under its name at the destination.
	from *endpoint
	// versioning is the source's document. unlisted says that only a record has led the run to the bucket.
	versioning []byte
	unlisted   bool
	// versioned, deleted and locking describe the source. locking is also set if that is not known.
	versioned, deleted, locking bool
	// absent says that the destination lacks the bucket, which a dry run does not create. hasLocks says that
	// the bucket there has object lock, or may have.
	absent, hasLocks bool
	protection
	// foundVersioning is the destination's versioning, as the plan has found it. knowsDefaultLock says that
	// its gateway can give a copy the default retention.
	foundVersioning  string
	knowsDefaultLock bool
	// masksETags says that the destination's default is SSE-KMS, under which ETags are no digests.
	masksETags bool
	// keepsKMSKey says that the source is the destination itself, which has its keys.
	keepsKMSKey bool
	settingsRun
	// beforeWrite runs before the first version is written or removed.
	beforeWrite func() error
	// The results of trustsTagCount and mayReadCopies.
	askedTags, askedCopies sync.Once
	countsTags             bool
	copiesHidden           error

	confirmed confirmedPages
	failed    keySet
	failures  atomic.Int64
	tally     tally
	differing differingKeys
	// clientKeys counts the keys that a final run finds only clients to have written.
	clientKeys atomic.Int64
	// bucketKept is why a final run does not remove a bucket that the source has deleted.
	bucketKept string
	// ofClients says that the destination has versions of clients or of other sources.
	ofClients atomic.Bool
	// servesMore says that the destination serves a version that the source does not, or may do so. The
	// source's policy must not open that.
	servesMore atomic.Bool
	// written says that the source was written to during a final run.
	written atomic.Bool
}

// blocked is an error that stops the import of a bucket.
type blocked struct{ error }

func (b blocked) Unwrap() error { return b.error }

// attempt runs a pass over the bucket, and reports its failure as a notice. It returns an error only if
// that ends the run.
func (b *bucket) attempt(ctx context.Context, pass func(context.Context) error) (ok bool, err error) {
	switch err := pass(ctx); {
	case ctx.Err() != nil:
		return false, ctx.Err()
	case fatal(err):
		return false, fmt.Errorf("%w; run the import again to continue", err)
	case err == errStopped:
		return false, nil
	case err != nil:
		b.notice(Notice{Type: Failed, Bucket: b.name, Reason: err.Error()})
		return false, nil
	}
	return true, nil
}

func (b *bucket) copyMethod() method {
	if b.versioned {
		return versionsByMarker
	}
	return objectsByEntry
}

func (b *bucket) copyListing() *listing {
	if b.root != nil {
		return b.listFiles(folderWindow, false)
	}
	return &listing{endpoint: b.from, bucket: b.name, method: b.copyMethod(), ended: b.deleted}
}

// checkListings differ from copyListing in the request, the size of a page and how they continue.
func (b *bucket) checkListings() (list []*listing) {
	if b.root != nil {
		return []*listing{b.listFiles(folderWindow-checkPage, !b.differing.known)}
	}
	methods := []method{objectsByToken}
	if b.versioned {
		methods = []method{versionsByEntry, objectsByToken}
	}
	for _, m := range methods {
		list = append(list, &listing{endpoint: b.from, bucket: b.name, method: m, pageSize: checkPage, ended: b.deleted})
	}
	return list
}

// copy is the first pass, and the first step that writes. Before any version, it applies the source's
// denials and deactivates imported lifecycle rules.
func (b *bucket) copy(ctx context.Context) error {
	if b.record.Missing == missingKept {
		b.notice(Notice{Type: Extra, Bucket: b.name, Reason: "the source has deleted this bucket; it was kept, as you have decided"})
		if err := b.writeRecord(ctx); err != nil {
			return err
		}
		return errStopped
	}
	if b.root != nil {
		if err := b.prepareForFiles(ctx); err != nil {
			return err
		}
	} else {
		if err := b.prepare(ctx); err != nil {
			return err
		}
		// Both protect the versions that are there already, so one runs even if the other fails.
		accessErr := b.restrictAccess(ctx)
		rulesErr := b.reviewRules(ctx)
		if err := errors.Join(accessErr, rulesErr); err != nil {
			return err
		}
	}
	if b.deleted && !b.opt.Final {
		return errors.New("the source has deleted this bucket: --final removes what earlier runs brought")
	}
	b.beforeWrite = sync.OnceValue(func() error {
		if err := b.prepareWrites(ctx); err != nil {
			return blocked{err}
		}
		return nil
	})
	if b.differing.known {
		return b.importDiffering(ctx)
	}
	listings := []*listing{b.copyListing()}
	if b.opt.DryRun {
		listings = append(listings, b.checkListings()...)
	}
	if err := b.walk(ctx, listings, b.importKey); err != nil {
		return err
	}
	if err := b.noteDoubt(ctx); err != nil {
		return err
	}
	// The keys of the operator's list come last, so that those which a listing has are copied with their history.
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(b.opt.Parallel)
	for _, name := range slices.Compact(slices.Sorted(slices.Values(b.opt.Keys[b.sourceName]))) {
		group.Go(func() error { return b.settle(groupCtx, name, b.importNamed(groupCtx, name)) })
	}
	return group.Wait()
}

// complete is the last pass. It checks the bucket against other listings, and then installs its settings,
// or removes it if the source has deleted it.
func (b *bucket) complete(ctx context.Context) error {
	if err := b.checkRemoved(ctx); err != nil {
		return err
	}
	if !b.opt.DryRun {
		listings := b.checkListings()
		err := b.walk(ctx, listings, b.checkKey)
		if err == nil && b.root != nil && b.opt.Final && b.failures.Load() == 0 {
			err = listings[0].tree.recount(ctx)
		}
		if err != nil {
			return fmt.Errorf("the check did not finish: %w", err)
		}
		if err := b.endWrites(ctx); err != nil {
			return err
		}
	}
	b.reportClientKeys()
	if b.deleted {
		return b.removeBucket(ctx)
	}
	return b.completeSettings(ctx)
}

// readVersioning asks the source for the bucket, and returns the headers of the response.
func (b *bucket) readVersioning(ctx context.Context) (http.Header, error) {
	if b.root != nil {
		return nil, nil
	}
	h, doc, err := b.from.do(ctx, b.call(http.MethodGet, "versioning", nil))
	_, listed := b.source.created[b.sourceName]
	b.deleted = signed.HasCode(err, "NoSuchBucket") && s3client.StatusOf(err) == http.StatusNotFound
	switch {
	case b.deleted && listed:
		return nil, fmt.Errorf("the source lists it, but %w: run the import again", err)
	case b.deleted, b.lacksSetting(ctx, "versioning", h, doc, err):
		doc = nil
	case err != nil:
		return nil, err
	case rootOf(doc) != "VersioningConfiguration" || xml.Unmarshal(doc, new(struct{})) != nil:
		return nil, b.from.unexpected("the versioning of the bucket " + b.sourceName)
	}
	b.versioning, b.versioned = doc, versioningOf(doc) != ""
	if !b.deleted {
		b.recognize(ctx, h)
	}
	if bytes.Contains(doc, []byte("<Exclude")) { // an extension of MinIO
		b.source.minio = true
	}
	return h, nil
}

// checkVersioning fails if the source claims never to have had versioning, although earlier runs found it.
// All older versions would then seem deleted.
func (b *bucket) checkVersioning() error {
	if b.record.Versioned && !b.versioned && !b.deleted {
		return errors.New("the source says that it never had versioning, but earlier runs found it: check what responds at its URL")
	}
	b.record.Versioned = b.record.Versioned || b.versioned
	return nil
}

// prepare creates the bucket with the settings that its versions depend on. It first checks that the source
// is still as planned, because the plan may be days old.
func (b *bucket) prepare(ctx context.Context) error {
	if err := b.confirmAtStart(ctx); err != nil {
		return err
	}
	planned := b.deleted
	source, err := b.readVersioning(ctx)
	if err != nil {
		return err
	} else if b.deleted != planned || contradict(b.record.Identity, source.Get(replicator.IdentityHeader)) {
		return errChanged
	}
	if err := b.openDestination(ctx, source); err != nil {
		return err
	}
	if err := b.checkVersioning(); err != nil {
		return err
	}
	if err := b.writeRecord(ctx); err != nil {
		return err
	}
	encryption, _ := b.setting(ctx, b.to, "encryption") // the last pass reports it
	b.masksETags = bytes.Contains(encryption, []byte(store.SSEKMS))
	if bytes.Contains(b.versioning, []byte("<Exclude")) {
		b.changed("versioning", "prefixes and folders cannot be excluded from versioning")
	}
	return b.copyVersioning(ctx, versioningOf(b.versioning))
}

// findDestination looks for the bucket at the destination. Source has the headers of the source's response
// to the request for its versioning.
func (b *bucket) findDestination(ctx context.Context, source http.Header) error {
	own, doc, err := b.to.do(ctx, b.call(http.MethodGet, "versioning", nil))
	b.absent = signed.HasCode(err, "NoSuchBucket")
	switch {
	case b.absent:
		return nil
	case err != nil:
		return err
	case own.Get(replicator.SourcesHeader) == "":
		return b.oldGateway()
	case own.Get(replicator.IdentityHeader) == source.Get(replicator.IdentityHeader):
		return errors.New("source and destination are the same bucket")
	}
	b.foundVersioning, b.knowsDefaultLock = versioningOf(doc), own.Get(replicator.DefaultLockHeader) != ""
	return nil
}

// openDestination creates the bucket if the plan found none, and learns of sources that have come since.
func (b *bucket) openDestination(ctx context.Context, source http.Header) error {
	if b.opt.DryRun {
		b.record.Created = b.record.Created || b.absent
		return nil
	}
	create := b.absent
	// A bucket is created together with its record, so that no interruption leaves one that seems to be a client's.
	if create {
		made := b.record
		made.Created = true
		b.expectDefaultBlock(&made)
		if err := b.createBucket(ctx, b.name, mustJSON(records{Format: recordFormat, Sources: []record{made}})); err != nil {
			return err
		}
		if err := b.findDestination(ctx, source); err != nil {
			return err
		}
	}
	stored, err := b.readRecords(ctx, b.name)
	if err != nil {
		return err
	}
	if create && stored.find(b.record.ID) >= 0 { // else somebody else was first
		b.useRecords(stored, b.record.ID)
		return b.ownDefaultBlock(ctx)
	} else if b.records.base != nil && stored.find(b.record.ID) < 0 {
		return errReplacedBucket
	}
	b.records.stored = stored
	b.others = slices.DeleteFunc(slices.Clone(stored.Sources), func(r record) bool { return r.ID == b.record.ID })
	return nil
}

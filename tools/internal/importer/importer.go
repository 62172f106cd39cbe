package importer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/s3client"
	"ashlar/tools/internal/importer/importplan"
	"ashlar/tools/internal/provision/iamsync"
	"ashlar/tools/signed"
)

// Options say what to import.
type Options struct {
	Source, Destination signed.Client
	// Directory, if set, replaces Source. Its files go into the one bucket of Buckets.
	Directory string
	// Buckets are all of the source if empty.
	Buckets []string
	// Keys are imported also if the source does not list them; by bucket.
	Keys map[string][]string
	// Rename gives buckets of the source other names at the destination. The others get Prefix.
	Rename map[string]string
	Prefix string
	// Identities, if set, are imported before the buckets. IdentitiesOnly imports no bucket.
	Identities     importplan.Part
	IdentitiesOnly bool
	// Accept are the codes of the guards that the operator accepts.
	Accept []string
	// Acknowledge are the ids of the differences that the operator accepts.
	Acknowledge []string
	// MovedFrom is the URL under which earlier runs read this source.
	MovedFrom string
	// KeepDays is how long a final run can be undone. 0 means DefaultKeepDays.
	KeepDays int
	// Parallel is the number of transfers at once.
	Parallel int
	// DryRun reports what the run would do, and changes nothing.
	DryRun bool
	// Final is the cut-over: it also removes what earlier runs brought and the source no longer has.
	Final bool
	// AllowRemovals is a number of removals that is plausible whatever the source looks like.
	AllowRemovals int64
	// ShownDir, if set, is where stopped runs note their removals. AllowRemovals then covers only those.
	ShownDir string
	// Confirm, if set, is asked after the removals were reported. Its error ends the run before its first change.
	Confirm func(removals int64) error
	// Quick does not compare the tags and locks of versions that are there. Verify compares their data too.
	Quick, Verify bool
	// IgnoreETags is for sources whose ETags are not MD5 digests.
	IgnoreETags bool
}

// The types of notices.
const (
	Failed  = "failed"  // it was not imported
	Changed = "changed" // it was imported with a difference
	Extra   = "extra"   // only the destination has it
	Remove  = "remove"  // an earlier run brought it, and this run removes it
	Stop    = "stop"    // a guard: the run changes nothing until the operator accepts it
	Restore = "restore" // an undo brings it back
	Note    = "note"    // advice; it is no difference

	Acknowledged = "acknowledged" // a difference that the operator accepts; it does not fail the run
)

// Notice is a difference between source and destination, with its reason.
type Notice struct {
	Type    string `json:"type"`
	Bucket  string `json:"bucket,omitempty"`
	Key     string `json:"key,omitempty"`
	Version string `json:"version,omitempty"`
	// Item names a setting or an identity.
	Item   string `json:"item,omitempty"`
	Reason string `json:"reason"`
	// ID names a difference for Options.Acknowledge. Detail is what it depends on beside the other fields.
	ID     string `json:"id,omitempty"`
	Detail string `json:"-"`
	// Group, if set, gives all differences of the bucket with this value one ID.
	Group string `json:"-"`
	// Accept is the code that accepts a guard. AcceptNew accepts a changed source as a separate one.
	Accept    string `json:"accept,omitempty"`
	AcceptNew string `json:"accept_new,omitempty"`
}

// Import is one run. Its counters may be read at any time.
type Import struct {
	// Present were there before. In a dry run, Copied, Bytes and Removed are what is left to do.
	Buckets, Copied, Present, Updated, Removed, Bytes atomic.Int64
	// Replacements are the objects that a final run plans to replace.
	Replacements atomic.Int64
	// Target describes the destination before the run. It is set when Run returns.
	Target replicator.ImportTarget

	opt      Options
	from, to *endpoint
	source   source
	plan     *importplan.Plan
	removals removals
	keeper   keeper
	// inDoubt says that the run may be reading another store than earlier ones. If that holds for one bucket
	// it holds for all, because they come from the same store.
	inDoubt bool
	// listed has the destination's names of the selected buckets. extraBuckets are those that only the destination has.
	listed       map[string]bool
	extraBuckets []string
	slots        chan struct{} // one for each transfer
	mu           sync.Mutex    // serializes report
	report       func(Notice)

	differences differences

	root            *os.Root     // of Options.Directory, or nil
	bulkPausedUntil atomic.Int64 // in nanoseconds since 1970
}

// New returns an import that calls report for each notice, one at a time.
func New(opt Options, report func(Notice)) *Import {
	im := &Import{opt: opt, report: report, differences: newDifferences(opt.Acknowledge), slots: make(chan struct{}, opt.Parallel),
		from: newEndpoint("source", opt.Source, opt.Parallel), to: newEndpoint("destination", opt.Destination, opt.Parallel)}
	im.from.contact.announce, im.to.contact.announce = im.notice, im.notice
	return im
}

func (im *Import) notice(n Notice) {
	im.mu.Lock()
	defer im.mu.Unlock()
	im.report(im.differences.identify(n))
}

// Run imports the buckets. It returns an error only if it cannot continue.
func (im *Import) Run(ctx context.Context) (err error) {
	defer im.from.HTTP.CloseIdleConnections()
	defer im.to.HTTP.CloseIdleConnections()
	defer im.removals.close()
	defer func() {
		if err == nil {
			im.reportAcknowledgements()
		}
	}()
	if im.opt.Directory != "" {
		if err := im.openDirectory(); err != nil {
			return err
		}
		defer im.root.Close()
	}
	if im.Target, err = im.askTarget(ctx, nil); err != nil {
		return err
	}
	buckets, err := im.planRun(ctx)
	if err == nil {
		err = im.passGuards()
	}
	if err == nil {
		err = im.ask(ctx)
	}
	if err != nil {
		return err
	}
	im.inDoubt = slices.ContainsFunc(buckets, (*bucket).isInDoubt)
	im.findInterrupted(ctx)
	var unsaved iamsync.Unsaved                 // the buckets may have access to take away too
	if part := im.opt.Identities; part != nil { // first, so that no revoked key reads what this run copies
		if err := unsaved.Keep(part.Apply(ctx, im.plan)); err != nil {
			return err
		}
	}
	if err := unsaved.Join(im.importBuckets(ctx, buckets)); err != nil {
		return err
	}
	// If the URL has led to another store in between, the run must not pass for a success.
	if err := im.confirmSource(ctx); err != nil {
		return err
	}
	im.advise(buckets)
	im.markFinished(ctx, im.keeper.undoIDs())
	im.dropExpired(ctx)
	im.forgetShown()
	return nil
}

// importBuckets makes the changes. A final run copies into all buckets before it removes from one.
func (im *Import) importBuckets(ctx context.Context, buckets []*bucket) error {
	var waiting []*bucket
	for _, b := range buckets {
		ok, err := b.attempt(ctx, b.copy)
		if ok && im.opt.Final {
			waiting = append(waiting, b)
			continue
		} else if ok {
			_, err = b.attempt(ctx, b.complete)
		}
		b.failed.forget()
		if err != nil {
			return err
		}
		im.Buckets.Add(1)
	}
	if err := im.remove(ctx, waiting); err != nil {
		return err
	}
	for _, b := range waiting {
		if _, err := b.attempt(ctx, b.complete); err != nil {
			return err
		}
		im.Buckets.Add(1)
	}
	return nil
}

// needsMinIOAnswers cannot name the objects: MinIO does not record how a key was spelled.
const needsMinIOAnswers = `MinIO stores the key /a/b as a/b, and it is imported under that name. Applications whose keys begin with a slash ` +
	`find their objects only with answers = "minio" in gateway.toml. Batch uploads, mc watch and mc rm --purge need that setting too`

// advise reports what the comparison of the buckets cannot show.
func (im *Import) advise(planned []*bucket) {
	for _, name := range im.extraBuckets {
		im.notice(Notice{Type: Extra, Bucket: name, Reason: "only the destination has this bucket; it was kept"})
	}
	for _, name := range slices.Sorted(maps.Keys(im.opt.Keys)) {
		_, listed := im.source.created[name]
		if im.selectsAll() && !listed && !slices.ContainsFunc(planned, func(b *bucket) bool { return b.sourceName == name }) {
			im.notice(Notice{Type: Failed, Bucket: name, Reason: "the list of keys names it, but the source has no such bucket"})
		}
	}
	if im.source.minio && !im.Target.MinIO {
		im.notice(Notice{Type: Note, Reason: needsMinIOAnswers})
	}
	if im.source.minio && im.opt.Final {
		im.notice(Notice{Type: Note, Reason: unlikeMinIO})
	}
	if im.source.minio && im.opt.Keys == nil {
		im.notice(Notice{Type: Note, Reason: hiddenByMinIO})
	} else if im.source.seaweed && im.opt.Keys == nil {
		im.notice(Notice{Type: Note, Reason: hiddenBySeaweed})
	}
}

// fatal reports whether an error would repeat for everything that follows.
func fatal(err error) bool {
	return errors.Is(err, errOffline) || errors.Is(err, errOldGateway) ||
		signed.HasCode(err, "InvalidAccessKeyId") || signed.HasCode(err, "ExpiredToken")
}

var errOldGateway = errors.New("does not accept this import: name a gateway of Ashlar with --endpoint, and upgrade all gateways first")

func (im *Import) oldGateway() error { return fmt.Errorf("%s %w", im.to.Endpoint, errOldGateway) }

// askTarget asks what the destination supports. If the key may not ask, everything is assumed to work, and
// a missing feature fails where it is used.
func (im *Import) askTarget(ctx context.Context, q url.Values) (t replicator.ImportTarget, err error) {
	c := s3client.Call{Method: http.MethodGet, Query: url.Values{replicator.SubresourceImport: {""}}}
	maps.Copy(c.Query, q)
	switch _, doc, err := im.to.do(ctx, c); {
	case signed.HasCode(err, "AccessDenied"):
		return replicator.ImportTarget{Encrypts: true}, nil
	case err != nil:
		return t, err
	case json.Unmarshal(doc, &t) != nil || t.UserID == "":
		return t, im.oldGateway()
	}
	return t, nil
}

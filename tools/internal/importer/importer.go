// Package importer copies buckets from any S3 store into Ashlar: `ashlar import`.
//
// It keeps no state. It walks the version listings of both sides together and sends what is
// missing through the route for replicas. The id of a copy is its source's time and a hash of
// its source's id, so every step can be repeated. The source receives only GET and HEAD.
//
//	endpoint.go   requests and retries      listing.go    version listings, key by key
//	bucket.go     the walk over a bucket    copy.go       the data of a version
//	compare.go    tags, locks and data      settings.go   a bucket's configuration
//	lifecycle.go  its lifecycle rules
package importer

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"

	"ashlar/tools/signed"
)

// Options say what to import.
type Options struct {
	Source, Destination signed.Client
	// Buckets are all of the source if empty.
	Buckets []string
	// Parallel is the number of transfers at once.
	Parallel int
	// DryRun only counts what is missing.
	DryRun bool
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
}

// Import is one run. Its counters may be read at any time.
type Import struct {
	// Present were there before. In a dry run, Copied and Bytes are what is missing.
	Buckets, Copied, Present, Updated, Bytes atomic.Int64

	opt      Options
	from, to *endpoint
	slots    chan struct{} // one for each transfer
	mu       sync.Mutex    // serializes report
	report   func(Notice)
}

// New returns an import that calls report for each notice, one at a time.
func New(opt Options, report func(Notice)) *Import {
	return &Import{opt: opt, report: report, slots: make(chan struct{}, opt.Parallel),
		from: newEndpoint("source", opt.Source, opt.Parallel), to: newEndpoint("destination", opt.Destination, opt.Parallel)}
}

func (im *Import) notice(n Notice) {
	im.mu.Lock()
	defer im.mu.Unlock()
	im.report(n)
}

// Run imports the buckets. It returns an error only if it cannot continue.
func (im *Import) Run(ctx context.Context) error {
	defer im.from.http.CloseIdleConnections()
	defer im.to.http.CloseIdleConnections()
	names, err := im.bucketNames(ctx)
	if err != nil {
		return err
	}
	for _, name := range names {
		b := &bucket{Import: im, name: name}
		switch err := b.run(ctx); {
		case ctx.Err() != nil:
			return ctx.Err()
		case fatal(err):
			return fmt.Errorf("%w; run the import again to continue", err)
		case err != nil:
			im.notice(Notice{Type: Failed, Bucket: name, Reason: err.Error()})
		}
		im.Buckets.Add(1)
	}
	return nil
}

// fatal reports whether an error would repeat for everything that follows.
func fatal(err error) bool {
	return errors.Is(err, errOffline) || signed.HasCode(err, "InvalidAccessKeyId") || signed.HasCode(err, "ExpiredToken")
}

func (im *Import) bucketNames(ctx context.Context) (names []string, err error) {
	if len(im.opt.Buckets) > 0 {
		return im.opt.Buckets, nil
	}
	for token := ""; ; {
		var page struct {
			Names []string `xml:"Buckets>Bucket>Name"`
			Token string   `xml:"ContinuationToken"`
		}
		call := signed.Call{Method: http.MethodGet, Query: optional("continuation-token", token)}
		if err := im.from.decode(ctx, call, &page); err != nil {
			return nil, fmt.Errorf("cannot list the buckets: %w", err)
		}
		if names = append(names, page.Names...); page.Token == "" || page.Token == token {
			return names, nil
		}
		token = page.Token
	}
}

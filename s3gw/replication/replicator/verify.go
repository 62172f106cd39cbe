package replicator

import (
	"cmp"
	"context"
	"sync"

	"ashlar/s3gw/internal/replication/transfer"
	"ashlar/s3gw/store"
)

// The types of the lines of a comparison.
const (
	Missing = "missing" // the destination lacks a version
	Pending = "pending" // it has not been sent yet
	Extra   = "extra"   // only the destination has it
	Differs = "differs"
	// Summary follows the differences of a destination. It has an Error if not all was compared.
	Summary = "summary"
	// Alive is sent while there is nothing to say, and End when all destinations are done.
	Alive = "alive"
	End   = "end"
)

// Finding is one line of a comparison.
type Finding struct {
	Type        string `json:"type"`
	Destination string `json:"destination,omitempty"`
	Key         string `json:"key,omitempty"`
	Version     string `json:"version,omitempty"`
	Detail      string `json:"detail,omitempty"`
	// Versions that were compared, and the Differences found, in a Summary.
	Versions    int64  `json:"versions,omitempty"`
	Differences int64  `json:"differences,omitempty"`
	Error       string `json:"error,omitempty"`
}

// Verify compares the versions under a prefix with those of each destination: their lists, and with deep
// also content, metadata, tags and locks. It never calls found concurrently.
func (r *Replicator) Verify(ctx context.Context, feed *store.Feed, prefix string, deep bool, found func(Finding)) error {
	c, _, err := configOf(feed)
	if c == nil || err != nil {
		return err
	}
	for i := range c.Remotes {
		v := &verifier{deep: deep, found: found}
		v.mu.summary = Finding{Type: Summary, Destination: c.Remotes[i].String()}
		if !c.Active(i) {
			continue
		}
		v.sender = r.sender(feed, c, i)
		if err = v.identify(ctx); err == nil {
			err = v.compare(ctx, store.VersionsRequest{Bucket: feed.Bucket().Name, Prefix: prefix, Max: store.ListMax})
		}
		if err != nil {
			v.mu.summary.Error = err.Error()
		}
		found(v.mu.summary)
	}
	return nil
}

type verifier struct {
	sender
	deep  bool
	found func(Finding)
	mu    struct {
		sync.Mutex
		summary Finding
	}
}

// identify makes sure that the comparison is with the bucket that the name leads to now.
func (v *verifier) identify(ctx context.Context) error {
	if v.blocked != nil {
		return v.blocked
	}
	b := v.feed.Bucket()
	now, err := v.target.identify(ctx, v.Remote, sighting{own: v.source.Identity(&b.Bucket)})
	v.Native = now.Native
	if err == errSelf {
		return err
	}
	return nil // the listing reports the other errors
}

// report counts a version, and reports it unless kind is empty.
func (v *verifier) report(o *store.Object, kind, detail string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.mu.summary.Versions++
	if kind != "" {
		v.mu.summary.Differences++
		v.found(Finding{Type: kind, Destination: v.String(), Key: o.Key, Version: o.Version, Detail: detail})
	}
}

func (v *verifier) compare(ctx context.Context, req store.VersionsRequest) error {
	here, there := &listing{list: v.source.ListVersions, req: req}, &listing{list: v.listVersions, req: req}
	versions := transfer.Comparison[store.Object]{
		Position: func(o *store.Object) string { return o.Key },
		Agree:    func(o, theirs *store.Object) bool { return listedDifference(o, theirs) == "" },
		ID:       func(o *store.Object) string { return o.Version },
		CopyOf:   v.copyOf,
	}
	return transfer.Inspect(ctx, versions.Pairs(here.versions(ctx), there.versions(ctx)), v.inspect)
}

// inspect reports a pair that the rules cover.
func (v *verifier) inspect(ctx context.Context, p transfer.Pair[store.Object]) error {
	switch o := p.Here; {
	case p.Result == transfer.OnlyThere:
		if v.config.Covers(v.index, p.There.Key) {
			v.report(p.There, Extra, "")
		}
	case o.ReplicationRule(v.config, v.index) == nil, v.withholds(o):
	case p.Result == transfer.OnlyHere:
		v.reportAbsent(ctx, o)
	case p.Result == transfer.Differs:
		v.report(o, Differs, listedDifference(o, p.There))
	default:
		detail, err := v.contentDifference(ctx, o, p.There)
		if err != nil {
			return err
		}
		kind := ""
		if detail != "" {
			kind = Differs
		}
		v.report(o, kind, detail)
	}
	return nil
}

// reportAbsent says why a version has no copy.
func (v *verifier) reportAbsent(ctx context.Context, o *store.Object) {
	switch {
	case o.EncryptedBy(store.SSEC):
		v.report(o, Missing, "encrypted with a customer's key, which the gateways do not have")
	case !v.Native && (plain{v.remote}).checkKey(ctx, o.Key) != nil:
		v.report(o, Missing, "the destination may change its key")
	case o.Replication.Delivery(v.ID()).Failed:
		v.report(o, Missing, "rejected by the destination")
	case !v.ours(o):
		v.report(o, Missing, "a replica, which only a resync sends")
	case v.due(o):
		v.report(o, Pending, "")
	case !versioned(o.Replication.Delivery(v.ID()).Version) && (o.DeleteMarker || !o.Latest):
		v.report(o, "", "") // the destination keeps nothing for it
	default:
		v.report(o, Missing, "it was sent, and is gone")
	}
}

// copyOf finds the copy of a version. The null version of one bucket may have an id in the other.
func (v *verifier) copyOf(o *store.Object, copies map[string]*store.Object) *store.Object {
	if !v.Native {
		return copies[o.Replication.Delivery(v.ID()).Version]
	}
	null := copies[store.NullVersion]
	if null != nil && null.Modified.Unix() != o.Modified.Unix() || o.Version != store.NullVersion && !o.Replication.Replica {
		null = nil
	}
	return cmp.Or(copies[o.Replication.ID.String()], null)
}

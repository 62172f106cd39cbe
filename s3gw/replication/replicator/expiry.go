package replicator

import (
	"bytes"
	"context"
	"math"
	"net/http"
	"net/url"
	"time"

	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

const (
	// expiryAgeMin is the age below which a remote is not asked for its rules. Most absent versions are in flight then.
	expiryAgeMin = 24 * time.Hour
	// rulesBytesMax is more than the thousand rules that S3 allows take.
	rulesBytesMax = 4 << 20
)

// expired reports whether the remote's lifecycle rules explain why it lacks a version.
// Rules that the remote withholds, or that Ashlar does not understand, explain nothing.
func (r *remote) expired(ctx context.Context, o *store.Object) (bool, error) {
	if time.Since(o.Modified) < expiryAgeMin {
		return false, nil
	}
	var doc bytes.Buffer
	_, err := r.do(ctx, request{method: http.MethodGet, query: url.Values{"lifecycle": {""}}, sink: &doc, sinkBytesMax: rulesBytesMax})
	if isPermanent(err) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	rules, err := s3.ParseRemoteLifecycle(doc.Bytes())
	return err == nil && earliestDeletion(rules, o).Reached(time.Now()), nil
}

// earliestDeletion returns when rules can delete the copy of a version.
func earliestDeletion(rules *lifecycle.Config, o *store.Object) lifecycle.Due {
	v := &lifecycle.Version{Key: o.Key, Bytes: o.Bytes, Tags: o.Tags, Modified: o.Modified, Marker: o.DeleteMarker}
	var clock lifecycle.Clock
	noncurrentSince := o.Modified
	if o.Latest && o.DeleteMarker {
		return rules.Lone(v, clock)
	} else if o.Latest { // its expiry only adds a delete marker
		noncurrentSince = rules.Expiry(v, clock).At
	}
	if noncurrentSince.IsZero() {
		return lifecycle.Due{}
	}
	return rules.Noncurrent(v, noncurrentSince, math.MaxInt, clock)
}

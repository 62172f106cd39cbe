package replicator

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"time"

	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/s3client"
	"ashlar/s3gw/store"
)

const (
	// expiryAgeMin is how long a version must have been at the remote before expiry can explain its absence.
	expiryAgeMin = 24 * time.Hour
	// rulesBytesMax is enough for the thousand rules that S3 allows.
	rulesBytesMax = 4 << 20
	// rulesKeptFor is how long the rules are cached, so that a walk need not read them for each absent version.
	rulesKeptFor = time.Minute
)

// remoteRules are the lifecycle rules of a remote.
type remoteRules struct {
	config *lifecycle.Config // nil without rules
	// unreadable is set if the remote withholds them, or Ashlar does not understand them.
	unreadable error
	at         time.Time
}

// readRules fails only if a later attempt may succeed.
func (r *remote) readRules(ctx context.Context) (*remoteRules, error) {
	if kept := r.rules.Load(); kept != nil && time.Since(kept.at) < rulesKeptFor {
		return kept, nil
	}
	var doc bytes.Buffer
	rules := &remoteRules{at: time.Now()}
	_, err := r.do(ctx, request{method: http.MethodGet, query: url.Values{"lifecycle": {""}}, sink: &doc, sinkBytesMax: rulesBytesMax})
	switch {
	case err == nil:
		rules.config, rules.unreadable = s3.ParseRemoteLifecycle(doc.Bytes())
	case !isPermanent(err):
		return nil, err
	case s3client.StatusOf(err) == http.StatusForbidden:
		rules.unreadable = fmt.Errorf("the target's access key needs s3:GetLifecycleConfiguration: %w", err)
	case s3client.StatusOf(err) != http.StatusNotFound:
		rules.unreadable = err
	}
	r.rules.Store(rules)
	return rules, nil
}

// explainAbsence fails with errLacking unless the remote's lifecycle rules can have deleted a version.
func (s *sender) explainAbsence(ctx context.Context, o *store.Object) error {
	arrival := s.witnessOf(o).arrival()
	if time.Since(arrival) < expiryAgeMin {
		return errLacking
	}
	rules, err := s.readRules(ctx)
	if err != nil {
		return err
	}
	if rules.unreadable != nil {
		return fmt.Errorf("%w; it may have expired there, but the lifecycle rules cannot be read: %.300v", errLacking, rules.unreadable)
	}
	superseded, err := s.superseded(ctx, o)
	if err != nil || s.mayBeDeleted(rules.config, o, arrival, superseded) {
		return err
	}
	return errLacking
}

// superseded reports whether the remote has got a later version of the key. It does not get every delete marker.
func (s *sender) superseded(ctx context.Context, o *store.Object) (bool, error) {
	if o.Latest {
		return false, nil
	}
	newest, err := s.newestSent(ctx, o.Key)
	return err == nil && newest.Replication.ID != o.Replication.ID && s.expects(&newest) && !s.due(&newest), err
}

// mayBeDeleted reports whether rules can have deleted the copy of a version by now.
func (r *remote) mayBeDeleted(rules *lifecycle.Config, o *store.Object, arrival time.Time, superseded bool) bool {
	var clock lifecycle.Clock
	now := time.Now()
	v := &lifecycle.Version{Key: o.Key, Bytes: o.Bytes, Tags: o.Tags, Modified: o.Modified, Marker: o.DeleteMarker}
	if !r.Native { // other stores give a copy their own time
		v.Modified = arrival
	}
	deletedIfNoncurrent := func(since time.Time) bool { return rules.Noncurrent(v, since, math.MaxInt, clock).Reached(now) }
	switch {
	case superseded:
		return deletedIfNoncurrent(arrival)
	case v.Marker: // it goes only after the versions behind it
		return rules.Lone(v, clock).Reached(now) && deletedIfNoncurrent(arrival)
	}
	// The expiry of a current version only adds a delete marker, and not before the version's arrival.
	expiry := rules.Expiry(v, clock)
	return expiry.Reached(now) && deletedIfNoncurrent(expiry.At) && deletedIfNoncurrent(arrival)
}

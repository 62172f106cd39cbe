package undelete

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"ashlar"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/s3client"
	"ashlar/tools/internal/cli/risk"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/signed"
)

// capacityKey is the document in which a gateway tells what still fits into a bucket.
const capacityKey = ".system-d26a9498-cb7c-4a87-a44a-8ae204f5ba6c/capacity.xml"

// rule is what a restore must know of a lifecycle rule. Its tags and sizes count as matching.
type rule struct {
	ID, Status     string
	Prefix         string
	FilterPrefix   string    `xml:"Filter>Prefix"`
	AndPrefix      string    `xml:"Filter>And>Prefix"`
	Date           time.Time `xml:"Expiration>Date"`
	NoncurrentDays int       `xml:"NoncurrentVersionExpiration>NoncurrentDays"`
	NoncurrentKeep int       `xml:"NoncurrentVersionExpiration>NewerNoncurrentVersions"`
}

// guards collects what speaks against a plan.
type guards struct {
	rules []rule
	now   time.Time
	// into is the destination, if that is not the source.
	into string
	// objections are sentences. Each stops the restore, unless all of its risks are accepted.
	objections map[string][]risk.Risk
	warnings   map[string]bool
	// expiring is a rule that deletes the noncurrent versions of a key that is hidden on a guess, or nil.
	expiring *rule
}

func (g *guards) object(sentence string, risks ...risk.Risk) { g.objections[sentence] = risks }

// readSettings reads what the guards and the plan must know of the destination.
func (r *restore) readSettings(ctx context.Context, now time.Time) error {
	b, g := r.destination, &r.guards
	*g = guards{now: now, into: r.Into, objections: map[string][]risk.Risk{}, warnings: map[string]bool{}}
	h, err := b.do(ctx, signed.Call{Method: http.MethodGet, Query: url.Values{"versioning": {""}}, Header: http.Header{s3.IfVersioned: {"true"}}}, nil)
	if err != nil {
		return err
	}
	if h.Get(s3.IfVersioned) == "" {
		g.object("the gateway runs version 4 or older, which would destroy null versions if versioning were suspended during the run: upgrade the cluster", risk.OlderGateways)
	}

	var lifecycle struct{ Rule []rule }
	switch _, err := b.setting(ctx, "lifecycle", &lifecycle); {
	case denied(err):
		g.object("this access key may not read the lifecycle rules (s3:GetLifecycleConfiguration), which can delete older versions when one is added", risk.Expiry)
	case err != nil && !signed.HasCode(err, "NoSuchLifecycleConfiguration"):
		return err
	}
	g.rules = slices.DeleteFunc(lifecycle.Rule, func(r rule) bool { return r.Status != "Enabled" })

	var lock struct {
		Mode string `xml:"Rule>DefaultRetention>Mode"`
	}
	if _, err := b.setting(ctx, "object-lock", &lock); err == nil && lock.Mode != "" { // no more than a warning depends on it
		g.warnings["each copy gets the bucket's default retention, in "+lock.Mode+" mode"] = true
	}

	if r.Into != "" { // the grants of one bucket must not open another
		return nil
	}
	var ownership struct {
		Mode string `xml:"Rule>ObjectOwnership"`
	}
	switch _, err := b.setting(ctx, "ownershipControls", &ownership); {
	case denied(err):
		g.warnings["ACLs are not copied: this access key may not ask whether the bucket has any (s3:GetBucketOwnershipControls)"] = true
	case err != nil && !signed.HasCode(err, "OwnershipControlsNotFoundError"):
		return err
	default:
		r.withACLs = ownership.Mode != "BucketOwnerEnforced"
	}
	return nil
}

func denied(err error) bool { return s3client.StatusOf(err) == http.StatusForbidden }

// check evaluates a step that adds to a key with so many versions.
func (g *guards) check(s *step, versions int) {
	if g.into != "" && s.Current.live() {
		g.object("bucket "+g.into+" has other objects, which would be overwritten or deleted: choose an empty bucket", risk.NonemptyDestination)
	}
	for _, r := range g.rules {
		if !strings.HasPrefix(s.Result.Key, r.Prefix+r.FilterPrefix+r.AndPrefix) { // it has one of them
			continue
		}
		if s.Guess && r.NoncurrentDays > 0 && (g.expiring == nil || r.NoncurrentDays < g.expiring.NoncurrentDays) {
			g.expiring = new(r)
		}
		switch {
		case r.NoncurrentKeep > 0 && versions > r.NoncurrentKeep:
			g.object(fmt.Sprintf("lifecycle rule %q keeps %s, so added versions would make it delete older ones: disable it",
				r.ID, ui.Count(r.NoncurrentKeep, "noncurrent version")), risk.Expiry)
		case r.NoncurrentKeep == 0 && r.NoncurrentDays > 0 && s.Current.live():
			g.warnings[fmt.Sprintf("lifecycle rule %q deletes the replaced versions after %s, and the restore can be undone only until then",
				r.ID, ui.Count(r.NoncurrentDays, "day"))] = true
		}
		if s.Result.Type == Restored && !r.Date.IsZero() && r.Date.Before(g.now) {
			g.object(fmt.Sprintf("lifecycle rule %q has a date in the past, so it would expire the restored objects at once: disable it", r.ID), risk.Expiry)
		}
	}
}

// checkGuesses objects to delete markers for objects that may have existed at the time.
func (r *restore) checkGuesses(ctx context.Context) {
	if r.summary.UnprovenDeletes == 0 {
		return
	}
	risks := []risk.Risk{risk.UnprovenDeletes}
	why, created := r.summary.Unproven, r.source.created(ctx)
	if r.To.Before(created) {
		why = fmt.Sprintf("bucket %s was created only at %s, so check the time", r.source.name, created.In(r.To.Location()).Format(time.RFC3339))
		risks = append(risks, risk.YoungerBucket)
	}
	text := fmt.Sprintf("the plan hides %s that may have existed at that time: %s", ui.Count(r.summary.UnprovenDeletes, "object"), why)
	if rule := r.guards.expiring; rule != nil {
		text += fmt.Sprintf("; lifecycle rule %q may have deleted the versions of that time, and destroys hidden ones after %s", rule.ID, ui.Count(rule.NoncurrentDays, "day"))
		risks = append(risks, risk.Expiry)
	}
	if len(r.unaccepted(risks)) > 0 {
		text += "; --dry-run lists such objects, and --keep-unproven leaves them as they are"
	}
	r.guards.object(text, risks...)
}

// unaccepted returns the flags of those risks that the operator has not accepted.
func (o *RestoreOptions) unaccepted(risks []risk.Risk) (flags []string) {
	for _, r := range risks {
		if !o.AcceptRisks && !slices.Contains(o.Accept, r) {
			flags = append(flags, r.Flag())
		}
	}
	return flags
}

// checkSpace objects if the copies do not fit. If the gateway does not tell, a write that does not fit ends the run.
func (g *guards) checkSpace(ctx context.Context, b *bucket, bytes int64) {
	if bytes == 0 {
		return
	}
	var doc struct{ Capacity, Available int64 }
	_, err := b.attempt(ctx, time.Minute, signed.Call{Method: http.MethodGet, Key: capacityKey}, &doc)
	if err == nil && doc.Capacity > 0 && bytes > doc.Available {
		g.object(fmt.Sprintf("the copies need %v, but %v are available to bucket %s: raise the quota, add capacity or restore a prefix",
			ashlar.FormatSize(bytes), ashlar.FormatSize(doc.Available), b.name), risk.LackOfSpace)
	}
}

func sentences[V any](set map[string]V) []string { return slices.Sorted(maps.Keys(set)) }

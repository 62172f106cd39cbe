package importer

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"ashlar/tools/internal/importer/importplan"
)

// A run continues a record only if nothing about the source has changed, or if the operator accepts
// the change. The record keeps the old facts until then, so every run finds the same change.
// A guard about the entire store names no bucket, so that one code accepts it for all.

// origin is a bucket of a source. What the source did not reveal is empty.
type origin struct {
	URL        string `json:"url"`
	Deployment string `json:"deployment,omitempty"`
	// Key is the access key that read it.
	Key           string `json:"key,omitempty"`
	Bucket        string `json:"bucket"`
	BucketCreated string `json:"created,omitempty"`
	// Identity is what an Ashlar source calls the bucket, whose creation time has only whole seconds.
	Identity string `json:"identity,omitempty"`
	// Directory tells a directory from another one at its path. It can also change at a restart, so it raises no guard.
	Directory string `json:"directory,omitempty"`
}

// errStopped says that a guard has reported a bucket, which cannot be planned until the operator decides.
var errStopped = errors.New("a guard stops the run")

// agree and contradict compare two facts about a source. Both are false if either fact is unknown.
func agree(a, b string) bool      { return a != "" && a == b }
func contradict(a, b string) bool { return a != "" && b != "" && a != b }

func (r *record) reachedAt(url string) bool {
	return r.URL == url || slices.Contains(r.FormerURLs, url)
}

// recreated reports whether now is another bucket than o, whatever their names.
func (o origin) recreated(now origin) bool {
	return contradict(o.BucketCreated, now.BucketCreated) || contradict(o.Identity, now.Identity)
}

// unchanged reports whether now has the record's URL, and no fact that contradicts it.
func (r *record) unchanged(now origin) bool {
	return r.reachedAt(now.URL) && !contradict(r.Deployment, now.Deployment) && !r.recreated(now)
}

// presume notes that the source is probably the deployment of a record, because it has that record's bucket.
func (s *source) presume(r *record) {
	if r.Deployment != "" && !slices.Contains(s.presumed, r.Deployment) {
		s.presumed = append(s.presumed, r.Deployment)
	}
}

// belongsElsewhere reports whether a bucket is missing because its record is of another deployment, which may have
// had the same URL. If the key may not ask for the deployment, the source's other buckets show which one it is.
func (b *bucket) belongsElsewhere(r *record) bool {
	s := &b.source
	if !b.deleted && !b.unlisted || r.Deployment == "" || r.Deployment == s.deployment {
		return false
	}
	if s.deployment != "" {
		return slices.Contains(s.apart, r.Deployment)
	}
	return len(s.presumed) > 0 && !slices.Contains(s.presumed, r.Deployment)
}

// resembles reports whether now may be the record's source, by its URL, its deployment or its creation time.
func (b *bucket) resembles(r *record, now origin) bool {
	if r.reachedAt(now.URL) {
		return !slices.Contains(b.source.apart, r.Deployment)
	}
	sameBucket := agree(r.BucketCreated, now.BucketCreated) && !r.recreated(now) && !contradict(r.Deployment, now.Deployment)
	return sameBucket || agree(r.Deployment, now.Deployment) || slices.ContainsFunc(b.source.formerURLs, r.reachedAt) && !r.recreated(now)
}

// identify finds this source among the bucket's records, or starts a record for it.
func (b *bucket) identify(stored records, now origin) error {
	var unchanged, similar []*record
	for i := range stored.Sources {
		switch r := &stored.Sources[i]; {
		case r.Bucket != now.Bucket, b.belongsElsewhere(r):
		case r.unchanged(now):
			unchanged = append(unchanged, r)
		case b.resembles(r, now):
			similar = append(similar, r)
		}
	}
	if b.deleted && slices.ContainsFunc(unchanged, b.source.hasWitness) { // the others may be of another store
		unchanged = slices.DeleteFunc(unchanged, func(r *record) bool { return !b.source.hasWitness(r) })
	}
	if len(unchanged) > 1 && !b.deleted {
		return errors.New("several sources at this URL were imported into it, and this run cannot tell which one it reads: use a key that may list the buckets")
	}
	if len(unchanged) > 0 && b.opt.MovedFrom != "" && slices.ContainsFunc(similar, func(r *record) bool { return r.reachedAt(b.opt.MovedFrom) }) {
		return errors.New("a run without --moved-from has imported this source into it as a separate one, and the two cannot be joined: leave the option out, or import into another bucket")
	}
	// Compare with the best candidates only, so that the operator is not asked about the others.
	otherDeployment := func(r *record) bool { return !agree(r.Deployment, now.Deployment) }
	if len(unchanged) > 0 {
		similar = unchanged
	} else if known := slices.DeleteFunc(slices.Clone(similar), otherDeployment); len(known) > 0 {
		similar = known
	}
	undecided := false
	for _, r := range slices.Backward(similar) { // the latest first
		switch b.compare(r, now) {
		case importplan.Same:
			b.continueRecord(stored, r, now)
			return nil
		case importplan.Undecided:
			undecided = true
		}
	}
	if undecided {
		return errStopped
	}
	// It is a new source.
	id := importplan.Digest(now.URL, now.Deployment, now.Bucket, now.BucketCreated, now.Identity)
	for stored.find(id) >= 0 { // that record began with this source, and another one has continued it
		id = importplan.Digest(id)
	}
	b.useRecords(stored, id)
	b.record.origin, b.record.Apart = now, b.source.apart
	return nil
}

// compare raises a guard for each way in which the source differs from a record, and returns the operator's choice.
func (b *bucket) compare(r *record, now origin) importplan.Choice {
	var guards []importplan.Guard
	switch {
	case contradict(r.Deployment, now.Deployment):
		guards = append(guards, deploymentGuard(r, now.Deployment))
	case !r.reachedAt(now.URL):
		guards = append(guards, importplan.Guard{Item: "source", Reason: fmt.Sprintf(
			"it looks like the source that earlier runs read at %s, but so does an outdated copy of it: check the URL", r.URL)})
	}
	switch {
	case contradict(r.Deployment, now.Deployment), b.deleted:
	case r.recreated(now):
		guards = append(guards, importplan.Guard{Bucket: b.name, Subject: r.ID + now.Identity, Reason: fmt.Sprintf(
			"earlier runs read a bucket %s that was created at %s, and this is another one, created at %s: it was recreated, or the URL leads to another store",
			r.Bucket, cmp.Or(r.BucketCreated, "an unknown time"), cmp.Or(now.BucketCreated, "an unknown time"))})
	case r.BucketCreated != "" && now.BucketCreated == "" && !agree(r.Identity, now.Identity):
		guards = append(guards, importplan.Guard{Bucket: b.name, Subject: r.ID,
			Reason: "the source does not list this bucket, so nothing shows that it is the one that earlier runs read: check the URL, and that the key may list the buckets"})
	}
	choice := importplan.Same
	for _, g := range guards {
		switch b.plan.Choose(g) {
		case importplan.Separate:
			return importplan.Separate
		case importplan.Undecided:
			choice = importplan.Undecided
		}
	}
	if contradict(r.Key, now.Key) {
		b.plan.Stop(keyGuard(r, now.Key))
	}
	return choice
}

func deploymentGuard(r *record, deployment string) importplan.Guard {
	return importplan.Guard{Item: "source", Reason: fmt.Sprintf(
		"earlier runs read the MinIO deployment %s at %s, and this one is %s: check the URL", r.Deployment, r.URL, deployment)}
}

func keyGuard(r *record, key string) importplan.Guard {
	return importplan.Guard{Item: "key", Reason: fmt.Sprintf(
		"earlier runs read %s with the access key %s, and this one uses %s, which may see other buckets and objects", r.URL, r.Key, key)}
}

// compareStore raises the guards for a deployment or a key that no record has, whichever buckets the run selects.
func (im *Import) compareStore(existing map[string]records) {
	s, key := &im.source, im.from.AccessKey
	var own, others []*record // of this store, and of another deployment at its URL
	for _, name := range slices.Sorted(maps.Keys(existing)) {
		for _, r := range existing[name].Sources {
			if agree(r.BucketCreated, s.created[r.Bucket]) {
				s.presume(&r)
				s.continuesOlder = s.continuesOlder || r.Older
			}
			if slices.Contains(r.Apart, s.deployment) {
				s.apart = append(s.apart, r.Deployment)
			} else if im.isOfStore(&r) {
				own = append(own, &r)
				s.apart = append(s.apart, r.Apart...)
			} else if r.reachedAt(im.from.Endpoint) {
				others = append(others, &r)
			}
		}
	}
	accepted := slices.ContainsFunc(own, func(r *record) bool { return r.reachedAt(im.from.Endpoint) && agree(r.Deployment, s.deployment) })
	for _, r := range others {
		if !accepted && !slices.Contains(s.apart, r.Deployment) && im.plan.Choose(deploymentGuard(r, s.deployment)) == importplan.Separate {
			s.apart = append(s.apart, r.Deployment)
		}
	}
	s.apart = slices.Compact(slices.Sorted(slices.Values(s.apart)))
	if s.deployment == "" {
		s.apart = nil
	}
	if !slices.ContainsFunc(own, func(r *record) bool { return r.Key == key }) {
		for _, r := range own {
			if r.Key != "" {
				im.plan.Stop(keyGuard(r, key))
			}
		}
	}
}

// isProven reports whether a fact, and not only the operator's word, shows that now is the last run's source.
func isProven(last, now origin) bool {
	return last.URL == now.URL && (agree(last.Directory, now.Directory) ||
		agree(last.Deployment, now.Deployment) || agree(last.BucketCreated, now.BucketCreated) || agree(last.Identity, now.Identity))
}

// continueRecord makes a record the bucket's own, with the facts of this run.
func (b *bucket) continueRecord(stored records, old *record, now origin) {
	b.useRecords(stored, old.ID)
	r := &b.record
	if !b.deleted {
		b.source.presume(r)
	}
	b.knownDeployment = r.Deployment != ""
	r.Unproven = r.Unproven || !b.deleted && !isProven(r.origin, now)
	b.wasUnproven = r.Unproven
	if r.URL != now.URL {
		b.source.formerURLs = append(b.source.formerURLs, r.URL)
		r.FormerURLs = append(slices.DeleteFunc(r.FormerURLs, func(url string) bool { return url == now.URL }), r.URL)
	}
	replaced := r.recreated(now) || contradict(r.Deployment, now.Deployment)
	if replaced {
		r.Doubt, r.Versioned = "the source's bucket was replaced after earlier runs", false
	}
	if replaced || !b.deleted || contradict(r.Key, now.Key) && r.Missing == missingDeleted {
		r.Missing = ""
	}
	now.Deployment = cmp.Or(now.Deployment, r.Deployment)
	if b.deleted {
		now.BucketCreated, now.Identity = r.BucketCreated, r.Identity
	}
	r.origin, r.Apart = now, slices.Compact(slices.Sorted(slices.Values(slices.Concat(r.Apart, b.source.apart))))
}

// checkMissing raises the guard for a bucket that the source no longer has.
func (b *bucket) checkMissing(existing map[string]records) error {
	if b.record.Missing != "" {
		return nil
	}
	if b.mayBeOfAnotherStore(existing) {
		if !b.plan.Stop(importplan.Guard{Bucket: b.name, Subject: b.record.ID + b.record.BucketCreated, Reason: fmt.Sprintf(
			"the source does not have the bucket %s, and nothing shows that it is the store that had it: check its URL and the key. "+
				"The copy is kept permanently, unless you delete it yourself", b.sourceName)}) {
			return errStopped
		}
		b.record.Missing = missingKept
		return nil
	}
	switch b.plan.Choose(importplan.Guard{Bucket: b.name, Subject: b.record.ID + b.record.BucketCreated,
		Reason: fmt.Sprintf("the source no longer has the bucket %s: check its URL, its drives and the key", b.sourceName),
		IfSame: "To let --final remove the copy", IfSeparate: "To keep the copy permanently"}) {
	case importplan.Same:
		b.record.Missing = missingDeleted
	case importplan.Separate:
		b.record.Missing = missingKept
	default:
		return errStopped
	}
	return nil
}

// unknownVersions says what a run may do with versions that have no mark, which older releases imported.
type unknownVersions int

const (
	unknownForeign  unknownVersions = iota // the record says that they are another source's
	unknownDoubtful                        // they are removed and replaced only after a guard
	unknownLikely                          // the record names only this source, so they are also replaced without one
	unknownOwn                             // it also made the bucket, so their removal needs no guard either
)

func (b *bucket) unknownVersions() unknownVersions {
	olderOthers := slices.ContainsFunc(b.others, func(o record) bool { return o.Older })
	switch {
	case olderOthers && !b.record.Older:
		return unknownForeign
	case olderOthers || !b.record.Older:
		return unknownDoubtful
	case !b.record.Created:
		return unknownLikely
	}
	return unknownOwn
}

// isOwnMark reports whether the run may treat versions with a mark as its source's.
func (b *bucket) isOwnMark(mark string) bool {
	return mark == b.record.ID || mark == noMark && b.unknownVersions() != unknownForeign
}

// describeSource names the source that a version of another source came from.
func (b *bucket) describeSource(v *version) string {
	for _, o := range b.others {
		if o.ID == v.Source {
			return fmt.Sprintf("another source (%s at %s)", o.Bucket, o.URL)
		}
	}
	if v.Source == noMark {
		return "an older release's import of another source"
	}
	return "another source"
}

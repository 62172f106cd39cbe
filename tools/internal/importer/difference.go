package importer

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"ashlar/tools/internal/importer/importplan"
)

// Each difference has an id, a digest of all that its line says and of the state that it is about.
// So an acknowledgement covers one difference, and only while it stays the same.

// acknowledgedMax ids fit into a bucket's record, beside those of several other sources.
const acknowledgedMax = 1000

var differenceID = regexp.MustCompile(`^[0-9a-f]{12}$`)

// IsDifferenceID reports whether a string has the form of Notice.ID.
func IsDifferenceID(s string) bool { return differenceID.MatchString(s) }

// differences are the acknowledgements of a run. Import.mu protects them.
type differences struct {
	// given has the ids of Options.Acknowledge, true once a difference had the id.
	given map[string]bool
	// recorded are those that the records of the source's buckets have.
	recorded map[string]bool
	// matched are the given ids by bucket. Those of identities have no bucket.
	matched map[string][]string
	// failedKeys has the buckets with a failed key that is not acknowledged.
	failedKeys map[string]bool
}

func newDifferences(acknowledge []string) differences {
	d := differences{given: map[string]bool{}, recorded: map[string]bool{}, matched: map[string][]string{}, failedKeys: map[string]bool{}}
	for _, id := range acknowledge {
		d.given[id] = false
	}
	return d
}

// identify gives a difference its id, and the type Acknowledged if it is. The failure of an entire
// bucket gets no id, because it hides the differences in the bucket.
func (d *differences) identify(n Notice) Notice {
	if n.Type != Failed && n.Type != Changed && n.Type != Extra || n.Type == Failed && n.Key == "" && n.Item == "" {
		return n
	}
	// Ids are saved, so they keep the name that this flag had in version 5.
	reason := strings.ReplaceAll(n.Reason, "accept-etag-mismatch)", "ignore-etags)")
	n.ID = importplan.Digest(n.Type, n.Bucket, n.Key, n.Version, n.Item, reason, n.Detail)[:12]
	if n.Group != "" {
		n.ID = importplan.Digest(n.Bucket, n.Group)[:12]
	}
	matched, given := d.given[n.ID]
	if given && !matched {
		d.given[n.ID] = true
		d.matched[n.Bucket] = append(d.matched[n.Bucket], n.ID)
	}
	if given || d.recorded[n.ID] {
		n.Type = Acknowledged
	} else if n.Type == Failed && n.Key != "" {
		d.failedKeys[n.Bucket] = true
	}
	return n
}

// state identifies a version beyond its id, which the null version shares with its successors.
func (v *version) state() string {
	if v.unlisted { // its time may be this run's
		return v.ETag
	}
	return fmt.Sprint(v.ETag, " ", v.LastModified.UnixMilli())
}

func (b *bucket) hasFailedKeys() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.differences.failedKeys[b.name]
}

func (b *bucket) loadAcknowledged() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, id := range b.record.Acknowledged {
		b.differences.recorded[id] = true
	}
}

// saveAcknowledged adds this run's acknowledgements to the bucket's record. Each bucket also gets
// those of identities, so that a later run finds them whichever buckets it selects.
func (b *bucket) saveAcknowledged(ctx context.Context) error {
	b.mu.Lock()
	ids := slices.Concat(b.differences.matched[b.name], b.differences.matched[""])
	b.mu.Unlock()
	before := len(b.record.Acknowledged)
	for _, id := range ids {
		if len(b.record.Acknowledged) < acknowledgedMax && !slices.Contains(b.record.Acknowledged, id) {
			b.record.Acknowledged = append(b.record.Acknowledged, id)
		}
	}
	if len(b.record.Acknowledged) == before {
		return nil
	}
	if err := b.writeRecord(ctx); err != nil {
		return fmt.Errorf("the acknowledgements were not saved: %w", err)
	}
	b.loadAcknowledged()
	return nil
}

// reportAcknowledgements names the given ids that matched nothing, and counts those that no record has.
func (im *Import) reportAcknowledgements() {
	d, unsaved := &im.differences, 0
	for _, id := range slices.Sorted(maps.Keys(d.given)) {
		if !d.given[id] {
			im.notice(Notice{Type: Note, Item: "--accept-difference", Reason: "no difference of this run has the id " + id + ": it is gone, or it has changed and has a new id"})
		} else if !d.recorded[id] {
			unsaved++
		}
	}
	if unsaved > 0 {
		im.notice(Notice{Type: Note, Item: "--accept-difference", Reason: fmt.Sprintf(
			"%d of the ids were not saved, so give them to later runs too: they are saved with each bucket that a run completes, up to %d for a bucket", unsaved, acknowledgedMax)})
	}
}

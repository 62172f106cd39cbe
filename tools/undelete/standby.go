package undelete

// A standby site keeps permanently deleted versions for a time. They are named, but not fetched.

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"ashlar/s3gw/replication"
	"ashlar/s3gw/s3"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/signed"
)

// standbyWaitMax bounds the wait for the first line of a standby's report, so that an unreachable one delays no restore for long.
const standbyWaitMax = 5 * time.Second

var errStandbySilent = fmt.Errorf("no response within %v", standbyWaitMax)

// AtStandby describes the versions below a prefix that were permanently deleted since a time, and that a
// standby site has or may have. It is empty if there are none, or the gateway names no standby.
func AtStandby(ctx context.Context, c *signed.Client, name, prefix string, since time.Time) string {
	var kept keptVersions
	b := &bucket{client: c, name: name}
	if _, header, err := b.versioning(ctx); err != nil || header.Get(s3.HasStandby) == "" {
		return ""
	}
	kept.unknown = b.eachAtStandby(ctx, prefix, since, func(d *replication.Deletion) error {
		kept.add(d.Until)
		return nil
	})
	return kept.describe(name)
}

// keptVersions counts what a standby has.
type keptVersions struct {
	count int
	// until is when the first of them is destroyed.
	until time.Time
	// unknown says why the standby did not tell.
	unknown error
}

func (k *keptVersions) add(until time.Time) {
	k.count++
	if k.count == 1 || until.Before(k.until) {
		k.until = until
	}
}

func (k *keptVersions) describe(bucket string) string {
	remedy := "`ashlar site deletions --bucket " + bucket + " --list` lists them, with the root key; copy them from the standby by their version ids"
	switch {
	case k.unknown != nil:
		return fmt.Sprintf("a standby site may still have versions that cannot be restored here, but could not be asked (%v): %s", k.unknown, remedy)
	case k.count > 0:
		return fmt.Sprintf("the standby site still has %s that cannot be restored here, the first until %s: %s",
			ui.Count(k.count, "version"), k.until.UTC().Format(time.RFC3339), remedy)
	}
	return ""
}

// eachAtStandby lists the versions below a prefix that were deleted since a time, and that the standby keeps.
func (b *bucket) eachAtStandby(ctx context.Context, prefix string, since time.Time, each func(*replication.Deletion) error) error {
	query := replication.DeletionFilter{Buckets: []string{b.name}, Since: since}.Values()
	query.Set(replication.SiteReportSubresource, replication.SiteDeletions)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silence := time.AfterFunc(standbyWaitMax, func() { cancel(errStandbySilent) })
	defer silence.Stop()
	var line replication.SiteLine
	err := b.client.Lines(ctx, "", query, func(text []byte) error {
		silence.Stop()
		line = replication.SiteLine{}
		if err := json.Unmarshal(text, &line); err != nil || line.Deletion == nil || !strings.HasPrefix(line.Deletion.Key, prefix) {
			return err
		}
		if line.Deletion.Deleted.Before(since) { // the standby also lists earlier deletions that have arrived since
			return nil
		}
		return each(line.Deletion)
	})
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err == nil && (!line.End || line.Error != "") {
		return errors.New(cmp.Or(line.Error, "the response has ended early"))
	}
	return err
}

// gatherStandby adds the removals that the standby knows of. A standby that does not respond stops no restore.
func (r *restore) gatherStandby(ctx context.Context, all *sorter[*evidence]) (err error) {
	r.kept.unknown = r.source.eachAtStandby(ctx, r.Prefix, r.To, func(d *replication.Deletion) error {
		if d.Modified.Before(r.To) {
			v := &version{Key: d.Key, ID: d.Version, LastModified: d.Modified, ETag: `"` + d.ETag + `"`}
			err = all.add(&evidence{Key: d.Key, Removals: []removal{{Version: v, At: d.Deleted, KeptAs: d.Version, KeptUntil: d.Until}}})
		}
		return err
	})
	return cmp.Or(err, ctx.Err())
}

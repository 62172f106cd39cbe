package sites

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"ashlar"
	"ashlar/s3gw/replication"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
)

// keptInBucket sums up the deletions of a bucket.
type keptInBucket struct {
	versions           int
	bytes              uint64
	first, last, until time.Time
}

func (k *keptInBucket) add(d *replication.Deletion) {
	if k.versions == 0 || d.Deleted.Before(k.first) {
		k.first = d.Deleted
	}
	if d.Deleted.After(k.last) {
		k.last = d.Deleted
	}
	if k.versions == 0 || d.Until.Before(k.until) {
		k.until = d.Until
	}
	k.versions++
	k.bytes += d.Bytes
}

// Deletions prints what the standby keeps of each bucket, or with list each version.
func (c *Command) Deletions(ctx context.Context, filter replication.DeletionFilter, list bool) error {
	query, buckets, count := filter.Values(), map[string]keptInBucket{}, 0
	query.Set(replication.SiteReportSubresource, replication.SiteDeletions)
	_, err := c.report(ctx, query, func(line *replication.SiteLine) error {
		d := line.Deletion
		if d == nil || c.JSON {
			return nil
		}
		count++
		if list {
			return c.say("%s  %-32s  %s", stamp(d.Deleted), ui.Escape(d.Version), ui.Escape(d.Bucket+"/"+d.Key))
		}
		sum := buckets[d.Bucket]
		sum.add(d)
		buckets[d.Bucket] = sum
		return nil
	})
	if err != nil || c.JSON {
		return err
	}
	t := ui.NewTable(c.Out)
	if len(buckets) > 0 {
		t.Line("BUCKET\tVERSIONS\tSIZE\tFIRST DELETED\tLAST DELETED\tALL KEPT UNTIL")
	}
	for _, name := range slices.Sorted(maps.Keys(buckets)) {
		k := buckets[name]
		t.Line("%s\t%d\t%s\t%s\t%s\t%s", name, k.versions, ashlar.FormatSize(k.bytes), stamp(k.first), stamp(k.last), stamp(k.until))
	}
	t.Line("The standby keeps %s.", ui.Count(count, "deleted version"))
	return t.Flush()
}

// ApplyDeletions destroys versions that this standby keeps.
func (c *Command) ApplyDeletions(ctx context.Context, filter replication.DeletionFilter, unreadable bool) error {
	query := filter.Values()
	query.Set(replication.SiteSubresource, replication.SiteApplyDeletions)
	query.Set("unreadable", strconv.FormatBool(unreadable))
	status, err := c.send(ctx, http.MethodPost, query) // without a timeout: there may be millions
	if err != nil {
		return err
	}
	var late string
	if !filter.Since.IsZero() || !filter.Before.IsZero() {
		late = " A listed version stays if its deletion arrived here outside that time."
	}
	return c.say("Destroyed %s. `ashlar gc empty` frees the space at once.%s", ui.Count(int(status.Affected), "version"), late)
}

// SetDelay sets how long this standby keeps deleted versions.
func (c *Command) SetDelay(ctx context.Context, delay time.Duration, acceptLoss bool) error {
	was, err := c.status(ctx)
	if err != nil {
		return err
	}
	if was.Role == replication.RoleStandby && delay < delayOf(was) && !acceptLoss {
		return exit.With(exit.Rejected, errors.New("a shorter delay also destroys versions that are kept already: see `ashlar site deletions`, and add --accept-data-loss"))
	}
	if _, err := c.change(ctx, replication.SiteSetDelay, url.Values{"keep-deleted": {delay.String()}}); err != nil {
		return err
	}
	return c.say("Deletions take effect at this standby after %s.", ui.ExactDuration(delay))
}

func delayOf(s *replication.SiteStatus) time.Duration {
	return time.Duration(s.KeepDeletedSeconds) * time.Second
}

// askedDelay says how a shorter delay of the primary takes effect.
func askedDelay(s *replication.SiteStatus) string {
	return fmt.Sprintf("%s needs `ashlar site deletions --keep-deleted %[1]s --accept-data-loss` at the standby", ui.Escape(s.AskedKeepDeleted))
}

// DismissDeletions ends the conflicts about kept versions in some buckets, or in all.
func (c *Command) DismissDeletions(ctx context.Context, buckets []string) error {
	query := replication.DeletionFilter{Buckets: buckets}.Values()
	query.Set(replication.SiteSubresource, replication.SiteDismissDeletions)
	status, err := c.send(ctx, http.MethodPost, query)
	if err != nil {
		return err
	}
	return c.say("Dismissed %s. The versions stay.", ui.Count(int(status.Affected), "conflict"))
}

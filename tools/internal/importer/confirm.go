package importer

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"ashlar/s3gw/replication/replicator"
)

// A URL can lead to another store at any moment of a run, and no response says which store sent it.
// So a run asks again after the question, before it replaces or removes objects, and at its end.

// confirmInterval is the least time between two such checks at the start of a bucket.
const confirmInterval = time.Second

var errSwapped = errors.New("the source or one of its buckets was replaced during the run: run the import again")

// confirmSource fails if the URL no longer leads to the store that the run has planned with.
func (im *Import) confirmSource(ctx context.Context) error {
	if len(im.source.created) == 0 {
		return nil
	}
	var now source
	if err := now.survey(ctx, im.from); err != nil {
		return fmt.Errorf("the source's buckets cannot be listed again: %w", err)
	}
	changed := contradict(now.deployment, im.source.deployment)
	for name, created := range im.source.created {
		has, listed := now.created[name]
		changed = changed || (!listed || has != created) && (im.selectsAll() || slices.Contains(im.opt.Buckets, name))
	}
	if changed {
		return errSwapped
	}
	return nil
}

// confirmBucket is confirmSource for one bucket. It does not ask for MinIO's deployment, which is slow.
func (b *bucket) confirmBucket(ctx context.Context) error {
	if created, listed := b.source.created[b.sourceName]; listed {
		list, err := b.from.listBuckets(ctx, b.sourceName)
		if err != nil {
			return fmt.Errorf("the source's buckets cannot be listed again: %w", err)
		} else if has, listed := list.created[b.sourceName]; !listed || has != created {
			return errSwapped
		}
	}
	if b.record.Identity == "" || b.deleted {
		return nil
	}
	h, _, err := b.from.do(ctx, b.call(http.MethodGet, "versioning", nil))
	if err == nil && h.Get(replicator.IdentityHeader) != b.record.Identity {
		return errSwapped
	}
	return err
}

// confirmAtStart checks the source before a bucket's settings are copied, which can be long after the plan.
// Otherwise the bucket could get the settings of another store.
func (b *bucket) confirmAtStart(ctx context.Context) error {
	if time.Since(b.source.confirmed) < confirmInterval {
		return nil
	}
	err := b.confirmBucket(ctx)
	if err == nil {
		b.source.confirmed = time.Now()
	}
	return err
}

// confirmedPages counts the pages of listings that are known to be the source's.
type confirmedPages struct {
	mu    sync.Mutex
	count int64
}

// confirmListings confirms the bucket, unless that has been done since the source's latest page of a listing.
// So it asks about once for each page. That is enough, because a transfer checks the ETag that was listed.
func (b *bucket) confirmListings(ctx context.Context) error {
	needed := b.from.listings.Load()
	b.confirmed.mu.Lock()
	defer b.confirmed.mu.Unlock()
	if b.confirmed.count >= needed {
		return nil
	}
	covered := b.from.listings.Load()
	if err := b.confirmBucket(ctx); err != nil {
		return blocked{err}
	}
	b.confirmed.count = covered
	return nil
}

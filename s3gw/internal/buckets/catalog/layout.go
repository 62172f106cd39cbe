package catalog

import (
	"context"
	"errors"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/storeerr"
)

// helpAfter is how long a request waits for a switch before it completes that itself.
const helpAfter = 500 * time.Millisecond

// Located runs fn, and again with a newer view for as long as it returns ErrPartitionMoved.
func (c *Catalog) Located(ctx context.Context, b *Bucket, fn func(*Bucket) error) error {
	for {
		err := fn(b)
		if err != storeerr.ErrPartitionMoved {
			return err
		}
		fresh, err := c.NextLayout(ctx, b)
		if err != nil {
			return err
		}
		if fresh.ID != b.ID {
			return storeerr.ErrConflict
		}
		b = fresh
	}
}

// NextLayout returns the bucket of that name once it has another layout than b.
func (c *Catalog) NextLayout(ctx context.Context, b *Bucket) (*Bucket, error) {
	if cached := c.recent(b.Name); cached != nil && cached.ID == b.ID && cached.Row.Layout > b.Row.Layout {
		return cached, nil
	}
	ctx, cancel := context.WithTimeout(ctx, metadb.ReadTimeout)
	defer cancel()
	for view, own := (layoutID{b.ID, b.Row.Layout}), (&layoutWait{done: make(chan struct{})}); ctx.Err() == nil; {
		first, waits := c.layoutWaits.LoadOrStore(view, own)
		if !waits {
			own.fresh, own.err = c.AwaitLayout(ctx, b, c.LookupFresh)
			c.layoutWaits.Delete(view)
			close(own.done)
			return own.fresh, own.err
		}
		shared := first.(*layoutWait)
		select {
		case <-shared.done:
			if shared.err == nil {
				return shared.fresh, shared.err
			}
		case <-ctx.Done():
		}
	}
	return nil, errMisplaced(b)
}

type layoutID struct {
	bucket ashlar.BucketID
	layout uint64
}

// layoutWait lets one request poll for all with the same view. A thousand would slow the switch
// that they wait for.
type layoutWait struct {
	done  chan struct{} // closed by that request
	fresh *Bucket
	err   error
}

func errMisplaced(b *Bucket) error {
	return ashlar.E("store: partition", b.Name, ashlar.Unavailable, errors.New(health.CheckMisplaced+
		": see `ashlar partition list`, and run `ashlar recover` if no split or merge is switching"))
}

// AwaitLayout calls read until it returns another layout than that of b, or another bucket.
func (c *Catalog) AwaitLayout(ctx context.Context, b *Bucket, read func(context.Context, string) (*Bucket, error)) (*Bucket, error) {
	waiting, cancel := context.WithTimeout(ctx, metadb.ReadTimeout)
	defer cancel()
	for n, began := 0, time.Now(); ; n++ {
		fresh, err := read(ctx, b.Name) // not waiting, whose end would look like a shard that does not respond
		if err != nil || fresh == nil || fresh.ID != b.ID || fresh.Row.Layout != b.Row.Layout {
			return fresh, err
		}
		if c.HelpSwitch != nil && time.Since(began) > helpAfter {
			c.HelpSwitch(ctx, c.DB.Unaudited().Options(), b.ID)
		}
		if metadb.Backoff.Sleep(waiting, n) != nil {
			return nil, errMisplaced(b)
		}
	}
}

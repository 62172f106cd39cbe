package s3gw

import (
	"errors"
	"sync"
	"time"

	"ashlar/s3gw/internal/limits/boundedmap"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// If a bucket has both /a and a, deleting /a makes it a spelling of a. An SDK that lost the response
// repeats the request, which must not delete the other object.

const (
	retryWindow                               = 15 * time.Minute
	slashDeletionBytes, slashDeletionBytesMax = 200, 16 << 20
)

// slashDeletions are this gateway's recent deletions of such keys.
type slashDeletions struct {
	mu    sync.Mutex
	byKey boundedmap.Map[string, *slashDeletion]
}

type slashDeletion struct {
	at time.Time
	// other identifies the object without the slash. Once it is overwritten, a deletion is meant for it.
	other string
}

// resolveDeletedKey is resolveKey for a deletion.
func (c *call) resolveDeletedKey(sent s3.Key, inUse func(s3.Bucket, s3.Key) (bool, error)) (s3.Key, error) {
	key, err := c.resolveKey(c.bucket, sent, inUse)
	if err != nil || keyAtMinIO(sent) == sent || c.wantsVerbatimKeys() {
		return key, err
	}
	o, err := c.s.backend.HeadObject(c.ctx, string(c.bucket), string(keyAtMinIO(sent)), "")
	if err != nil && !errors.Is(err, store.ErrNoSuchKey) {
		return sent, withBucket(err, c.bucket)
	}
	now, name := &slashDeletion{c.s.now(), o.ETag + o.Modified.String()}, string(c.bucket)+string(sent)
	recent := &c.s.slashDeletions
	recent.mu.Lock()
	defer recent.mu.Unlock()
	switch earlier := recent.byKey.Get(name); {
	case key == sent:
		recent.byKey.Put(name, now, slashDeletionBytes+len(name), slashDeletionBytesMax)
	case earlier == nil, earlier.other != now.other, now.at.Sub(earlier.at) > retryWindow:
	case c.purgesFolder():
		return sent, s3.E(s3.InvalidRequest, "The folder with the leading slash has just been deleted. To delete the one without it too, leave the slash out.")
	default:
		return sent, nil
	}
	return key, nil
}

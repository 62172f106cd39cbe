package segment

// A release that does not know records with encrypted owners would drop them from an open segment as
// noise. So before the first one is written, the anchor gets a version that such a release rejects.

import (
	"context"
	"fmt"
	"sync/atomic"

	"golang.org/x/sync/singleflight"

	"ashlar"
	"ashlar/segment/format"
)

// currentAnchor is the last anchor that this run has written. After Open, it belongs to the call in upgrade.
type currentAnchor struct {
	format.Anchor
	upgrade   singleflight.Group
	encrypted atomic.Bool // an anchor with Encrypted is durable
}

// awaitUpgrade waits for an upgrade that is under way, so that its write does not outlast the opening.
func (a *currentAnchor) awaitUpgrade() {
	<-a.upgrade.DoChan("", func() (any, error) { return nil, errClosed })
}

// admitEncrypted returns nil when a record with an encrypted owner may be written.
func (l *Log) admitEncrypted(ctx context.Context, rec *Record) error {
	if rec.Owner.Offset > format.EncryptedOffsetMax {
		return l.fail("append", rec.Key, ashlar.Invalid, fmt.Errorf("offset %d in its object is too large", rec.Owner.Offset))
	}
	if l.anchor.encrypted.Load() {
		return nil
	}
	ctx, cancel := l.limit(ctx)
	defer cancel()
	var err error
	select {
	case result := <-l.anchor.upgrade.DoChan("", func() (any, error) { return nil, l.upgradeAnchor() }):
		err = result.Err
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	if err != nil {
		return l.fail("append", rec.Key, ashlar.Unavailable, err)
	}
	return nil
}

// upgradeAnchor chooses its slot as storeAnchor does, so a power cut leaves the anchor of the opening intact.
func (l *Log) upgradeAnchor() error {
	if isClosed(l.closing) {
		return errClosed
	}
	if err := l.Err(); err != nil || l.anchor.encrypted.Load() {
		return err
	}
	a, p := l.anchor.Anchor, aligned(l.block, l.block)
	a.Encrypted = true
	for stored := false; !stored && a.Count < l.anchor.Count+2; {
		a.Count++
		a.Encode(p)
		for _, off := range l.anchorOffsets(&a) {
			switch err := l.writeAt(p, off); {
			case err == nil:
				stored = true
			case isBadBlock(err):
				l.report(Damage{Offset: off, Unreadable: true})
			default:
				return err
			}
		}
	}
	if err := l.flushing.flush(l, false); err != nil {
		return err
	}
	l.anchor.Anchor = a
	l.anchor.encrypted.Store(true)
	return nil
}

package keyring

import (
	"context"
	"errors"
	"slices"
	"time"

	"ashlar"
	"ashlar/s3gw/store"
)

// holdFor is how long one change of the roster covers the commits that name a key.
const holdFor = 10 * time.Second

var errRetired = errors.New("the encryption key was reported as unused and is being removed: repeat the request with a current key")

// Hold must precede the commit of a data key that was sealed at a time. A scan may be past the row
// already, so the roster records that the key is in use. If the key was called unused after
// that time, or a gateway has removed it, the error is Unavailable.
func (l *Live) Hold(ctx context.Context, mode store.EncryptionMode, name string, sealed time.Time) error {
	ring := l.view.Load().ring
	k := ring.Selected(mode, name)
	if k == (Key{}) {
		return store.ErrNoSuchEncryptionKey
	}
	if l.meta == nil || k == ring.Selected(store.SSES3, "") || k == ring.Selected(store.SSEKMS, "") {
		return nil // the gateway's own entry names these
	}
	now := time.Now().UTC().Truncate(time.Second)
	if until, ok := l.held.Load(k); ok && now.Before(until.(time.Time)) {
		return nil
	}
	var wasUnused bool
	roster, err := UpdateRoster(ctx, l.meta, func(r *Roster) error {
		a := r.Find(k)
		if wasUnused = a != nil && !a.Unused.IsZero(); a == nil {
			return nil // no scan calls it unused
		}
		if wasUnused && (a.Unused.After(sealed) || slices.ContainsFunc(r.Lacking(k), func(g Gateway) bool { return g.Keyring != "" })) {
			return ashlar.E("keyring: seal", name, ashlar.Unavailable, errRetired)
		}
		if a.Unused = (time.Time{}); a.HeldUntil.Before(now.Add(holdFor / 2)) {
			a.HeldUntil = now.Add(holdFor)
		}
		return nil
	})
	if err != nil {
		return err
	}
	l.held.Store(k, now.Add(holdFor/2))
	if wasUnused { // a file without the key must not be loaded any more
		l.mu.Lock()
		defer l.mu.Unlock()
		l.mu.roster = roster
		l.publishLocked()
	}
	return nil
}

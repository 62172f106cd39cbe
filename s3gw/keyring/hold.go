package keyring

import (
	"context"
	"errors"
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
	v, err := l.checkedView(ctx)
	if err != nil {
		return err
	}
	ring := v.ring
	k := ring.Selected(mode, name)
	if k == (Key{}) {
		return store.ErrNoSuchEncryptionKey
	}
	if l.cluster == nil || ring.chooses(k) {
		return nil // the gateway's own entry names these
	}
	now := time.Now().UTC().Truncate(time.Second)
	if until, ok := l.held.Load(k); ok && now.Before(until.(time.Time)) {
		return nil
	}
	var wasUnused bool
	roster, err := UpdateRoster(ctx, l.cluster.fenced(), func(r *Roster) error {
		a := r.Find(k)
		wasUnused = a != nil && !a.Unused.IsZero()
		if a == nil {
			return nil // no scan calls it unused
		}
		if wasUnused && (a.Unused.After(sealed) || r.RemovedSomewhere(k)) {
			return ashlar.E("keyring: seal", name, ashlar.Unavailable, errRetired)
		}
		r.Need(k)
		if a.HeldUntil.Before(now.Add(holdFor / 2)) {
			a.HeldUntil = now.Add(holdFor)
		}
		return nil
	})
	if err != nil {
		return err
	}
	l.held.Store(k, now.Add(holdFor/2))
	if wasUnused { // a file without the key must not be loaded any more
		l.adopt(roster)
	}
	return nil
}

// claim must precede the first seal with a key that the roster does not demand of every gateway.
// From then on it does. If the key is not the only choice, it first waits for the gateways that
// are online.
func (l *Live) claim(ctx context.Context, k Key, named bool) error {
	return l.record(ctx, func(r *Roster) error {
		l.mu.Lock()
		c, unproven := l.mu.census, l.mu.unproven
		l.mu.Unlock()
		a := r.Find(k)
		if a == nil && unproven {
			return ashlar.E("keyring: seal", k.Name, ashlar.Unavailable, errUnproven)
		}
		if why := l.notOnDisks(k); why != "" && (a == nil || !a.needed()) {
			return ashlar.E("keyring: seal", k.Name, ashlar.Unavailable, errors.New(why))
		}
		if a != nil && a.needed() || a == nil && !named {
			r.Need(k)
			return nil
		}
		for _, g := range r.Lacking(k) {
			// An sse-s3 key would become the current one, which waits for offline gateways too.
			if g.Keyring != "" && !l.Self.is(g) && (k.Kind == KindS3 || c.mayBeOnline(g.Name)) {
				return ashlar.E("keyring: seal", k.Name, ashlar.Unavailable, errors.New(g.Lacks(k)))
			}
		}
		r.Need(k)
		return nil
	})
}

// record changes the roster for a request, unless that shows that the gateway lacks a key.
func (l *Live) record(ctx context.Context, change func(*Roster) error) error {
	const op = "keyring: seal"
	defer l.hurry()
	roster, err := UpdateRoster(ctx, l.cluster.fenced(), func(r *Roster) error {
		if r.Format == 0 {
			return ashlar.E(op, "", ashlar.Unavailable, errNotCompared)
		}
		file := l.view.Load().ring
		if err := l.mismatch(file, r.Missing(file)); err != nil {
			return ashlar.E(op, "", ashlar.Unavailable, err)
		}
		return change(r)
	})
	if err == nil {
		l.adopt(roster)
	}
	return err
}

// adopt publishes a roster that a request has changed.
func (l *Live) adopt(roster *Roster) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.roster = roster
	l.publishLocked()
}

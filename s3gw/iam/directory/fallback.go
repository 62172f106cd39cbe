package directory

// Without a keyring, a fallback key seals the secrets of access keys and sessions. No data disk may hold
// that key unencrypted, so it is stored in two rows. The first has the key itself, and the journal leaves
// it out: while the metadata exist, nothing depends on the root secret. The second has the key encrypted
// with the root secret. It restores the first after a recovery from the data disks.

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/auth/kdf"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store/row"
)

const (
	// Sealed.By is byFallback followed by the key's id. That cannot be the name of a keyring's key, which
	// has no space.
	byFallback         = "fallback "
	fallbackCheckEvery = time.Minute
)

func wrappedRow(id string) []byte { return append([]byte{row.KindIdentity, sortFallback}, id...) }

// unjournaledRow is among the leases, which the journal of every release leaves out.
func unjournaledRow(id string) []byte { return row.LeaseKey(byFallback + id) }

type fallback struct {
	keys sync.Map // of id: sse.Key

	mu    sync.Mutex
	tried map[string]attempt // by id
}

// attempt is the last try of a root secret on a wrapped key.
type attempt struct {
	root, salt string
	opened     bool
}

// sealWithoutKeyring leaves the secret as it is only without a cluster or a root secret.
func (d *Directory) sealWithoutKeyring(ctx context.Context, secret sse.Key, of string) (*Sealed, error) {
	if d.maps == nil || d.RootSecret() == "" {
		return &Sealed{Value: secret[:]}, nil
	}
	id, err := d.loadFallback(ctx)
	if err == nil && id == "" {
		id, err = d.createFallback(ctx)
	}
	if err != nil {
		return nil, err
	}
	key, _ := d.fallback.keys.Load(id)
	return &Sealed{By: byFallback + id, Value: sse.SealKey(key.(sse.Key), secret, boundTo(of))}, nil
}

func (d *Directory) openFallback(ctx context.Context, id string, sealed []byte, of string) (sse.Key, error) {
	key, known := d.fallback.keys.Load(id)
	if !known {
		_, err := d.loadFallback(ctx)
		if key, known = d.fallback.keys.Load(id); !known {
			return sse.Key{}, cmp.Or(err, errors.New("after a recovery without a keyring, it needs the previous root secret once: "+
				"put that into root-secret-file, or replace the access key"))
		}
	}
	return sse.OpenKey(key.(sse.Key), sealed, boundTo(of))
}

func (d *Directory) createFallback(ctx context.Context) (id string, err error) {
	id, key := rand.Text()[:12], sse.NewKey()
	wrapped, err := wrap(key, id, d.RootSecret())
	if err == nil {
		err = meta.IgnoreUnsaved(d.storeFallback(ctx, id, key, wrapped))
	}
	if err == nil {
		d.fallback.keys.Store(id, key)
	}
	return id, err
}

func (d *Directory) storeFallback(ctx context.Context, id string, key sse.Key, wrapped *FallbackKey) error {
	return d.change(ctx, func(ch *change) error {
		return errors.Join(ch.put(wrappedRow(id), wrapped), ch.put(unjournaledRow(id), &FallbackKey{Format: format, Value: key[:]}))
	})
}

func wrap(key sse.Key, id, root string) (*FallbackKey, error) {
	salt := sse.NewSalt()
	with, err := kdf.FromRootSecret(root, salt)
	if err != nil {
		return nil, err
	}
	return &FallbackKey{Format: format, Salt: salt, Value: sse.SealKey(with, key, boundTo(byFallback+id))}, nil
}

func unwrap(wrapped *FallbackKey, id, root string) (sse.Key, error) {
	with, err := kdf.FromRootSecret(root, wrapped.Salt)
	if err != nil {
		return sse.Key{}, err
	}
	return sse.OpenKey(with, wrapped.Value, boundTo(byFallback+id))
}

// readFallback remembers the key of the row outside the journal, and reports whether there is one.
func (d *Directory) readFallback(ctx context.Context, id string) (stored bool, err error) {
	plain := &FallbackKey{}
	if _, err := d.get(ctx, unjournaledRow(id), plain); err != nil || len(plain.Value) != len(sse.Key{}) {
		return false, err
	}
	d.fallback.keys.Store(id, sse.Key(plain.Value))
	return true, nil
}

// loadFallback reads the fallback keys and repairs their rows. It returns one that can be used, if any.
func (d *Directory) loadFallback(ctx context.Context) (usable string, err error) {
	d.fallback.mu.Lock()
	defer d.fallback.mu.Unlock()
	err = d.pages(ctx, wrappedRow(""), nil, func(r *meta.Row) (bool, error) {
		id, wrapped := string(r.Key[2:]), &FallbackKey{}
		if err := decode(r, wrapped); err != nil {
			return false, err
		}
		known, err := d.repairFallbackLocked(ctx, id, wrapped)
		if known {
			usable = id
		}
		return true, err
	})
	return usable, err
}

func (d *Directory) repairFallbackLocked(ctx context.Context, id string, wrapped *FallbackKey) (known bool, err error) {
	stored, err := d.readFallback(ctx, id)
	if err != nil {
		return false, err
	}
	root, last := d.RootSecret(), d.fallback.tried[id]
	if last.root != root || last.salt != string(wrapped.Salt) {
		key, err := unwrap(wrapped, id, root)
		if err == nil {
			d.fallback.keys.Store(id, key)
		}
		last = attempt{root, string(wrapped.Salt), err == nil}
		d.fallback.tried[id] = last
	}
	value, known := d.fallback.keys.Load(id)
	if !known || stored && last.opened {
		return known, nil
	}
	key := value.(sse.Key)
	if !last.opened {
		if wrapped, err = wrap(key, id, root); err != nil {
			return true, err
		}
	}
	return true, d.storeFallback(ctx, id, key, wrapped)
}

// KeepFallback keeps the fallback keys wrapped with the current root secret, until ctx ends.
func (d *Directory) KeepFallback(ctx context.Context, log *slog.Logger) {
	root, checked := "", time.Time{}
	for ashlar.Sleep(ctx, ashlar.PollPause(ctx, time.Second)) == nil {
		now := d.RootSecret()
		if now == "" || now == root && time.Since(checked) < fallbackCheckEvery {
			continue
		}
		_, err := d.loadFallback(ctx)
		if ashlar.Is(err, ashlar.Corrupt) && log != nil {
			log.Error("the key that seals secrets without a keyring cannot be read", "error", err)
		}
		if err == nil || ashlar.Is(err, ashlar.Corrupt) {
			root, checked = now, time.Now()
		}
	}
}

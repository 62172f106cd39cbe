package directory

import (
	"context"
	"strings"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// sessionName is what the session secret is bound to.
const sessionName = "session"

func boundTo(name string) []byte { return []byte("ashlar identity " + name) }

// sealedRecord is an AccessKey or the SessionSecret.
type sealedRecord interface {
	record
	GetSecret() *Sealed
}

// Reseal passes the secrets of all access keys and the session secret to fn, and stores what that
// changes. The secrets themselves stay the same, so keys and sessions remain valid.
func Reseal(ctx context.Context, m meta.Store, fn store.Resealer) (done store.Resealed, err error) {
	d := New(m, nil, Options{})
	for _, sort := range []byte{sortKey, sortSession} {
		err := d.pages(ctx, []byte{row.KindIdentity, sort}, nil, func(r *meta.Row) (bool, error) {
			changed, err := d.reseal(ctx, r, fn)
			if ashlar.Is(err, ashlar.Corrupt) {
				done.Unreadable++
				return true, nil
			}
			if changed && err == nil {
				done.Changed++
			}
			return true, err
		})
		if err != nil {
			return done, err
		}
	}
	return done, nil
}

// SealedKeyOf returns the secret in a row of any kind, if it has one that no fallback key seals.
func SealedKeyOf(r meta.Row) (store.SealedKey, bool) {
	if len(r.Key) < 2 || r.Key[0] != row.KindIdentity || r.Key[1] != sortKey && r.Key[1] != sortSession {
		return store.SealedKey{}, false
	}
	_, k, err := sealedKey(&r)
	return k, err == nil && !strings.HasPrefix(k.KeyID, byFallback)
}

// SampleSealedKeys returns the secrets of the first access keys and of sessions, if a key of the
// gateways has sealed them.
func SampleSealedKeys(ctx context.Context, m meta.Store) (keys []store.SealedKey, _ error) {
	const samples = 100
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	for _, sort := range []byte{sortKey, sortSession} {
		page, err := m.Scan(ctx, shard, meta.ScanRequest{Start: []byte{row.KindIdentity, sort}, End: []byte{row.KindIdentity, sort + 1}, Limit: samples})
		if err != nil {
			return keys, err
		}
		for _, r := range page.Rows {
			if k, ok := SealedKeyOf(r); ok && k.KeyID != "" {
				keys = append(keys, k)
			}
		}
	}
	return keys, nil
}

func sealedKey(r *meta.Row) (sealedRecord, store.SealedKey, error) {
	var rec sealedRecord = &AccessKey{}
	name := string(r.Key[2:])
	if r.Key[1] == sortSession {
		rec, name = &SessionSecret{}, sessionName
	}
	if err := decode(r, rec); err != nil {
		return nil, store.SealedKey{}, err
	}
	s := rec.GetSecret()
	return rec, store.SealedKey{Row: row.KindIdentity, Subject: name, Mode: store.SSES3, KeyID: s.GetBy(), Sealed: s.GetValue(), AAD: boundTo(name)}, nil
}

func (d *Directory) reseal(ctx context.Context, r *meta.Row, fn store.Resealer) (changed bool, err error) {
	rec, k, err := sealedKey(r)
	if err != nil {
		return false, err
	}
	was := rec.GetSecret()
	if id, fallback := strings.CutPrefix(k.KeyID, byFallback); fallback { // fn sees it as unencrypted
		if stored, err := d.readFallback(ctx, id); !stored {
			return false, err
		}
		var secret sse.Key
		if secret, err = d.openFallback(ctx, id, k.Sealed, k.Subject); err != nil {
			return false, ashlar.E("directory: reseal", k.Subject, ashlar.Corrupt, err)
		}
		k.KeyID, k.Sealed = "", secret[:]
	}
	if changed, err = fn(&k); err != nil || !changed {
		return false, err
	}
	err = d.change(ctx, func(ch *change) error {
		there, err := ch.read(r.Key, rec)
		// An imported key may have been deleted and created again, with another secret.
		if changed = there && string(rec.GetSecret().GetValue()) == string(was.Value); err != nil || !changed {
			return err
		}
		ch.local = true
		rec.GetSecret().By, rec.GetSecret().Value = k.KeyID, k.Sealed
		return ch.put(r.Key, rec)
	})
	return changed, err
}

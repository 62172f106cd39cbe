package directory

import (
	"bytes"
	"encoding/base64"
	"strings"
	"testing"
	"testing/synctest"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/placement/topology"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// gatewayWith returns the directory of a gateway without a keyring that has just started.
func gatewayWith(t *testing.T, rows meta.Store, root string) *Directory {
	accounts, err := iam.NewStatic(iam.KeyConfig{AccessKey: "ROOT", SecretKey: root}, nil)
	if err != nil {
		t.Fatal(err)
	}
	m := &topology.Map{Level: topology.CurrentLevel()}
	return New(rows, accounts, Options{Maps: func() *topology.Map { return m }})
}

// recovered returns what the data disks have of the rows, also as one string of bytes.
func recovered(t *testing.T, rows meta.Store) (meta.Store, []byte) {
	page, err := rows.Scan(t.Context(), shard, meta.ScanRequest{Start: []byte{0}, End: []byte{255}, Limit: ListMax})
	if err != nil {
		t.Fatal(err)
	}
	txn, all := &meta.Txn{ID: ashlar.RequestID(ashlar.NewID())}, []byte{}
	for _, r := range page.Rows {
		if r.Key[0] != row.KindLease {
			txn.Puts, all = append(txn.Puts, meta.Put{Key: r.Key, Value: r.Value}), append(all, r.Value...)
		}
	}
	out := metatest.NewModel()
	if err := out.Commit(t.Context(), shard, txn); err != nil {
		t.Fatal(err)
	}
	return out, all
}

// In real time, a slow machine can use up a lookup's deadline while it wraps the key for another root secret.
// KeepFallback makes up for that in a gateway.
func TestSecretsStayOffTheDataDisksWithoutAKeyring(t *testing.T) {
	synctest.Test(t, secretsStayOffTheDataDisks)
}

func secretsStayOffTheDataDisks(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	w.one = gatewayWith(t, w.meta, "first root secret")
	id, secret := w.user(t, "ann")
	session, err := w.one.sessionSecret(ctx, true)
	if err != nil {
		t.Fatal(err)
	}
	raw, _ := base64.StdEncoding.DecodeString(secret)
	hidden := [][]byte{raw, session[:]}
	for _, value := range w.one.fallback.keys.Range {
		key := value.(sse.Key)
		hidden = append(hidden, key[:])
	}
	_, disks := recovered(t, w.meta)
	for i, s := range hidden {
		if len(hidden) != 3 || bytes.Contains(disks, s) {
			t.Errorf("secret %d of %d is on the data disks", i, len(hidden))
		}
	}
	works := func(when string, d *Directory) {
		t.Helper()
		if c, err := d.Lookup(ctx, id, ""); err != nil || c.Secret != secret {
			t.Fatalf("%s: %v", when, err)
		}
	}
	works("with another root secret", gatewayWith(t, w.meta, "second root secret"))

	rows, _ := recovered(t, w.meta)
	d := gatewayWith(t, rows, "a guess")
	if _, err := d.Lookup(ctx, id, ""); !ashlar.Is(err, ashlar.Unavailable) || !strings.Contains(err.Error(), "previous root secret") {
		t.Errorf("the disks alone: %v", err)
	}
	d.SetSecret(iam.KeyConfig{AccessKey: "ROOT", SecretKey: "second root secret"})
	works("after a recovery", d)

	// To a keyring, these secrets are like those that were stored unencrypted.
	var seen []store.SealedKey
	_, err = Reseal(ctx, rows, func(k *store.SealedKey) (bool, error) { seen = append(seen, *k); return false, nil })
	if err != nil || len(seen) != 2 || seen[0].KeyID != "" || !bytes.HasPrefix(seen[0].Sealed, raw) {
		t.Errorf("%v, %+v", err, seen)
	}
	r, _ := rows.Get(ctx, shard, accessKeyRow(id))
	if k, needs := SealedKeyOf(r); needs {
		t.Errorf("a recovery asks for the key %q", k.KeyID)
	}
}

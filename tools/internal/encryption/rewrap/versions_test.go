package rewrap

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"ashlar"
	"ashlar/s3gw/keyring"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store"
	"ashlar/s3gw/transit"
	"ashlar/s3gw/transit/transittest"
)

// An operator rotates a key in the key server, and disables its old versions once their objects have expired.
func TestKeyServerDisablesTheVersionOfTheCheck(t *testing.T) {
	ctx, token := t.Context(), filepath.Join(t.TempDir(), "token")
	must(0, os.WriteFile(token, []byte(transittest.Token), 0o600))
	vault := func(engine http.Handler) *transit.Vault {
		server := httptest.NewServer(engine)
		t.Cleanup(server.Close)
		return must(transit.New(transit.Config{Address: server.URL, TokenFile: token, SSES3Key: "objects"}))
	}
	r, engine := newRig(t), transittest.New("transit", "objects")
	seal := func(v *transit.Vault) error {
		g := r.start("g", "", func(l *keyring.Live) { l.Vault, l.Self.Vault = v, true })
		defer g.stop()
		_, _, err := g.SealWithVault(ctx, store.SSES3, "", sse.NewKey(), nil)
		return err
	}
	must(0, seal(vault(engine)))
	engine.Rotations.Add(1)
	must(0, r.check(ctx, Request{Ring: &keyring.Ring{}, Vault: vault(engine)}))
	if err := seal(vault(engine)); err != nil {
		t.Fatalf("after the rotation: %v", err)
	}
	foreign := transittest.New("transit", "objects")
	foreign.Rotations.Add(1)
	if err := r.check(ctx, Request{Ring: &keyring.Ring{}, Vault: vault(foreign)}); !ashlar.Is(err, ashlar.Denied) {
		t.Errorf("another server's key with the same name and version: %v", err)
	}
}

package container

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/internal/secrets"
	"ashlar/s3gw"
	"ashlar/s3gw/keyring"
	"ashlar/tools/internal/setup"
)

func newKeyLine(t *testing.T, name string) string {
	line, err := keyring.Append(nil, keyring.KindS3, name)
	check(t, err)
	return string(line)
}

// usedContainer has one keyring on its volume, and another in ASHLAR_KEYRING_FILE.
func usedContainer(t *testing.T, volume, given string) *container {
	c := &container{Installer: setup.Installer{Out: io.Discard, Machine: &setup.Machine{ConfigDir: t.TempDir()},
		Record: &setup.Record{Plan: setup.Plan{ID: ashlar.ClusterID{1}}, Container: &setup.ContainerState{}}}}
	file := filepath.Join(t.TempDir(), "keyring")
	check(t, os.WriteFile(file, []byte(given), 0o600))
	check(t, os.WriteFile(c.ConfigPath(setup.KeyringFile), []byte(volume), 0o600))
	var err error
	c.env, err = peerEnvironment("KEYRING_FILE=" + file)
	check(t, err)
	check(t, secrets.Use(secrets.Keys{})) // sealing_test.go has the sealed files
	return c
}

func TestOlderKeyringNeverReplacesANewerOne(t *testing.T) {
	a, b, c := newKeyLine(t, "a"), newKeyLine(t, "b"), newKeyLine(t, "c")
	// The states of a file in two rotations. Putting a removed key back loses nothing.
	states := []string{a, a + b, b, b + c}
	for i, volume := range states {
		for j, given := range states {
			for how, replace := range map[string]func(*container) error{
				"start": (*container).followKeyring,
				"recovery": func(c *container) error {
					c.Record.Container.Recovering = true
					return c.adoptKeyring([]byte(given))
				},
			} {
				if !strings.Contains(given, b) && !strings.Contains(volume, a) || !strings.Contains(volume, b) && !strings.Contains(given, a) {
					continue // they have no key in common
				}
				c := usedContainer(t, volume, given)
				err := replace(c)
				got, _ := os.ReadFile(c.ConfigPath(setup.KeyringFile))
				if j >= i && (err != nil || string(got) != given) || j < i && !strings.HasSuffix(string(got), volume) {
					t.Errorf("%s with state %d over state %d: %v, and the volume has %d keys", how, j, i, err, strings.Count(string(got), "\n"))
				}
			}
		}
	}
}

func TestContainerWaitsForTheClustersKeyring(t *testing.T) {
	wrong, right := newKeyLine(t, "first"), newKeyLine(t, "first")
	c := usedContainer(t, wrong, wrong)
	file, rejections := c.env.keyring.path, 0
	gateway := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if text, _ := os.ReadFile(c.ConfigPath(setup.KeyringFile)); string(text) == right {
			return
		}
		rejections++
		if rejections == 2 {
			if why := c.unready.Load(); why == nil || !strings.Contains((*why).Error(), "ASHLAR_KEYRING_FILE") {
				t.Error("the probe does not name the remedy")
			}
			if err := os.WriteFile(file, []byte(right), 0o600); err != nil {
				t.Error(err)
			}
		}
		w.Header().Set(s3gw.NotReadyHeader, s3gw.NotReadyKeyring)
		w.WriteHeader(http.StatusServiceUnavailable)
	}))
	defer gateway.Close()
	c.gateway.Listen = gateway.Listener.Addr().String()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := c.awaitGateway(ctx); err != errRestart {
		t.Fatalf("the file has changed: %v", err)
	}
	var err error
	c.env, err = peerEnvironment("KEYRING_FILE=" + file)
	check(t, err)
	check(t, c.followKeyring())
	check(t, c.awaitGateway(ctx))
	if kept, _ := filepath.Glob(c.ConfigPath("keyring.before-*")); len(kept) != 1 || c.Record.Container.KeyringRejected {
		t.Errorf("kept %v, state %+v", kept, c.Record.Container)
	}
}

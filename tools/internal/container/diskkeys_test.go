package container

import (
	"cmp"
	"context"
	"os"
	"strings"
	"testing"

	"ashlar"
	"ashlar/s3gw/keyring"
	"ashlar/s3gw/textfile"
	"ashlar/tools/internal/recovery"
)

// disksOf returns what gives a later container the disks that c has written with a keyring.
func disksOf(t *testing.T, c *container, text string) func(*container) {
	secret, err := textfile.Secret(cmp.Or(c.gateway.RecoverySecretFile, c.gateway.RootSecretFile))
	check(t, err)
	ring, err := keyring.Parse([]byte(text))
	check(t, err)
	sealed := &keyring.Sealed{HasKeyring: true}
	for _, k := range ring.Keys() {
		sealed.Digests = append(sealed.Digests, k.Digest)
	}
	return func(c *container) {
		c.openKeys = func(_ *keyring.Sealed, tried string) (*keyring.Opened, error) {
			if tried != secret {
				return nil, keyring.ErrSecret
			}
			return &keyring.Opened{Keyring: []byte(text)}, nil
		}
		c.findKeys = func(context.Context, []string, string) (*recovery.DiskKeys, error) {
			return &recovery.DiskKeys{Sealed: sealed}, nil
		}
	}
}

func TestLostKeyringReturnsFromTheDisks(t *testing.T) {
	for _, variable := range []string{kmsVariable + "=", kmsVariable + "=" + kmsValue("one"), secretVariable + "=" + strings.Repeat("s", 32)} {
		v := testVolume(t.TempDir())
		ring, path := v.run(t, variable)+newKeyLine(t, "added"), string(v)+"/config/keyring"
		c, err := v.start(t, variable)
		check(t, err)
		disks := disksOf(t, c, ring)
		check(t, os.Truncate(path, 40))
		if _, err := v.startWith(t, disks, variable); !ashlar.Is(err, ashlar.Denied) || !strings.Contains(err.Error(), "Move it away") {
			t.Errorf("%s with a damaged file: %v", variable, err)
		}
		check(t, os.Remove(path))
		_, err = v.startWith(t, disks, variable)
		check(t, err)
		if !strings.HasSuffix(variable, "KEY=") {
			v.checkSealed(t)
		}
		if v.run(t, variable) != ring {
			t.Errorf("%s: keys are lost", variable)
		}
		check(t, os.Remove(path))
		check(t, c.adoptKeyring([]byte(ring)))
		if v.run(t, variable) != ring {
			t.Errorf("%s: --keyring is not used", variable)
		}
	}
}

func TestCompleteKeyringFileReplacesAChangedSecret(t *testing.T) {
	v, old, next := testVolume(t.TempDir()), secretVariable+"="+strings.Repeat("s", 32), secretVariable+"="+strings.Repeat("t", 32)
	first := v.run(t, old)
	ring := first + newKeyLine(t, "added")
	c, err := v.start(t, old)
	check(t, err)
	disks := disksOf(t, c, ring)
	if _, err := v.startWith(t, disks, next, "ASHLAR_KEYRING_FILE="+keyringFile(t, first)); !ashlar.Is(err, ashlar.Denied) {
		t.Errorf("with an older export: %v", err)
	}
	file := "ASHLAR_KEYRING_FILE=" + keyringFile(t, ring)
	_, err = v.startWith(t, disks, next, file)
	check(t, err)
	if v.run(t, next, file) != ring {
		t.Error("keys are lost")
	}
	v.checkSealed(t)
}

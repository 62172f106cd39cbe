package container

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"ashlar/internal/secrets"
	"ashlar/tools/internal/setup"
)

// Findings are those of Check.
type Findings struct {
	// Warnings say what the next start will change.
	Warnings []string
	// HasStore is set if a volume has one, and OfVersion6 if no later release has started it.
	HasStore, OfVersion6 bool
}

// Check is the part of `ashlar config check` for a container's variables and MinIOArgs. It changes nothing, and
// may run beside a container of another release. The error says why the next start would fail.
func (o *Container) Check() (f Findings, err error) {
	if _, err := secrets.Path(rootSecretName); err == nil && len(o.MinIOArgs) <= 1 { // this container has started with its variables
		return f, nil
	}
	c := &container{home: volumeDir}
	if c.env, err = o.readEnvironment(); err != nil {
		return f, err
	}
	if c.env.minio != nil { // /data may be a new volume, without the links to the store
		paths := append(c.env.minio.Paths, volumeDir, bitnamiDir)
		c.home = paths[max(0, slices.IndexFunc(paths, hasStore))]
	}
	c.Installer = setup.Installer{Out: io.Discard, Machine: &setup.Machine{ConfigDir: filepath.Join(c.home, "config"), StateDir: filepath.Join(c.home, "state")}}
	if c.Record, err = c.ReadRecord(); err != nil || c.Record == nil || c.Record.Container == nil {
		return f, missingKey(err, c.ConfigPath(setup.RecordFile), c.env.supplied)
	}
	secret := c.ConfigPath(setup.SecretFile) // a later start erases it
	f.HasStore, f.OfVersion6 = true, setup.Exists(secret) && !c.isNamed(secret)
	f.Warnings, err = c.checkVolume()
	return f, err
}

func (c *container) checkVolume() (warnings []string, err error) {
	path := c.ConfigPath(setup.KeyringFile)
	switch ring, err := secrets.ReadFile(path); {
	case lacksKey(err) && c.env.keyring != nil && !c.env.keyring.derived: // the disks may be in use, and cannot be asked
		return []string{fmt.Sprintf("unless ASHLAR_KEYRING_FILE has all keys of the store, the next start fails: %v", errors.Unwrap(missingKey(err, path, c.env.supplied)))}, c.checkForm()
	case lacksKey(err):
		return nil, missingKey(err, path, c.env.supplied)
	case c.env.keyring != nil && c.env.keyring.derived && c.env.cluster == nil && !bytes.Equal(ring, c.env.keyring.text):
		c.env.keyring = nil // as in followKeyring
	}
	key := c.env.supplied.Current
	if c.isSecretUnproven() {
		key = c.suppliedKey(kmsVariable)
	}
	stored, _ := os.ReadFile(path) // the check of gateway.toml reports that
	if key != nil && !secrets.IsSealed(stored) && !c.keyringMayBeNamed() {
		warnings = append(warnings, fmt.Sprintf("the next start seals the keyring with %s, and the container then needs that key at every start: keep a copy of it", key.From))
	}
	if err := c.env.compareParity(c.Record.Plan.Large, c.Record.Plan.Small); err != nil {
		warnings = append(warnings, fmt.Sprintf("unless `ashlar class list` shows more parity by now, the next start fails: %v", errors.Unwrap(err)))
	}
	_, err = c.checkKMSKey()
	return warnings, errors.Join(err, c.checkForm())
}

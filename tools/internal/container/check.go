package container

import (
	"errors"
	"fmt"
	"io"
	"os"

	"ashlar/internal/secrets"
	"ashlar/tools/internal/setup"
)

// Check is the part of `ashlar config check` for a container's variables. It changes nothing, and may run beside
// a container of another release. It returns what the next start will change, and why that start would fail.
func (o *Container) Check() (warnings []string, err error) {
	if _, err := secrets.Path(rootSecretName); err == nil { // this container has started with its variables
		return nil, nil
	}
	c := &container{Installer: setup.Installer{Out: io.Discard, Machine: &setup.Machine{ConfigDir: volumeConfigDir, StateDir: volumeStateDir}}}
	if c.env, err = o.readEnvironment(); err != nil {
		return nil, err
	}
	path := c.ConfigPath(setup.KeyringFile)
	if c.Record, err = c.ReadRecord(); err != nil || c.Record == nil || c.Record.Container == nil {
		return nil, missingKey(err, c.ConfigPath(setup.RecordFile), c.env.supplied)
	}
	if _, err := secrets.ReadFile(path); lacksKey(err) {
		return nil, missingKey(err, path, c.env.supplied)
	}
	stored, _ := os.ReadFile(path) // the check of gateway.toml reports that
	if key := c.env.supplied.Current; key != nil && !secrets.IsSealed(stored) && !c.isNamed(c.keyringFiles()...) && !c.isSecretUnproven() {
		warnings = append(warnings, fmt.Sprintf("the next start seals the keyring with %s, and the container then needs that key at every start: keep a copy of it", key.From))
	}
	if err := c.env.compareParity(c.Record.Plan.Large, c.Record.Plan.Small); err != nil {
		warnings = append(warnings, fmt.Sprintf("unless `ashlar class list` shows more parity by now, the next start fails: %v", errors.Unwrap(err)))
	}
	_, err = c.checkKMSKey()
	return warnings, errors.Join(err, c.checkForm())
}

package container

// A volume may lack any of its folders, or have files that are cut off, as from an archive that has lost its end.
// A recovery needs only the disks and the keyring. It keeps the daemon's metadata if it can, because that may be
// newer than the journal on the disks.

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"ashlar"
	"ashlar/internal/secrets"
	"ashlar/placement/pki"
	"ashlar/placement/wire"
	"ashlar/tools/internal/setup"
)

// isCutOff reports whether an error of ReadRecord is about the file's content.
func isCutOff(err error) bool {
	_, malformed := errors.AsType[*json.SyntaxError](err)
	return malformed || errors.Is(err, secrets.ErrDamaged)
}

// lostPart returns what the record's store lacks, so that a recovery must begin as on an empty volume, or "".
func (c *container) lostPart(lostConfigs []setup.Service) string {
	dir := c.StatePath(setup.DaemonService.Name)
	entries, err := os.ReadDir(dir)
	switch {
	case c.Record.Unwritten != nil: // its files are yet to be written
		return ""
	case errors.Is(err, fs.ErrNotExist), err == nil && len(entries) == 0:
		return dir
	case err == nil && !slices.Contains(lostConfigs, setup.DaemonService) && c.CheckState("") != nil:
		return dir
	}
	return ""
}

// setVolumeAside moves the configuration and the state of the services into new folders. The keyring and the
// backups stay. The record goes first, so that a repeated recovery continues here.
func (c *container) setVolumeAside() error {
	paths := []string{c.ConfigPath(setup.RecordFile), c.ConfigPath(setup.OperatorDir)}
	for _, s := range setup.Services {
		paths = append(paths, c.ConfigPath(s.Name+".toml"), c.StatePath(s.Name))
	}
	name := "before-" + setup.Timestamp()
	var kept []string
	for _, path := range paths {
		if !setup.Exists(path) {
			continue
		}
		dir := filepath.Join(filepath.Dir(path), name)
		if err := ashlar.MakeDir(dir, 0o700); err != nil {
			return err
		}
		if err := ashlar.RenameFile(path, filepath.Join(dir, filepath.Base(path))); err != nil {
			return err
		}
		if !slices.Contains(kept, dir) {
			kept = append(kept, dir)
		}
	}
	if len(kept) > 0 {
		c.Say("Kept what was left of the configuration and the state in %s.", strings.Join(kept, " and "))
	}
	return nil
}

// hasCertificates reports whether the CA and all certificates can be loaded.
func (c *container) hasCertificates() bool {
	_, noCA := pki.OpenAuthority(c.TLSDir(setup.PlacementService))
	_, err := wire.OpenRenewable(c.ConfigPath(setup.OperatorDir), "", wire.RoleOperator, nil)
	for _, s := range setup.Services {
		if err == nil {
			_, err = wire.OpenRenewable(c.TLSDir(s), "", s.Role, nil)
		}
	}
	return noCA == nil && err == nil
}

// replaceLostCertificates leaves a volume without a keyring to sealVolume, because it would get a random one here.
func (c *container) replaceLostCertificates(ctx context.Context) error {
	if c.hasCertificates() || !setup.Exists(c.ConfigPath(setup.KeyringFile)) {
		return nil
	}
	return c.replaceCA(ctx, "missing or unusable")
}

package container

// Every start brings the volume's secret files into the form that the environment asks for. Each file is
// replaced atomically and opens by itself, so the next start continues after an interruption.

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"ashlar"
	"ashlar/internal/secrets"
	"ashlar/placement/wire"
	"ashlar/tools/internal/setup"
)

// missingKey explains an error of a sealed file, and returns any other as it is.
func missingKey(err error, path string, supplied secrets.Keys) error {
	sealed, ok := errors.AsType[*secrets.KeyError](err)
	switch {
	case !ok:
		return err
	case !slices.ContainsFunc(supplied.All, func(k secrets.Key) bool { return k.From == sealed.From }):
		return denied("%s is not set, and %s is sealed with its key: set it as before. Objects cannot be read without it", sealed.From, path)
	}
	return denied("%s does not have the key that has sealed %s: set its previous value again. To change the key, put that value into %s for one start",
		sealed.From, path, previousVariable)
}

func lacksKey(err error) bool {
	_, lacks := errors.AsType[*secrets.KeyError](err)
	return lacks
}

// keyringFiles are the keyring, its copies on further drives, and the earlier versions of both.
func (c *container) keyringFiles() (all []string) {
	for _, path := range append([]string{c.ConfigPath(setup.KeyringFile)}, c.respondingCopies()...) {
		earlier, _ := filepath.Glob(path + ".before-*") // paths have no wildcards
		all = append(append(all, path), earlier...)
	}
	return all
}

func (c *container) privateKeyFiles() []string {
	return c.filesNamed(wire.KeyFile, wire.AuthorityKeyFile)
}

// alertFiles are the members' own copies of the settings of alerts. The leader seals the quorum's.
func (c *container) alertFiles() []string { return c.filesNamed("alerts.json", "alerts-sent.json") }

// filesNamed includes those that a recovery has set aside.
func (c *container) filesNamed(names ...string) (all []string) {
	for _, top := range []string{c.ConfigPath(setup.OperatorDir), c.StateDir} {
		_ = filepath.WalkDir(top+"/", func(path string, entry fs.DirEntry, err error) error { // it skips lost+found
			if err == nil && slices.Contains(names, entry.Name()) {
				all = append(all, filepath.Clean(path))
			}
			return nil
		})
	}
	return all
}

// isNamed reports whether a variable takes its value from one of these files, which then is the operator's.
func (c *container) isNamed(paths ...string) bool {
	return slices.ContainsFunc(paths, func(path string) bool {
		file, err := os.Stat(path)
		return err == nil && slices.ContainsFunc(c.env.files, func(named string) bool {
			other, err := os.Stat(named)
			return err == nil && os.SameFile(file, other)
		})
	})
}

func (c *container) keyringMayBeNamed() bool {
	return c.isNamed(c.keyringFiles()...) || c.firstSealingWaits()
}

// firstSealingWaits reports whether the key of a keyring file may come from a copy on a hanging drive, which cannot
// be compared with it.
func (c *container) firstSealingWaits() bool {
	return c.env.keyring != nil && !c.env.keyring.derived && len(c.respondingCopies()) < len(c.keyringCopyPaths()) &&
		!slices.ContainsFunc(slices.Concat(c.keyringFiles(), c.privateKeyFiles()), func(path string) bool {
			stored, _ := os.ReadFile(path) // a missing one is not sealed
			return secrets.IsSealed(stored) && slices.ContainsFunc(c.env.supplied.All, func(k secrets.Key) bool {
				_, err := k.Open(stored) // one with a lost key says nothing about this one
				return err == nil
			})
		})
}

// sealVolume takes the keyring first: while that opens, the private keys can be replaced.
func (c *container) sealVolume(ctx context.Context) error {
	path := c.ConfigPath(setup.KeyringFile)
	if before, err := os.ReadFile(path); err != nil {
		return denied("%s is missing, objects cannot be read without it, and no variable opens a keyring on the disks: "+
			"set the variables as at the last start, or restore the file from your copy (%w)", path, err)
	} else if key := c.env.supplied.Current; !secrets.IsCurrent(before) && key != nil {
		c.Say("Sealing the keyring and the private keys with %s. From now on, the container does not start without that key.", key.From)
	} else if !secrets.IsCurrent(before) && c.firstSealingWaits() && !c.isNamed(c.keyringFiles()...) {
		c.Say("Warning: the keyring stays unencrypted until a start at which no drive hangs.")
	} else if !secrets.IsCurrent(before) {
		c.Say("Warning: no variable supplies a key, so the keyring is stored unencrypted.")
	}
	for _, file := range c.keyringFiles() {
		err := reseal(file)
		if err != nil && !lacksKey(err) && within(file, c.ConfigDir) { // the status reports a copy on a failed drive
			return err
		}
	}
	for _, file := range c.alertFiles() {
		if c.env.supplied.Current == nil { // the member seals them with the keyring
			break
		}
		if err := reseal(file); err != nil && !lacksKey(err) && !errors.Is(err, secrets.ErrDamaged) { // the member replaces those
			return err
		}
	}
	lost := false
	for _, file := range c.privateKeyFiles() {
		if err := reseal(file); lacksKey(err) {
			lost = lost || c.isInUse(file)
		} else if err != nil && (c.isInUse(file) || !errors.Is(err, secrets.ErrDamaged)) { // a recovery keeps damaged files
			return err
		}
	}
	if lost && c.env.cluster == nil { // a cluster has just issued its certificates
		if err := c.replaceCA(ctx, "sealed with another key"); err != nil {
			return err
		}
	}
	if key := c.env.supplied.Current; key != nil && key.From == secretVariable && c.Record.Container.Unproven != nil {
		c.Record.Container.Unproven = nil
		if err := c.SaveRecord(); err != nil {
			return err
		}
	}
	return c.eraseStoredSecrets()
}

func (c *container) isInUse(privateKey string) bool {
	dir := filepath.Dir(privateKey)
	return dir == c.ConfigPath(setup.OperatorDir) || slices.ContainsFunc(setup.Services, func(s setup.Service) bool { return dir == c.TLSDir(s) })
}

// replaceCA is harmless in a single container, whose certificates nobody else trusts.
func (c *container) replaceCA(ctx context.Context, previousAre string) error {
	c.Say("Issuing new internal certificates, because the previous ones are %s.", previousAre)
	keys, err := c.FirstSecrets()
	if err == nil {
		err = c.CreateCA(keys)
	}
	if err == nil {
		err = c.SaveRecord()
	}
	if err != nil {
		return err
	}
	return c.WriteFiles(ctx)
}

// eraseStoredSecrets removes the copies of variables that version 6 wrote, and what interrupted writes have left.
func (c *container) eraseStoredSecrets() error {
	patterns := []string{c.ConfigPath(setup.SecretFile), c.ConfigPath(setup.SecretFile + ".before-*"), c.ConfigPath("notify-*.secret"), c.ConfigPath("minio-openid.secret"), c.ConfigPath(".new-*")}
	for _, file := range slices.Concat(c.respondingCopies(), c.privateKeyFiles(), c.alertFiles()) {
		patterns = append(patterns, filepath.Join(filepath.Dir(file), ".new-"+filepath.Base(file)+"*"))
	}
	for _, pattern := range patterns {
		paths, _ := filepath.Glob(pattern) // it is valid
		for _, path := range paths {
			if c.isNamed(path) {
				continue
			}
			if err := erasing(path, func() error { return ashlar.RemoveFile(path) }); err != nil && !strings.Contains(path, "keyring.copy") {
				return err
			}
		}
	}
	return nil
}

// reseal leaves a file alone that is missing or in the current form.
func reseal(path string) error {
	stored, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) || err == nil && secrets.IsCurrent(stored) {
		return nil
	}
	content, err := secrets.ReadFile(path)
	if err != nil {
		return err
	}
	return writeSealed(path, content)
}

func writeSealed(path string, content []byte) error {
	stored, err := secrets.Seal(path, content)
	if err != nil {
		return err
	}
	return erasing(path, func() error { return ashlar.WriteFile(path, stored, 0o600) })
}

// erasing overwrites the bytes of a file after unlink has removed its last name, because a snapshot of a block
// device has the free blocks too. File systems that copy on write keep them regardless, so a failure is ignored.
func erasing(path string, unlink func() error) error {
	old, err := os.OpenFile(path, os.O_WRONLY|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return unlink()
	}
	defer old.Close()
	if err := unlink(); err != nil {
		return err
	}
	if info, err := old.Stat(); err == nil && info.Sys().(*syscall.Stat_t).Nlink == 0 {
		_, _ = old.Write(bytes.Repeat([]byte{0}, int(min(info.Size(), ashlar.MiB))))
		_ = old.Sync()
	}
	return nil
}

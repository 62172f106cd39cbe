package pki

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"ashlar"
	"ashlar/internal/secrets"
	"ashlar/placement/wire"
)

// Files are what a directory of an identity holds, each in PEM. AuthorityKey may be nil.
type Files struct {
	Authorities, AuthorityKey, Certificate, Key []byte
}

// Issue makes the files of a service, on a machine that has the CA's key.
func (a *Authority) Issue(role wire.Role, name string, now time.Time, life time.Duration) (Files, error) {
	key, text, err := NewKey()
	if err != nil {
		return Files{}, err
	}
	f := Files{Authorities: a.all, Key: text}
	if f.Certificate, err = a.Sign(key.Public(), role, name, now, life); err != nil {
		return Files{}, err
	}
	if role == wire.RolePlacement {
		f.AuthorityKey, err = a.Key()
	}
	return f, err
}

// Save writes the files into a directory, which is made if it is missing. One that has a certificate
// already is rejected with kind Exists, unless replace is set.
func (f Files) Save(dir string, replace bool) error {
	const op = "pki: save"
	if _, err := os.Stat(filepath.Join(dir, wire.CertificateFile)); !replace && !errors.Is(err, fs.ErrNotExist) {
		return ashlar.E(op, dir, ashlar.Exists, fmt.Errorf("there is a certificate already: rename it, or name another directory"))
	}
	if err := ashlar.MakeDir(dir, 0o700); err != nil {
		return ashlar.E(op, dir, ashlar.Invalid, err)
	}
	for _, file := range []struct {
		name string
		text []byte
		mode fs.FileMode
	}{
		{wire.AuthorityFile, f.Authorities, 0o644}, {wire.AuthorityKeyFile, f.AuthorityKey, 0o600},
		{wire.KeyFile, f.Key, 0o600}, {wire.CertificateFile, f.Certificate, 0o644},
	} {
		if file.text == nil {
			continue
		}
		path, text, err := filepath.Join(dir, file.name), file.text, error(nil)
		if file.mode == 0o600 {
			text, err = secrets.Seal(path, text)
		}
		if err == nil {
			err = ashlar.WriteFile(path, text, file.mode)
		}
		if err != nil {
			return ashlar.E(op, dir, ashlar.Invalid, err)
		}
	}
	return nil
}

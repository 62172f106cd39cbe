// Package keyfile changes the keyring file of this server.
//
// A change replaces the file atomically under a lock, and keeps its owner and mode. A key is removed
// only if the cluster reports that this very key is unused. Package keyring defines the file's format,
// and package rewrap finds what needs a key. The keyring commands call this package.
package keyfile

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"ashlar"
	"ashlar/internal/secrets"
	"ashlar/s3gw/keyring"
	"ashlar/s3gw/textfile"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/config/fileaccess"
	"ashlar/tools/internal/encryption/rewrap"
	"ashlar/tools/operate"
)

// Edit replaces the file atomically, with the same owner and mode.
func Edit(name string, change func([]byte) ([]byte, error)) error {
	path, err := filepath.EvalSymlinks(name)
	if err != nil {
		return err
	}
	dir, err := fileaccess.Lock(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer fileaccess.Unlock(dir)
	return EditLocked(name, change)
}

// EditLocked is Edit for a caller that has locked the directory.
func EditLocked(name string, change func([]byte) ([]byte, error)) error {
	path, err := filepath.EvalSymlinks(name)
	if err != nil {
		return err
	}
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	text, err := textfile.Read(path)
	if err == nil {
		text, err = change(text)
	}
	if err == nil {
		text, err = secrets.Seal(path, text)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	left, _ := filepath.Glob(filepath.Join(filepath.Dir(path), ".new-"+filepath.Base(path)+"-*"))
	for _, name := range left { // of a crash, with keys that may have been removed since
		os.Remove(name)
	}
	return ashlar.ReplaceFile(path, info.Mode().Perm(), func(f *os.File) error {
		owner := info.Sys().(*syscall.Stat_t)
		_, err := f.Write(text)
		return errors.Join(err, f.Chown(int(owner.Uid), int(owner.Gid)))
	})
}

// Create writes a keyring that does not exist yet, for root and the gateway's group. If the file
// exists, the error is fs.ErrExist.
func Create(path string, text []byte) error {
	dir, err := fileaccess.Lock(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer fileaccess.Unlock(dir)
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		return cmp.Or(err, fs.ErrExist)
	}
	if text, err = secrets.Seal(path, text); err != nil {
		return err
	}
	mode, gid := fs.FileMode(0o600), -1
	if gateway, err := fileaccess.Lookup("ashlar-gateway"); err == nil && os.Geteuid() == 0 {
		mode = 0o640
		if gid, err = strconv.Atoi(gateway.GID); err != nil {
			return err
		}
	}
	return ashlar.ReplaceFile(path, mode, func(f *os.File) error {
		_, err := f.Write(text)
		return errors.Join(err, f.Chown(-1, gid))
	})
}

// Remove removes a key from the file if survey finds it unused, and returns since when it is.
// The file stays locked meanwhile. With keepCA, the CA for HTTPS outlives the key from which it follows.
func Remove(path string, key keyring.Key, keepCA bool, survey func() (*operate.KeyringReport, error)) (since time.Time, err error) {
	err = Edit(path, func(text []byte) ([]byte, error) {
		if lasting, err := keyring.WithHTTPSSecret(text); keepCA && err == nil { // without a key there is no CA
			text = lasting
		}
		rest, err := withoutKey(text, key)
		if err != nil {
			return nil, exit.With(exit.Usage, err)
		}
		if sealsFile(path, text, key) {
			return nil, exit.Errorf(exit.Rejected, "%s stays, because it seals this file, and so still opens all other keys: "+
				"put the output of `ashlar keyring export` into the file that ASHLAR_KEYRING_FILE names, and restart the container first", key)
		}
		report, err := survey()
		if err == nil {
			since, err = unusedSince(report, text, key)
		}
		if err == nil && sealsAlerts(path, key, rest) {
			err = exit.Errorf(exit.Rejected, "%s stays, because the file's last sse-s3 key seals the settings of alerts: "+
				"to replace it, run `ashlar keyring add` first", key)
		}
		return rest, err
	})
	return since, err
}

// sealsAlerts reports whether the placement members would have no key in the rest of the file.
func sealsAlerts(path string, key keyring.Key, rest []byte) bool {
	stored, _ := os.ReadFile(path) // Edit has read it
	_, next := secrets.InKeyring(rest, "")
	return key.Kind == keyring.KindS3 && next == nil && !secrets.IsSealed(stored) // a supplied key seals both
}

// sealsFile reports whether a container has sealed the keyring with one of its own keys.
func sealsFile(path string, text []byte, key keyring.Key) bool {
	stored, _ := os.ReadFile(path) // Edit has read it
	for line := range strings.Lines(string(text)) {
		if f := strings.Fields(line); len(f) == 3 && f[0] == key.Kind && f[1] == key.Name {
			secret, _ := base64.StdEncoding.DecodeString(f[2]) // a malformed key seals nothing
			return secrets.Key{Secret: secret}.Seals(stored)
		}
	}
	return false
}

func withoutKey(text []byte, key keyring.Key) ([]byte, error) {
	var rest []byte
	for line := range bytes.Lines(text) {
		if f := strings.Fields(string(line)); len(f) != 3 || f[0] != key.Kind || f[1] != key.Name {
			rest = append(rest, line...)
		}
	}
	if len(rest) == len(text) {
		return nil, fmt.Errorf("there is no %s key %q: `ashlar keyring status` lists the keys, and --kms selects those for SSE-KMS", key.Kind, key.Name)
	}
	_, err := keyring.Parse(rest)
	return rest, err
}

// unusedSince makes sure that the report is about the key in the keyring's text, not one of the same name.
func unusedSince(report *operate.KeyringReport, text []byte, key keyring.Key) (time.Time, error) {
	i := slices.IndexFunc(report.Keys, func(u *rewrap.Usage) bool { return u.Kind == key.Kind && u.Name == key.Name })
	if i >= 0 && !report.Keys[i].UnusedSince.IsZero() {
		ring, err := keyring.Parse(text)
		key.Digest = report.Keys[i].Digest
		if err == nil && !slices.Contains(ring.Keys(), key) {
			err = exit.With(exit.Rejected, fmt.Errorf("%s stays, because the cluster has another key of that name: "+
				"check --keyring, --dir, --placement, --admin and ASHLAR_ADMIN", key))
		}
		return report.Keys[i].UnusedSince, err
	}
	why := cmp.Or(report.Rejected, report.Unsure, "`ashlar keyring status` shows what needs it, and `ashlar keyring rewrap` replaces an old key")
	return time.Time{}, exit.Errorf(exit.Rejected, "%s is not known to be unused, so it stays: %s", key, why)
}

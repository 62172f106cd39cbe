package keyfile

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"ashlar/s3gw/keyring"
)

// Restore gives the file the keys of a saved keyring, and returns the names of those that it lacked. The file
// keeps its other keys, in places where they become neither the current nor the default one.
func Restore(path string, saved []byte) (added []string, err error) {
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
		if err := makeDirs(filepath.Dir(path)); err != nil { // it may be lost too
			return nil, err
		}
		if err := Create(path, nil); err != nil {
			return nil, err
		}
	}
	err = Edit(path, func(text []byte) (merged []byte, err error) {
		merged, added, err = merge(text, saved)
		return merged, err
	})
	return added, err
}

// makeDirs ignores root's umask, because the gateway is another user. The file has its own mode.
func makeDirs(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) || dir == filepath.Dir(dir) {
		return err
	}
	if err := makeDirs(filepath.Dir(dir)); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	return os.Chmod(dir, 0o755)
}

func merge(text, saved []byte) (merged []byte, added []string, err error) {
	own, err := keyring.Parse(text)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: move the file away, and run the command again", err)
	}
	theirs, err := keyring.Parse(saved)
	if err != nil {
		return nil, nil, err
	}
	for _, k := range theirs.Keys() {
		if !slices.Contains(own.Keys(), k) {
			added = append(added, k.String())
		}
	}
	if len(added) == 0 {
		return text, nil, nil
	}
	others := map[string][]byte{} // by kind
	for line := range bytes.Lines(text) {
		f := strings.Fields(string(line))
		if len(f) == 3 && slices.ContainsFunc(own.Keys(), func(k keyring.Key) bool {
			return k.Kind == f[0] && k.Name == f[1] && !slices.Contains(theirs.Keys(), k)
		}) {
			others[f[0]] = fmt.Appendln(others[f[0]], f[0], f[1], f[2])
		} else if len(f) == 2 && f[0] == "https-ca" && !bytes.Contains(saved, []byte("https-ca ")) {
			others[keyring.KindS3] = fmt.Appendln(others[keyring.KindS3], f[0], f[1])
		}
	}
	merged = slices.Concat(others[keyring.KindS3], bytes.TrimSpace(saved), []byte("\n"), others[keyring.KindKMS])
	if _, err := keyring.Parse(merged); err != nil {
		return nil, nil, errors.New("it has a different key under a name that the data disks have too: move the file to a safe place, and run the command again")
	}
	return merged, added, nil
}

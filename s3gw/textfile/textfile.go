// Package textfile reads the files that people write for the services: configurations,
// secrets, keys, tokens and certificates.
//
// An editor may save a file with a byte-order mark, in UTF-16, or with other line ends. A service that
// used those bytes as they are would have another secret than the clients, or skip the first certificate
// of a file. So all code reads such files here, and gets the text that was meant, or an error that names
// the file and what to do.
//
// A file that is named credential:NAME is the one that the service manager opened for the
// service under that name; see systemd-creds(1). Nobody else can read it. In a container,
// memory:NAME is a secret from the environment, and a file may be sealed; see package secrets.
package textfile

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"ashlar/internal/secrets"
)

var errNoText = errors.New("the file is not text, or is UTF-16 without a byte-order mark: save it as UTF-8")

// Read returns the text of a file in UTF-8 without its mark. Lines end with \n or \r\n. The
// error is fs.ErrPermission also for a credential of another service.
func Read(path string) ([]byte, error) {
	place, err := Path(path)
	if err != nil {
		return nil, err
	}
	b, err := secrets.ReadFile(place)
	if err != nil {
		return nil, err
	}
	if b, err = plain(b); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return b, nil
}

// Secret returns what a file with one secret holds, without the space around it.
func Secret(path string) (string, error) {
	b, err := Read(path)
	if err != nil {
		return "", err
	}
	b = bytes.TrimSpace(b)
	if len(b) == 0 {
		return "", fmt.Errorf("%s is empty: write the secret into it", path)
	}
	return string(b), nil
}

// Path returns where a file is that may be named credential:NAME or memory:NAME.
func Path(path string) (string, error) {
	if name, ok := strings.CutPrefix(path, secrets.InMemory); ok {
		return secrets.Path(name)
	}
	name, ok := strings.CutPrefix(path, "credential:")
	if !ok {
		return path, nil
	}
	dir := os.Getenv("CREDENTIALS_DIRECTORY")
	if dir == "" {
		return "", fmt.Errorf("%s: %w: systemd opens it for the service alone, by LoadCredential= or LoadCredentialEncrypted= of the unit", path, fs.ErrPermission)
	}
	return filepath.Join(dir, filepath.Base(name)), nil
}

// plain decodes what has a byte-order mark, and keeps the bytes of anything else. UTF-16 without a mark is
// rejected for the zero byte in each of its ASCII characters.
func plain(file []byte) ([]byte, error) {
	b, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), file)
	replacement := []byte(string(utf8.RuneError)) // the decoder's result for malformed UTF-16
	if err != nil || bytes.IndexByte(b, 0) >= 0 || bytes.Contains(b, replacement) && !bytes.Contains(file, replacement) {
		return nil, errNoText
	}
	if !bytes.Contains(b, []byte("\n")) {
		b = bytes.ReplaceAll(b, []byte("\r"), []byte("\n"))
	}
	return b, nil
}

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
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"unicode/utf16"

	"ashlar/internal/secrets"
)

var errNoText = errors.New("this is no text file: save it as UTF-8")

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

func plain(b []byte) ([]byte, error) {
	var err error
	switch order := byteOrder(b); {
	case order != nil:
		if b, err = fromUTF16(b, order); err != nil {
			return nil, err
		}
	default:
		b = bytes.TrimPrefix(b, []byte("\uFEFF"))
	}
	if bytes.IndexByte(b, 0) >= 0 {
		return nil, errNoText
	}
	if !bytes.Contains(b, []byte("\n")) {
		b = bytes.ReplaceAll(b, []byte("\r"), []byte("\n"))
	}
	return b, nil
}

// byteOrder tells UTF-16 by its byte-order mark, or without one by its first character,
// which in these files is one of ASCII. It returns nil for anything else.
func byteOrder(b []byte) binary.ByteOrder {
	if len(b) < 2 {
		return nil
	}
	switch {
	case b[0] == 0xFF && b[1] == 0xFE, b[0] != 0 && b[1] == 0:
		return binary.LittleEndian
	case b[0] == 0xFE && b[1] == 0xFF, b[0] == 0 && b[1] != 0:
		return binary.BigEndian
	}
	return nil
}

func fromUTF16(b []byte, order binary.ByteOrder) ([]byte, error) {
	if len(b)%2 != 0 {
		return nil, errNoText
	}
	units := make([]uint16, 0, len(b)/2)
	for ; len(b) > 0; b = b[2:] {
		units = append(units, order.Uint16(b))
	}
	return bytes.TrimPrefix([]byte(string(utf16.Decode(units))), []byte("\uFEFF")), nil
}

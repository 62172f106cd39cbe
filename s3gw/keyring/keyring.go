// Package keyring holds the keys that seal data keys, read from a file that only
// the gateway's user may read. It is the simplest of the store's Keys: another
// can stand in its place, such as a key service over the network.
//
// The file has a line for each key; empty lines and those that begin with # are
// skipped:
//
//	sse-s3  NAME  BASE64    seals for SSE-S3; the last line is the one in use
//	kms     NAME  BASE64    a key that clients name with SSE-KMS
//	default NAME            the key of SSE-KMS for those who name none
//	https-ca BASE64         the secret of the cluster's own CA for HTTPS; it seals nothing
//
// Without a default it is the first kms key, and without one of those the key of SSE-S3,
// which SSE-KMS knows as aws/s3/NAME. Clients may name a key by an ARN or an alias, too.
//
// BASE64 is 32 random bytes, for example of `head -c 32 /dev/urandom | base64`.
// All gateways need the same file. A name must keep its key for as long as there
// are objects that were sealed with it: without the key they cannot be read by
// anybody. The file is as secret as what it protects. It is not sealed by us; systemd
// seals it with the host's TPM and opens it for the gateway alone:
//
//	systemd-creds encrypt --name=keyring keyring.txt /etc/ashlar/keyring.cred
//
// with keyring-file = "credential:keyring" in gateway.toml, and in a drop-in of the unit
// LoadCredentialEncrypted=keyring:/etc/ashlar/keyring.cred.
//
// # Rotation
//
// A gateway holds its keyring as a Live, which reloads the file. It opens with every key, but
// seals with the last sse-s3 key that the Roster accepts. The roster is the row 'i' 'w' 0x00 of
// shard 0, as JSON, and changes by compare-and-set.
//
// Each gateway enters the digests of its keys. A key is accepted when every entry has it, and
// the placement quorum lists no gateway without an entry. Acceptance is never taken back, so a
// gateway with a wrong file cannot return the others to an old key. An entry outlives its
// gateway by RememberFor, so a gateway that restarts is not overlooked.
//
// A Live does not load a file that drops an accepted key, until a scan of the metadata has
// marked that key as unused.
//
// # The data disks
//
// Every data disk keeps the keyring, sealed with the root secret (sealed.go), and a gateway keeps that
// current (disks.go). The roster accepts a key only once the disks have it.
//
// # An older or foreign keyring
//
// No key seals before the roster has it, and a gateway must have every key of the roster that is
// not unused. It compares at its start, every few seconds, and after each recovery of the metadata.
// While it lacks a key, Check fails, it seals nothing, and it does not write to the roster.
//
// The roster may be absent or older itself. Gateways then add the keys that they remember from it,
// and those that open a sample of the rows. One that cannot open the sample lacks a key too.
package keyring

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"strings"

	"ashlar"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store"
	"ashlar/s3gw/textfile"
)

// Ring is the keys of a file. It is not changed any more once it was read.
type Ring struct {
	master, kms map[string]sse.Key
	current     string // of master
	fallback    string // of kms
	first       string // of kms
	keys        []Key
	httpsCA     []byte
	text        []byte
}

// managed is put before the name of a key of SSE-S3 that seals for SSE-KMS.
const managed = "aws/s3/"

// Read reads a keyring from a file, which nobody but its owner and group may
// read.
func Read(path string) (*Ring, error) {
	const op = "keyring: read"
	text, err := textfile.Read(path)
	if err == nil {
		err = checkMode(path)
	}
	if err != nil {
		return nil, ashlar.E(op, path, ashlar.Invalid, err)
	}
	r, err := Parse(text)
	if err != nil {
		return nil, ashlar.E(op, path, ashlar.Invalid, err)
	}
	return r, nil
}

func checkMode(path string) error {
	place, err := textfile.Path(path)
	if err != nil {
		return err
	}
	info, err := os.Stat(place)
	if err == nil && info.Mode().Perm()&0o007 != 0 {
		err = errors.New("everybody may read it; run chmod o= on it")
	}
	return err
}

// Parse reads the lines of a keyring.
func Parse(text []byte) (*Ring, error) {
	r := &Ring{master: map[string]sse.Key{}, kms: map[string]sse.Key{}, text: bytes.Clone(text)}
	lines := bufio.NewScanner(bytes.NewReader(text))
	for n := 1; lines.Scan(); n++ {
		f := strings.Fields(lines.Text())
		if len(f) == 0 || strings.HasPrefix(f[0], "#") {
			continue
		}
		if err := r.line(f); err != nil {
			return nil, fmt.Errorf("line %d: %w", n, err)
		}
	}
	if _, ok := r.kms[r.fallback]; !ok && r.fallback != "" {
		return nil, fmt.Errorf("default %q is none of the kms keys", r.fallback)
	}
	return r, lines.Err()
}

func (r *Ring) line(f []string) error {
	if f[0] == kindHTTPSCA && len(f) == 2 {
		return r.httpsLine(f[1])
	}
	if f[0] == "default" && len(f) == 2 && r.fallback == "" {
		r.fallback = f[1]
		return nil
	}
	keys := map[string]map[string]sse.Key{"sse-s3": r.master, "kms": r.kms}[f[0]]
	if keys == nil || len(f) != 3 {
		return fmt.Errorf(`want "sse-s3 NAME BASE64", "kms NAME BASE64" or one "default NAME"`)
	}
	raw, err := base64.StdEncoding.DecodeString(f[2])
	if err != nil || len(raw) != len(sse.Key{}) {
		return fmt.Errorf("the key %q is not 32 bytes in base64", f[1])
	}
	if _, twice := keys[f[1]]; twice {
		return fmt.Errorf("the key %q is there twice", f[1])
	}
	keys[f[1]] = sse.Key(raw)
	r.keys = append(r.keys, identify(f[0], f[1], sse.Key(raw)))
	switch {
	case f[0] == "sse-s3":
		r.current = f[1]
	case r.first == "":
		r.first = f[1]
	}
	return nil
}

// Has reports whether there is a key of that name for SSE-KMS.
func (r *Ring) Has(name string) bool {
	_, ok := r.kms[name]
	return ok
}

// Seals reports whether there is a key for a mode that nobody names.
func (r *Ring) Seals(mode store.EncryptionMode) bool {
	_, _, err := r.find(mode, "")
	return err == nil
}

func (r *Ring) find(mode store.EncryptionMode, name string) (string, sse.Key, error) {
	if mode == store.SSES3 {
		return named(r.master, cmp.Or(name, r.current))
	}
	if k, ok := r.kms[name]; ok { // also one whose name is an ARN
		return name, k, nil
	}
	name = cmp.Or(store.KeyName(name), r.fallback, r.first, managed+r.current)
	if k, ok := r.kms[name]; ok {
		return name, k, nil
	}
	if master, ok := strings.CutPrefix(name, managed); ok {
		_, k, err := named(r.master, master)
		return name, k, err
	}
	return "", sse.Key{}, store.ErrNoSuchEncryptionKey
}

func named(keys map[string]sse.Key, name string) (string, sse.Key, error) {
	k, ok := keys[name]
	if !ok {
		return "", k, store.ErrNoSuchEncryptionKey
	}
	return name, k, nil
}

// Seal implements store.Keys.
func (r *Ring) Seal(_ context.Context, mode store.EncryptionMode, name string, data sse.Key, aad []byte) (string, []byte, error) {
	used, k, err := r.find(mode, name)
	if err != nil {
		return "", nil, err
	}
	return used, sse.SealKey(k, data, aad), nil
}

// Open implements store.Keys.
func (r *Ring) Open(_ context.Context, mode store.EncryptionMode, name string, sealed, aad []byte) (sse.Key, error) {
	_, k, err := r.find(mode, name)
	if err != nil {
		return k, err
	}
	return sse.OpenKey(k, sealed, aad)
}

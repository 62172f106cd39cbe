package secrets

// A sealed file is one PEM block of the type ASHLAR SEALED FILE, with these headers:
//
//	Version   1
//	Key-From  the variable that supplies the key, for messages
//	Key-Id    8 hexadecimal digits derived from the key, which tell a wrong key from damage
//
// Its bytes are a random nonce of 12 bytes, and the content encrypted with AES-256-GCM. Each file opens
// by itself, because it may be the only one that is left of a volume.

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
)

const (
	blockType = "ASHLAR SEALED FILE"
	version   = "1"
	keysName  = "sealing-keys"

	keyringKeyBytes = 32
)

// Key is a key that was supplied from outside.
type Key struct {
	// From names its variable.
	From string
	// Secret has at least 128 random bits.
	Secret []byte
}

// Derive returns 32 bytes that serve only one purpose.
func (k Key) Derive(purpose string) []byte {
	derived, err := hkdf.Key(sha256.New, k.Secret, nil, "ashlar "+purpose, 32)
	if err != nil {
		panic(err) // only for other lengths
	}
	return derived
}

// Seals reports whether the bytes of a file are sealed with this key.
func (k Key) Seals(stored []byte) bool {
	block, _ := pem.Decode(stored)
	return IsSealed(stored) && block != nil && block.Headers["Key-Id"] == k.ID()
}

// ID tells keys apart, and is no secret.
func (k Key) ID() string { return hex.EncodeToString(k.Derive("sealed file key id")[:4]) }

func (k Key) cipher() cipher.AEAD {
	block, _ := aes.NewCipher(k.Derive("sealed file")) // the length is right
	aead, _ := cipher.NewGCMWithRandomNonce(block)
	return aead
}

// Seal returns the bytes of a sealed file.
func (k Key) Seal(content []byte) []byte {
	headers := map[string]string{"Version": version, "Key-From": k.From, "Key-Id": k.ID()}
	return pem.EncodeToMemory(&pem.Block{Type: blockType, Headers: headers, Bytes: k.cipher().Seal(nil, nil, content, nil)})
}

// Open returns the content of bytes that the key Seals.
func (k Key) Open(stored []byte) ([]byte, error) {
	block, err := decode(stored)
	if err != nil {
		return nil, err
	}
	content, err := k.cipher().Open(nil, nil, block.Bytes, nil)
	if err != nil {
		return nil, ErrDamaged
	}
	return content, nil
}

// InKeyring returns the keys in the text of a keyring, and the one that seals new objects. It skips malformed lines.
func InKeyring(text []byte, from string) (all []Key, current *Key) {
	for line := range strings.Lines(string(text)) {
		f := strings.Fields(line)
		if len(f) != 3 || f[0] != "sse-s3" && f[0] != "kms" {
			continue
		}
		secret, err := base64.StdEncoding.DecodeString(f[2])
		if err != nil || len(secret) != keyringKeyBytes {
			continue
		}
		all = append(all, Key{from, secret})
		if f[0] == "sse-s3" {
			current = &Key{from, secret}
		}
	}
	return all, current
}

// Keys are those of a container.
type Keys struct {
	// Current seals files. If it is nil, they are stored unencrypted.
	Current *Key
	// All open files.
	All []Key
	// Dir is the directory in which Current also seals the files that a command creates.
	Dir string
}

// KeyError is the error for a sealed file whose key was not supplied.
type KeyError struct {
	// From is that of the key.
	From string
}

func (e *KeyError) Error() string {
	return fmt.Sprintf("it is sealed with a key from %s, which this process does not have", e.From)
}

var (
	own      atomic.Pointer[Keys]
	fallback atomic.Pointer[func() []Key]
)

// Use makes this process the container's server, which decides how files are stored.
func Use(keys Keys) error {
	own.Store(&keys)
	text, _ := json.Marshal(keys) // only strings and bytes
	return Hold(keysName, text)
}

// FallBackOn names the source of keys for a command that cannot get them from the server.
func FallBackOn(keys func() []Key) { fallback.Store(&keys) }

// lastUsed lets a command continue while the server replaces its process.
var lastUsed atomic.Pointer[Key]

func findKey(id string) (Key, bool) {
	for _, source := range []func() []Key{func() []Key { return serverKeys().All }, commandKeys} {
		for _, k := range source() {
			if k.ID() == id {
				lastUsed.Store(&k)
				return k, true
			}
		}
	}
	return Key{}, false
}

func serverKeys() (keys Keys) {
	if keys := own.Load(); keys != nil {
		return *keys
	}
	if path, err := Path(keysName); err == nil {
		text, _ := os.ReadFile(path) // the server may have ended
		_ = json.Unmarshal(text, &keys)
	}
	return keys
}

func commandKeys() (all []Key) {
	if own.Load() != nil {
		return nil
	}
	if k := lastUsed.Load(); k != nil {
		all = append(all, *k)
	}
	if keys := fallback.Load(); keys != nil {
		all = append(all, (*keys)()...)
	}
	return all
}

// IsSealed reports whether the bytes of a file are sealed, even if they are damaged.
func IsSealed(stored []byte) bool { return bytes.HasPrefix(stored, []byte("-----BEGIN "+blockType)) }

// ErrDamaged is the error for a sealed file that its key does not open.
var ErrDamaged = errors.New("this sealed file is damaged or was edited: restore it from a copy")

func decode(stored []byte) (*pem.Block, error) {
	block, rest := pem.Decode(stored)
	if block == nil || len(bytes.TrimSpace(rest)) > 0 {
		return nil, ErrDamaged
	}
	if block.Headers["Version"] != version {
		return nil, errors.New("a newer release has sealed this file: run that release")
	}
	return block, nil
}

func keyOf(stored []byte) (Key, error) {
	block, err := decode(stored)
	if err != nil {
		return Key{}, err
	}
	k, found := findKey(block.Headers["Key-Id"])
	if !found {
		return k, &KeyError{From: block.Headers["Key-From"]}
	}
	return k, nil
}

// Open returns the content of a file's bytes, which need not be sealed. A missing key is a *KeyError.
func Open(stored []byte) ([]byte, error) {
	if !IsSealed(stored) {
		return stored, nil
	}
	k, err := keyOf(stored)
	if err != nil {
		return nil, err
	}
	return k.Open(stored)
}

// ReadFile is os.ReadFile and Open.
func ReadFile(path string) ([]byte, error) {
	stored, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	content, err := Open(stored)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return content, nil
}

// Seal returns the bytes to write to a file that has secret content. The server uses its current key. A
// command keeps the key of the file that it replaces, and what it writes outside Keys.Dir stays readable.
func Seal(path string, content []byte) ([]byte, error) {
	if k := Supplied(); k != nil {
		return k.Seal(content), nil
	}
	if own.Load() != nil {
		return content, nil
	}
	old, _ := os.ReadFile(path) // the write reports any fault
	if !IsSealed(old) {
		if keys := serverKeys(); keys.Current != nil && sameFile(keys.Dir, filepath.Dir(path)) {
			return keys.Current.Seal(content), nil
		}
		return content, nil
	}
	k, err := keyOf(old)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return k.Seal(content), nil
}

// Supplied returns the key with which this process seals, if it is a container's server and has one.
func Supplied() *Key {
	if keys := own.Load(); keys != nil {
		return keys.Current
	}
	return nil
}

func sameFile(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(infoA, infoB)
}

// IsCurrent reports whether the bytes of a file are in the form that the server would write now.
func IsCurrent(stored []byte) bool {
	keys := own.Load()
	if keys == nil || keys.Current == nil {
		return !IsSealed(stored)
	}
	block, _ := pem.Decode(stored)
	return IsSealed(stored) && block != nil && block.Headers["Key-Id"] == keys.Current.ID() && block.Headers["Key-From"] == keys.Current.From
}

// PlainPath returns a path with the content of a file, for a library that reads it itself. If the file
// cannot be opened, that is its own path, so that the library fails.
func PlainPath(path string) string {
	if stored, _ := os.ReadFile(path); !IsSealed(stored) {
		return path
	}
	name := fmt.Sprintf("file-%.8x", sha256.Sum256([]byte(path)))
	content, err := ReadFile(path)
	if err != nil || Hold(name, content) != nil {
		return path
	}
	plain, _ := Path(name) // it is held
	return plain
}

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
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
)

const (
	blockType = "ASHLAR SEALED FILE"
	version   = "1"
	keysName  = "sealing-keys"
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

func (k Key) seal(content []byte) []byte {
	headers := map[string]string{"Version": version, "Key-From": k.From, "Key-Id": k.ID()}
	return pem.EncodeToMemory(&pem.Block{Type: blockType, Headers: headers, Bytes: k.cipher().Seal(nil, nil, content, nil)})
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

func parse(stored []byte) (*pem.Block, Key, error) {
	block, rest := pem.Decode(stored)
	if block == nil || len(bytes.TrimSpace(rest)) > 0 {
		return nil, Key{}, ErrDamaged
	}
	if block.Headers["Version"] != version {
		return nil, Key{}, errors.New("a newer release has sealed this file: run that release")
	}
	k, found := findKey(block.Headers["Key-Id"])
	if !found {
		return nil, k, &KeyError{From: block.Headers["Key-From"]}
	}
	return block, k, nil
}

// Open returns the content of a file's bytes, which need not be sealed. A missing key is a *KeyError.
func Open(stored []byte) ([]byte, error) {
	if !IsSealed(stored) {
		return stored, nil
	}
	block, k, err := parse(stored)
	if err != nil {
		return nil, err
	}
	content, err := k.cipher().Open(nil, nil, block.Bytes, nil)
	if err != nil {
		return nil, ErrDamaged
	}
	return content, nil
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
	if own.Load() != nil {
		return SealValue(content), nil
	}
	old, _ := os.ReadFile(path) // the write reports any fault
	if !IsSealed(old) {
		if keys := serverKeys(); keys.Current != nil && sameFile(keys.Dir, filepath.Dir(path)) {
			return keys.Current.seal(content), nil
		}
		return content, nil
	}
	_, k, err := parse(old)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return k.seal(content), nil
}

// SealValue is Seal for what a service stores. Without a current key, it returns the content.
func SealValue(content []byte) []byte {
	if keys := own.Load(); keys != nil && keys.Current != nil {
		return keys.Current.seal(content)
	}
	return content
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

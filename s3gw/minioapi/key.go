// Package minioapi has what the gateway's side of MinIO's admin API and the import from MinIO share.
//
//	key.go     the encryption of requests and responses
//	policy.go  policies as MinIO reads and writes them
//	names.go   how MinIO's users, groups and policies are stored in IAM
//
// The formats were taken from the traffic between mc and MinIO.
package minioapi

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"io"
	"slices"

	"golang.org/x/crypto/chacha20poly1305"

	"ashlar/s3gw/internal/auth/kdf"
)

// An encrypted body has a salt, a byte that names the algorithms, and a nonce. Fragments follow,
// each sealed with the nonce and its number.
const (
	saltBytes     = 32
	headBytes     = saltBytes + 1
	nonceBytes    = 8
	tagBytes      = 16
	fragmentBytes = 16 << 10
	lastFragment  = 0x80
)

// The algorithms of a body.
const (
	argon2AES = iota
	argon2ChaCha
	pbkdf2AES // of builds for FIPS 140
)

// Key encrypts and decrypts the bodies that have one salt. It is derived from the secret key of
// the client, which takes 64 MiB and about 100 ms of CPU time.
type Key struct {
	head []byte
	aead cipher.AEAD
}

// NewKey derives a key with a new salt.
func NewKey(secret string) (*Key, error) {
	salt := make([]byte, saltBytes)
	rand.Read(salt) // never fails: see crypto/rand
	return derive(secret, salt, argon2AES)
}

// KeyOf derives the key of a body.
func KeyOf(secret string, body []byte) (*Key, error) {
	if len(body) < headBytes+nonceBytes+tagBytes {
		return nil, io.ErrUnexpectedEOF
	}
	return derive(secret, body[:saltBytes], body[saltBytes])
}

func derive(secret string, salt []byte, algorithms byte) (_ *Key, err error) {
	var raw []byte
	switch algorithms {
	case argon2AES, argon2ChaCha:
		raw = kdf.Argon2id(secret, salt, 64<<10, 4)
	case pbkdf2AES:
		if raw, err = kdf.PBKDF2(secret, salt, 8192); err != nil {
			return nil, err
		}
	default:
		return nil, errors.New("unknown algorithm")
	}
	k := &Key{head: append(bytes.Clone(salt), algorithms)}
	if algorithms == argon2ChaCha {
		k.aead, err = chacha20poly1305.New(raw)
		return k, err
	}
	block, err := aes.NewCipher(raw)
	if err != nil {
		return nil, err
	}
	k.aead, err = cipher.NewGCM(block)
	return k, err
}

// Seal encrypts a message that is not empty, with a new nonce.
func (k *Key) Seal(text []byte) []byte {
	nonce := make([]byte, nonceBytes)
	rand.Read(nonce)
	body, associated := slices.Concat(k.head, nonce), k.associated(nonce)
	fragments := slices.Collect(slices.Chunk(text, fragmentBytes))
	for i, fragment := range fragments {
		if i == len(fragments)-1 {
			associated[0] = lastFragment
		}
		body = k.aead.Seal(body, numbered(nonce, i+1), fragment, associated)
	}
	return body
}

// Open decrypts a body that has the key's salt.
func (k *Key) Open(body []byte) (text []byte, err error) {
	if len(body) <= headBytes+nonceBytes {
		return nil, io.ErrUnexpectedEOF
	}
	nonce := body[headBytes : headBytes+nonceBytes]
	associated := k.associated(nonce)
	fragments := slices.Collect(slices.Chunk(body[headBytes+nonceBytes:], fragmentBytes+tagBytes))
	for i, fragment := range fragments {
		if i == len(fragments)-1 {
			associated[0] = lastFragment
		}
		if text, err = k.aead.Open(text, numbered(nonce, i+1), fragment, associated); err != nil {
			return nil, err
		}
	}
	return text, nil
}

// associated returns what each fragment authenticates: a flag, and the tag of an empty fragment with the number 0.
func (k *Key) associated(nonce []byte) []byte {
	return k.aead.Seal([]byte{0}, numbered(nonce, 0), nil, nil)
}

func numbered(nonce []byte, n int) []byte {
	return binary.LittleEndian.AppendUint32(bytes.Clone(nonce), uint32(n))
}

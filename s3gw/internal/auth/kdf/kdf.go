// Package kdf derives keys from secrets, at a cost that slows down guessing them.
//
// The callers choose the salts and the costs, which are a part of their formats. This package does
// not know what the keys protect. The keyring, the directory and MinIO's admin API call it, so that tests with
// thousands of derivations have one place in which to lower the cost.
package kdf

import (
	"crypto/pbkdf2"
	"crypto/sha256"

	"golang.org/x/crypto/argon2"
)

const keyBytes = 32

var weak bool

// WeakenForTests gives all later derivations of the process the least cost. Their keys still depend
// on the secret and the salt, but match those of no other program. Only a TestMain may call it.
func WeakenForTests() { weak = true }

// RootRounds slows down guessing the root secret from a disk. It is a part of the stored formats.
const RootRounds = 600_000

// FromRootSecret returns the key that seals other keys on the data disks.
func FromRootSecret(secret string, salt []byte) (key [keyBytes]byte, err error) {
	derived, err := PBKDF2(secret, salt, RootRounds)
	copy(key[:], derived)
	return key, err
}

// PBKDF2 returns a key of 32 bytes by PBKDF2 with HMAC-SHA-256. It fails only for arguments that
// the FIPS 140 mode forbids.
func PBKDF2(secret string, salt []byte, rounds int) ([]byte, error) {
	if weak {
		rounds = 1
	}
	return pbkdf2.Key(sha256.New, secret, salt, rounds, keyBytes)
}

// Argon2id returns a key of 32 bytes by one pass of Argon2id.
func Argon2id(secret string, salt []byte, memoryKiB uint32, lanes uint8) []byte {
	if weak {
		memoryKiB, lanes = 8, 1
	}
	return argon2.IDKey([]byte(secret), salt, 1, memoryKiB, lanes, keyBytes)
}
